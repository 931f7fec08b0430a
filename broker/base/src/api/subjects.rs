//! Subjects of the schema registry as a whole: their desired state, claims and lists.

use std::sync::Arc;

use tidemill_proto::v1;
use tidemill_types::{Claim, ErrorCode, Subcode, meta::Adoption};
use uuid::Uuid;

use super::schemas::{
    Compatibility, Finding, Incompatibility, Refusal, Registered, RegistryError, SchemaContent, SchemaRecord,
    SchemaReference, SchemaType, SubjectMode, VersionKey, VersionState,
};
use crate::error::RequestError;

/// The most items of a page.
pub const MAX_PAGE_ITEMS: usize = 1_000;

/// Each type with its number in a message.
pub const TYPES: &[(SchemaType, i32)] = &[
    (SchemaType::Avro, v1::SchemaType::Avro as i32),
    (SchemaType::Protobuf, v1::SchemaType::Protobuf as i32),
    (SchemaType::Json, v1::SchemaType::Json as i32),
];
/// Each compatibility level with its number in a message.
pub const LEVELS: &[(Compatibility, i32)] = &[
    (Compatibility::None, v1::SchemaCompatibility::None as i32),
    (Compatibility::Backward, v1::SchemaCompatibility::Backward as i32),
    (Compatibility::BackwardTransitive, v1::SchemaCompatibility::BackwardTransitive as i32),
    (Compatibility::Forward, v1::SchemaCompatibility::Forward as i32),
    (Compatibility::ForwardTransitive, v1::SchemaCompatibility::ForwardTransitive as i32),
    (Compatibility::Full, v1::SchemaCompatibility::Full as i32),
    (Compatibility::FullTransitive, v1::SchemaCompatibility::FullTransitive as i32),
];
/// Each mode with its number in a message.
pub const MODES: &[(SubjectMode, i32)] = &[
    (SubjectMode::ReadWrite, v1::SubjectMode::ReadWrite as i32),
    (SubjectMode::ReadOnly, v1::SubjectMode::ReadOnly as i32),
    (SubjectMode::Import, v1::SubjectMode::Import as i32),
];

pub(crate) fn encode<T: Copy + PartialEq>(values: &[(T, i32)], value: T) -> i32 {
    values.iter().find(|(known, _)| *known == value).map_or(0, |(_, number)| *number)
}

/// The desired state of a subject.
#[derive(Debug)]
pub struct SubjectSpec {
    /// Its name.
    pub subject: String,
    /// The schema that it must have.
    pub content: SchemaContent,
    /// Its level. `None` keeps the present one.
    pub compatibility: Option<Compatibility>,
    /// The resource that manages it.
    pub claim: Option<Claim>,
    /// Whether `claim` may take an unclaimed subject.
    pub adoption: Adoption,
    /// Whether nothing is to be changed.
    pub dry_run: bool,
    /// Versions that a dry run treats as registered.
    pub pending: Vec<(VersionKey, SchemaContent)>,
}

impl Registered {
    /// The version as clients see it. Without `with_text`, its definition and its metadata are empty.
    #[must_use]
    pub fn message(&self, with_text: bool) -> v1::SchemaVersion {
        let (version, content) = (&self.version, &self.record.content);
        let [text, metadata] = [&content.text, &content.metadata]
            .map(|text| if with_text { text.clone() } else { String::new() });
        let reference = |r: &SchemaReference| v1::SchemaReference {
            name: r.name.clone(),
            subject: r.version.subject.to_string(),
            version: r.version.number,
        };
        let references = content.references.iter().map(reference).collect();
        v1::SchemaVersion {
            subject: version.key.subject.to_string(),
            version: version.key.number,
            id: version.id.0,
            guid: Uuid::from_bytes(self.record.guid).to_string(),
            definition: Some(v1::SchemaDefinition {
                r#type: encode(TYPES, content.schema_type),
                text,
                references,
            }),
            deleted: version.state != VersionState::Live,
            metadata,
        }
    }
}

impl From<Finding> for v1::SchemaFinding {
    fn from(Finding { version, change: Incompatibility { path, message, fix } }: Finding) -> Self {
        Self { version, path, message, fix }
    }
}

/// The direct and indirect references of a schema by name, each after those that it uses.
pub type Dependencies = Vec<(String, Arc<SchemaRecord>)>;

/// Selects a page of subjects or versions.
#[derive(Debug)]
pub struct PageQuery {
    /// What the subjects' names start with.
    pub prefix: String,
    /// Whether `prefix` is a whole name.
    pub exact: bool,
    /// The furthest state of deletion that is listed.
    pub up_to: VersionState,
    /// The end of the previous page.
    pub after: Option<VersionKey>,
    /// The most items.
    pub limit: usize,
}

/// A part of a list.
#[derive(Debug)]
pub struct Page<T> {
    /// Its items, in order.
    pub items: Vec<T>,
    /// Where it ends, unless it is the last page.
    pub next: Option<VersionKey>,
}

impl From<RegistryError> for RequestError {
    fn from(error: RegistryError) -> Self {
        let (refusal, why) = match error {
            RegistryError::Refused(refusal, why) => (refusal, why),
            RegistryError::Request(error) => return error,
        };
        let (code, subcode) = match refusal {
            Refusal::UnknownSubject => (ErrorCode::UnknownTopic, Subcode::UNKNOWN_SUBJECT),
            Refusal::UnknownVersion | Refusal::UnknownSchema => {
                (ErrorCode::UnknownTopic, Subcode::UNKNOWN_SCHEMA)
            }
            Refusal::InvalidSchema | Refusal::Incompatible => {
                (ErrorCode::InvalidArgument, Subcode::INVALID_SCHEMA)
            }
            Refusal::Referenced => (ErrorCode::WrongState, Subcode::SCHEMA_REFERENCED),
            Refusal::InvalidSubject => {
                return Self::new(ErrorCode::InvalidArgument, why)
                    .with_field("subject", "the name of a subject");
            }
            Refusal::SubjectDeleted
            | Refusal::SubjectNotDeleted
            | Refusal::VersionDeleted
            | Refusal::VersionNotDeleted
            | Refusal::NotPermitted => return Self::new(ErrorCode::WrongState, why),
        };
        Self::new(code, why).with_subcode(subcode)
    }
}
