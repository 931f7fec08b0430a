//! Validating and decoding records with registered schemas.

use std::any::Any;

use tidemill_types::schema::{SchemaId, SchemaType, VersionKey};
pub use tidemill_types::topic_schema::Part;

/// Selects a message of a Protobuf schema. The other formats ignore it.
#[derive(Clone, Copy, Debug)]
pub enum WhichMessage<'a> {
    /// By its full name, or else the first of the file.
    Name(Option<&'a str>),
    /// By its position.
    Indexes(&'a [u32]),
}

/// A parsed schema. Its errors are messages for the user.
pub trait RecordCodec: Any + Send + Sync {
    /// The full name of a Protobuf message, or `None` for another format.
    ///
    /// # Errors
    /// The schema has no such message.
    fn message_name(&self, message: WhichMessage<'_>) -> Result<Option<&str>, String>;

    /// Checks a key or value without its prefix.
    ///
    /// # Errors
    /// It does not match. The error names the field.
    fn validate(&self, message: WhichMessage<'_>, payload: &[u8]) -> Result<(), String>;

    /// Decodes a key or value without its prefix. `with_defaults` adds the Protobuf fields that are 0, false or empty.
    ///
    /// # Errors
    /// As [`Self::validate`], or the result is too large.
    fn to_json(
        &self,
        message: WhichMessage<'_>,
        payload: &[u8],
        with_defaults: bool,
    ) -> Result<String, String>;

    /// An estimate of the bytes of `payload` that are missing from its `json`, because they are unknown Protobuf fields.
    fn skipped_bytes(&self, message: WhichMessage<'_>, payload: &[u8], json: &str) -> usize;

    /// Whether a record is ambiguous if `other`, which is from the same parser, decodes it to different JSON.
    fn contradicts(&self, other: &dyn RecordCodec) -> bool;

    /// An estimate of the memory that it takes.
    fn memory_bytes(&self) -> usize;
}

/// A decoded key or value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// One line of JSON.
    pub json: String,
    /// The schema that it was decoded with.
    pub id: SchemaId,
    /// A version that has this schema, and that the caller may read.
    pub version: VersionKey,
    /// The schema's language.
    pub schema_type: SchemaType,
}
