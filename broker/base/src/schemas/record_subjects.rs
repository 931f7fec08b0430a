//! Recognizes the subjects that are named after their record type, as a topic with several event types has them.
//!
//! The name alone does not tell: `events-eu-value` looks like a subject of the topic `events`. So the schema must declare it.

use std::sync::Arc;

use tidemill_metadata::SchemaTable;

use super::memo::Memo;
use crate::api::schemas::{SchemaId, SchemaParser, SubjectVersion};

pub(super) struct RecordSubjects {
    parser: &'static dyn SchemaParser,
    /// Where the name of one of the schema's record types starts in the subject.
    starts: Memo<(SchemaId, Arc<str>), Vec<usize>>,
}

impl RecordSubjects {
    pub(super) fn new(parser: &'static dyn SchemaParser) -> Self {
        Self { parser, starts: Memo::default() }
    }

    /// Whether the subject is `prefix` and then the full name of a record type of this version.
    pub(super) fn has_prefix(&self, table: &SchemaTable, version: &SubjectVersion, prefix: &str) -> bool {
        version.key.subject.starts_with(prefix) && self.starts(table, version).contains(&prefix.len())
    }

    /// The topics for which this is a subject of the form `TOPIC-RECORD_NAME`.
    pub(super) fn topics<'a>(&self, table: &SchemaTable, version: &'a SubjectVersion) -> Vec<&'a str> {
        let subject = &*version.key.subject;
        // Such a subject belongs to the topic before its ending, whatever its schema declares.
        let has_part = subject.ends_with("-value") || subject.ends_with("-key");
        let starts =
            if subject.contains('-') && !has_part { self.starts(table, version) } else { Vec::new() };
        starts.into_iter().filter_map(|start| subject[..start].strip_suffix('-')).collect()
    }

    fn starts(&self, table: &SchemaTable, version: &SubjectVersion) -> Vec<usize> {
        let subject = &version.key.subject;
        let key = (version.id, subject.clone());
        self.starts.get(table, &key).unwrap_or_else(|| {
            let names = table.schema(version.id).map(|record| self.parser.record_names(&record.content));
            let names = names.iter().flatten().filter(|name| !name.is_empty());
            let mut starts: Vec<_> =
                names.filter_map(|name| subject.strip_suffix(name.as_str())).map(str::len).collect();
            starts.sort_unstable();
            starts.dedup();
            self.starts.insert(table, key, starts)
        })
    }
}
