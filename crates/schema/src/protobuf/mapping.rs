//! The JSON mapping of messages whose descriptors are compiled into the program.

use prost::Message as _;
use prost_types::FileDescriptorSet;
use protox::prost_reflect::DescriptorPool;

use super::editions::Features;
use super::records::{Codec, Tables};
use crate::{DataError, Message, SchemaError};

/// How 64-bit integers are printed.
#[derive(Clone, Copy, Debug)]
pub enum Integers {
    /// As strings, which is the canonical form.
    Strings,
    /// As numbers, except for those that a JavaScript number cannot hold exactly.
    NumbersWhereExact,
}

/// Converts the messages of a set of files to and from JSON.
pub struct JsonMapping(Tables);

impl JsonMapping {
    /// Maps the messages of one package in an encoded `FileDescriptorSet`.
    /// The files must be trusted: the limits of a schema do not apply to them.
    ///
    /// # Errors
    ///
    /// If the set is malformed, the package has no file, or one imports another package.
    pub fn new(descriptors: &[u8], package: &str) -> Result<Self, SchemaError> {
        let mut files = FileDescriptorSet::decode(descriptors)
            .map_err(|error| SchemaError::invalid(error.to_string()))?;
        files.file.retain(|file| file.package() == package);
        for file in &mut files.file {
            file.source_code_info = None;
        }
        let pool = DescriptorPool::from_file_descriptor_set(files)
            .map_err(|error| SchemaError::invalid(error.to_string()))?;
        let file = pool.files().last().ok_or_else(|| SchemaError::invalid("the set has no file"))?;
        Ok(Self(Tables::new(&file, &Features::default())))
    }

    /// Encodes the message with this full name.
    ///
    /// # Errors
    ///
    /// If `json` does not fit the message or exceeds the [limits](crate::limits) of a record.
    pub fn encode(&self, message: &str, json: &str) -> Result<Vec<u8>, DataError> {
        Codec::select(&self.0, &Message::Name(message))?.encode(json)
    }

    /// Prints the message with this full name as one line of JSON, with the fields that have their default value.
    /// The payload must be trusted: the size of the result is not limited.
    ///
    /// # Errors
    ///
    /// If `payload` does not fit the message.
    pub fn print(&self, message: &str, payload: &[u8], integers: Integers) -> Result<String, DataError> {
        Codec::select(&self.0, &Message::Name(message))?.decode_own(payload, integers)
    }
}
