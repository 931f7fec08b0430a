//! Subjects of the schema registry as a whole: their desired state, claims and lists.

use std::sync::Arc;

use tidemill_types::{Claim, ErrorCode, Subcode, meta::Adoption};

use super::schemas::{
    Compatibility, EffectiveSettings, Finding, Refusal, Registered, RegistryError, SchemaContent,
    SchemaRecord, VersionKey, VersionState,
};
use crate::error::RequestError;

/// The most items of a page.
pub const MAX_PAGE_ITEMS: usize = 1_000;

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

/// A subject, or the global settings.
#[derive(Clone, Debug)]
pub struct SubjectInfo {
    /// Its name; empty for the global settings.
    pub name: String,
    /// Its settings.
    pub settings: EffectiveSettings,
    /// The resource that manages it.
    pub claim: Option<Claim>,
    /// The number of its live versions.
    pub versions: usize,
    /// The number of its soft-deleted versions.
    pub deleted_versions: usize,
    /// Its highest live version.
    pub latest: Option<u32>,
    /// The version for records without framing. The caller may lack the grant to read its definition.
    pub current: Option<Registered>,
}

/// What applying a [`SubjectSpec`] did.
#[derive(Debug)]
pub struct SubjectApplied {
    /// The subject as it was.
    pub before: SubjectInfo,
    /// The version that has the schema, or why the schema is incompatible. A new version of a dry run has the id 0.
    pub outcome: Result<Registered, Vec<Finding>>,
    /// Whether the version is new.
    pub registered: bool,
    /// Whether anything was changed.
    pub changed: bool,
    /// Whether no later version exists.
    pub is_latest: bool,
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
