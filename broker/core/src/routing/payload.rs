//! The payloads that brokers send each other for queues, mirrors and statistics: a version byte, then postcard.

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use tidemill_types::ErrorCode;

use crate::error::RequestError;

/// The version of one kind of payload, and the words that its errors use.
pub(crate) struct PayloadFormat {
    /// The first byte of a request and of a response.
    pub(crate) version: u8,
    /// What has failed if a value cannot be encoded.
    pub(crate) encode_action: &'static str,
    /// The field that carries the payload.
    pub(crate) field: &'static str,
    /// What that field allows.
    pub(crate) allowed: &'static str,
}

impl PayloadFormat {
    pub(crate) fn encode(&self, value: &impl Serialize) -> Result<Bytes, RequestError> {
        let bytes = postcard::to_extend(value, vec![self.version]);
        Ok(bytes.map_err(|e| RequestError::internal(self.encode_action, &e.to_string()))?.into())
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, RequestError> {
        postcard::from_bytes(self.after_version(bytes)?).map_err(|e| self.malformed(&e.to_string()))
    }

    fn after_version<'a>(&self, bytes: &'a [u8]) -> Result<&'a [u8], RequestError> {
        bytes.strip_prefix(&[self.version]).ok_or_else(|| self.malformed("unknown version"))
    }

    fn malformed(&self, why: &str) -> RequestError {
        RequestError::field(ErrorCode::InvalidArgument, self.field, why, self.allowed)
    }
}
