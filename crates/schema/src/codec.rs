//! Validates records, and converts them to and from JSON.

use crate::schema::Parsed;
use crate::{DataError, Schema, avro, json};

/// Selects a message of a Protobuf schema. The other formats ignore it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Message<'a> {
    /// The first one in the file. An empty name and an empty list of indexes mean the same.
    #[default]
    First,
    /// The one with this full name, in the file or its imports.
    Name(&'a str),
    /// The one at these [indexes](tidemill_types::schema_framing::MessageIndexes), which count map entries.
    Indexes(&'a [u32]),
}

/// Whether JSON has the Protobuf fields that a record cannot leave unset, when they are 0, false or empty.
/// The other formats ignore it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defaults {
    /// Leave them out, as the proto3 JSON mapping does.
    Omit,
    /// Print them. An unset message, `optional` field or member of a oneof is still left out.
    Show,
}

impl Schema {
    /// The full name of a Protobuf message. The other formats have none.
    ///
    /// # Errors
    ///
    /// If the schema has no such message.
    pub fn message_name(&self, message: &Message<'_>) -> Result<Option<&str>, DataError> {
        match &self.0 {
            Parsed::Protobuf(parsed) => Ok(Some(parsed.codec(message)?.name())),
            Parsed::Avro(_) | Parsed::Json(_) => Ok(None),
        }
    }

    /// Checks a payload without framing.
    ///
    /// # Errors
    ///
    /// If it does not fit the schema or exceeds a limit.
    pub fn validate(&self, message: &Message<'_>, payload: &[u8]) -> Result<(), DataError> {
        match &self.0 {
            Parsed::Avro(parsed) => avro::validate(parsed, payload),
            Parsed::Json(parsed) => json::validate(parsed, payload),
            Parsed::Protobuf(parsed) => parsed.codec(message)?.validate(payload),
        }
    }

    /// Converts a payload without framing to one line of JSON.
    ///
    /// # Errors
    ///
    /// If it does not fit the schema, has no JSON form or exceeds a limit.
    pub fn to_json(&self, message: &Message<'_>, payload: &[u8]) -> Result<String, DataError> {
        self.to_json_with(message, payload, Defaults::Omit)
    }

    /// As [`Self::to_json`], with a choice about default values.
    ///
    /// # Errors
    ///
    /// As [`Self::to_json`].
    pub fn to_json_with(
        &self,
        message: &Message<'_>,
        payload: &[u8],
        defaults: Defaults,
    ) -> Result<String, DataError> {
        match &self.0 {
            Parsed::Avro(parsed) => avro::to_json(parsed, payload),
            Parsed::Json(parsed) => json::to_json(parsed, payload),
            Parsed::Protobuf(parsed) => parsed.codec(message)?.decode(payload, defaults),
        }
    }

    /// Converts JSON to a valid payload without framing.
    ///
    /// # Errors
    ///
    /// If it does not fit the schema or exceeds a limit.
    pub fn from_json(&self, message: &Message<'_>, json: &str) -> Result<Vec<u8>, DataError> {
        match &self.0 {
            Parsed::Avro(parsed) => avro::from_json(parsed, json),
            Parsed::Json(parsed) => json::from_json(parsed, json),
            Parsed::Protobuf(parsed) => parsed.codec(message)?.encode(json),
        }
    }

    /// Names a pattern of a JSON schema that cannot be checked, and why. Validation rejects every value that it applies to.
    pub fn unsupported_pattern(&self) -> Option<&str> {
        if let Parsed::Json(parsed) = &self.0 { parsed.unsupported_pattern() } else { None }
    }

    /// A warning for each of the first 16 patterns of a JSON schema that Java and ECMA-262 read differently.
    pub fn ambiguous_patterns(&self) -> &[String] {
        if let Parsed::Json(parsed) = &self.0 { &parsed.ambiguous_patterns } else { &[] }
    }

    /// An estimate of the memory that the parsed schema and its references hold, for limiting a cache.
    pub fn memory_bytes(&self) -> usize {
        match &self.0 {
            Parsed::Avro(parsed) => parsed.memory_bytes(),
            Parsed::Json(parsed) => parsed.memory_bytes(),
            Parsed::Protobuf(parsed) => parsed.memory_bytes(),
        }
    }
}
