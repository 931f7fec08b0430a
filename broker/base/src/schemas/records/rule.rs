//! What a topic's settings require of one key or value.

use tidemill_metadata::SchemaTable;
use tidemill_types::{
    schema::SubjectVersion,
    schema_framing::{Frame, KEY_HEADER, SchemaTag, VALUE_HEADER},
    topic_schema::{Part, TopicSchema},
};

use crate::{
    api::{Record, schema_records::RecordCodec},
    schemas::{record_subjects::RecordSubjects, rules::is_listed},
};

/// A key or value that is not null.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) data: &'a [u8],
    /// The value of its last schema header.
    pub(super) header: Option<&'a [u8]>,
}

impl<'a> Field<'a> {
    pub(super) fn of(record: &'a Record, part: Part) -> Option<Self> {
        let data = if part == Part::Key { &record.key } else { &record.value };
        let header = record.headers.iter().rfind(|header| header.key == header_name(part));
        Some(Self { data: data.as_deref()?, header: header.and_then(|header| header.value.as_deref()) })
    }
}

pub(super) fn header_name(part: Part) -> &'static str {
    if part == Part::Key { KEY_HEADER } else { VALUE_HEADER }
}

/// The versions that have this schema, in any subject and state.
pub(super) fn tagged(table: &SchemaTable, tag: SchemaTag) -> impl Iterator<Item = &SubjectVersion> {
    let ids = match tag {
        SchemaTag::Id(id) => vec![id],
        SchemaTag::Guid(guid) => table.ids_of_guid(guid).collect(),
    };
    ids.into_iter().flat_map(|id| table.versions_of(id))
}

pub(super) fn no_version(subject: &str) -> String {
    format!("subject {subject:?} has no version")
}

/// The version that a write with `tag` uses, or else the current one. The error does not reveal whether another subject has the tag.
pub(super) fn version<'a>(
    table: &'a SchemaTable,
    subjects: &RecordSubjects,
    settings: &TopicSchema,
    tag: Option<SchemaTag>,
) -> Result<&'a SubjectVersion, String> {
    let subject = settings.subject.as_str();
    let Some(tag) = tag else {
        return table.current(subject).ok_or_else(|| no_version(subject));
    };
    if let Some(prefix) = &settings.record_prefix {
        let found = tagged(table, tag).find(|v| is_listed(v, true) && subjects.has_prefix(table, v, prefix));
        let form = || settings.subject_form();
        return found.ok_or_else(|| format!("schema {tag} is not a version of a subject {:?}", form()));
    }
    tagged(table, tag).find(|v| *v.key.subject == *subject && is_listed(v, true)).ok_or_else(|| {
        if table.versions(subject).any(|v| is_listed(v, true)) {
            format!("schema {tag} is not a version of subject {subject:?}")
        } else {
            no_version(subject)
        }
    })
}

/// `frame` is the prefix of `data`, if the topic expects one.
pub(super) fn check_payload(
    settings: &TopicSchema,
    codec: &dyn RecordCodec,
    frame: Option<&Frame<'_>>,
    data: &[u8],
) -> Result<(), String> {
    let message = settings.message.as_deref();
    frame.map_or_else(|| codec.validate(message, data), |frame| codec.validate_framed(message, frame))
}
