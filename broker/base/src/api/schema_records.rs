//! Validating and decoding records with registered schemas.

use std::any::Any;

use tidemill_types::schema::{SchemaId, SchemaType, VersionKey};
use tidemill_types::schema_framing::Frame;
pub use tidemill_types::topic_schema::Part;

/// A parsed schema. Its errors are messages for the user.
///
/// `message` is the full name of a Protobuf message. Without a prefix, it defaults to the first of the file.
pub trait RecordCodec: Any + Send + Sync {
    /// The full name of a Protobuf message, or `None` for another format.
    ///
    /// # Errors
    /// The schema has no such message.
    fn message_name(&self, message: Option<&str>) -> Result<Option<&str>, String>;

    /// Checks a key or value without its prefix.
    ///
    /// # Errors
    /// It does not match. The error names the field.
    fn validate(&self, message: Option<&str>, payload: &[u8]) -> Result<(), String>;

    /// Decodes a key or value without its prefix. `with_defaults` adds the Protobuf fields that are 0, false or empty.
    ///
    /// # Errors
    /// As [`Self::validate`], or the result is too large.
    fn to_json(&self, message: Option<&str>, payload: &[u8], with_defaults: bool) -> Result<String, String>;

    /// Checks a key or value whose prefix names this schema. With `message`, it must have that one.
    ///
    /// # Errors
    /// As [`Self::validate`].
    fn validate_framed(&self, message: Option<&str>, frame: &Frame<'_>) -> Result<(), String>;

    /// Decodes a key or value whose prefix names this schema. `message` decides if the prefix can mean two.
    ///
    /// # Errors
    /// As [`Self::to_json`], or it is ambiguous.
    fn framed_to_json(
        &self,
        message: Option<&str>,
        frame: &Frame<'_>,
        with_defaults: bool,
    ) -> Result<String, String>;

    /// An estimate of the bytes of `payload` that are missing from its `json`, because they are unknown Protobuf fields.
    fn skipped_bytes(&self, message: Option<&str>, payload: &[u8], json: &str) -> usize;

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
