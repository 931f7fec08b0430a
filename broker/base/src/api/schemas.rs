//! Requests to the schema registry, and what it needs from a parser.

use std::{fmt, sync::Arc};

pub use tidemill_kafka_client::schema_import::LATEST_VERSION;
pub use tidemill_metadata::schema_rules::{EffectiveSettings, SchemaSource, WhichSchema};
pub use tidemill_types::schema::{
    Compatibility, MAX_NUMBER, MAX_SCHEMA_BYTES, SchemaContent, SchemaId, SchemaRecord, SchemaReference,
    SchemaType, SubjectMode, SubjectSettings, SubjectVersion, VersionKey, VersionState,
};

use crate::error::RequestError;

/// Parses and compares schemas. Its methods may take a while, and their errors are messages for the user.
pub trait SchemaParser: Sync {
    /// Validates a schema.
    ///
    /// # Errors
    /// It is invalid or exceeds a limit.
    fn parse(&self, source: &SchemaSource) -> Result<SchemaForms, String>;

    /// As [`Self::parse`], for a schema that a registry has already accepted. It tolerates what Confluent's parser does, and
    /// so do all methods below.
    ///
    /// # Errors
    /// It cannot be parsed even so.
    fn parse_stored(&self, source: &SchemaSource) -> Result<SchemaForms, String>;

    /// What a schema means with its references resolved.
    ///
    /// # Errors
    /// It cannot be parsed, or is too large.
    fn identity(&self, source: &SchemaSource) -> Result<SchemaIdentity, String>;

    /// The full names of the record types of a schema. It is quick, because it only skims the text.
    fn record_names(&self, content: &SchemaContent) -> Vec<String>;

    /// Returns the changes since `earlier` that `level` does not allow. That `earlier` cannot be parsed counts as one.
    ///
    /// # Errors
    /// `new` cannot be parsed.
    fn compare(
        &self,
        new: &SchemaSource,
        earlier: &SchemaSource,
        level: Compatibility,
    ) -> Result<Vec<Incompatibility>, String>;

    /// Returns the changes since `earlier` that could give a record without a schema id another meaning.
    ///
    /// # Errors
    /// One of the two cannot be parsed.
    fn compare_unframed(
        &self,
        new: &SchemaSource,
        earlier: &SchemaSource,
    ) -> Result<Vec<Incompatibility>, String>;

    /// Parses a schema for use on records.
    ///
    /// # Errors
    /// As [`Self::parse`].
    fn codec(&self, source: &SchemaSource) -> Result<Arc<dyn super::schema_records::RecordCodec>, String>;

    /// Whether a schema can use `name` without a reference.
    fn is_built_in(&self, schema_type: SchemaType, name: &str) -> bool;
}

/// The forms of a valid schema.
#[derive(Debug)]
pub struct SchemaForms {
    /// What all of its spellings have in common.
    pub canonical: String,
    /// What is stored and shown.
    pub text: String,
    /// A Protobuf schema's descriptor in base64, or else the text.
    pub serialized: String,
}

/// The forms by which schemas are compared, however they are split into files.
#[derive(Debug)]
pub struct SchemaIdentity {
    /// Schemas that share it give every record the same meaning.
    pub resolved: String,
    /// For Protobuf, the same without the positions of map entries among the nested messages.
    pub without_entry_positions: Option<String>,
    /// Whether the definition is in the form of Confluent's Java serializer, which loses those positions.
    pub lacks_entry_positions: bool,
}

/// What a new version gets if its request has no metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingMetadata {
    /// That of the latest version.
    Inherit,
    /// None.
    Clear,
}

/// A change that a compatibility level does not allow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Incompatibility {
    /// Where it is, such as `shop.Order.total`.
    pub path: String,
    /// What has changed.
    pub message: String,
    /// How to make the schema compatible.
    pub fix: String,
}

/// An incompatibility with a version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The earlier version.
    pub version: u32,
    /// The change since that version.
    pub change: Incompatibility,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Incompatibility { path, message, fix } = &self.change;
        write!(f, "version {}, {path}: {message}; {fix}", self.version)
    }
}

/// Selects a version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhichVersion {
    /// The one with the highest number.
    Latest,
    /// The one for records without framing: the latest, unless a claim has reverted to an earlier one.
    Current,
    /// The one with this number.
    Number(u32),
}

/// What a version had in the registry that it is imported from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// Its id.
    pub id: Option<SchemaId>,
    /// Its number.
    pub number: Option<u32>,
    /// Its GUID.
    pub guid: Option<[u8; 16]>,
}

/// A version with its schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The version.
    pub version: SubjectVersion,
    /// Its schema.
    pub record: Arc<SchemaRecord>,
}

/// A new value for one setting. `None` removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingChange {
    /// The compatibility level.
    Compatibility(Option<Compatibility>),
    /// The mode.
    Mode {
        /// Its new value.
        mode: Option<SubjectMode>,
        /// Whether an import may start although there are versions.
        force: bool,
    },
}

/// The rule of the registry that refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The subject has no version.
    UnknownSubject,
    /// The subject lacks this version.
    UnknownVersion,
    /// No such schema is registered.
    UnknownSchema,
    /// The subject is already soft-deleted.
    SubjectDeleted,
    /// The subject must be soft-deleted first.
    SubjectNotDeleted,
    /// The version is already soft-deleted.
    VersionDeleted,
    /// The version must be soft-deleted first.
    VersionNotDeleted,
    /// The subject's name is not allowed.
    InvalidSubject,
    /// The schema or one of its references is invalid.
    InvalidSchema,
    /// The schema violates the subject's compatibility level.
    Incompatible,
    /// The mode, a limit or a stored schema does not allow the change.
    NotPermitted,
    /// Another schema references the version.
    Referenced,
}

impl Refusal {
    /// An error with this message.
    pub fn because(self, why: impl Into<String>) -> RegistryError {
        RegistryError::Refused(self, why.into())
    }
}

/// Why a request to the registry failed.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// It violates a rule of the registry. Nothing was changed.
    #[error("{1}")]
    Refused(Refusal, String),
    /// The caller lacks a grant, or the cluster cannot serve it now.
    #[error("{0}")]
    Request(#[from] RequestError),
}
