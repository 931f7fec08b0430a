//! The encoding of a [`Service`]'s requests and responses: a version, tags, and values in postcard.

use serde::{Serialize, de::DeserializeOwned};
use tidemill_types::ErrorCode;

use crate::{error::RequestError, peers::Service};

impl Service {
    /// The first bytes of a request and of a response.
    pub(super) fn version(self) -> &'static [u8] {
        if self == Self::Recovery { &[] } else { &[1] }
    }

    /// The bytes after the version. Fails if they have another version.
    pub fn after_version(self, bytes: &[u8]) -> Result<&[u8], RequestError> {
        bytes.strip_prefix(self.version()).ok_or_else(|| self.malformed("unknown version"))
    }

    pub(super) fn append(self, bytes: Vec<u8>, value: &impl Serialize) -> Result<Vec<u8>, RequestError> {
        postcard::serialize_with_flavor(value, bytes).map_err(|e| self.internal(&e.to_string()))
    }

    /// Decodes the first value, and returns the bytes after it.
    pub fn take<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<(T, &[u8]), RequestError> {
        postcard::take_from_bytes(bytes).map_err(|e| self.malformed(&e.to_string()))
    }

    /// Decodes the last value. Except for transactions, bytes after it are ignored, so a newer broker can append a field.
    pub fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, RequestError> {
        let (value, rest) = self.take(bytes)?;
        if self == Self::Transactions && !rest.is_empty() {
            return Err(self.malformed("bytes follow the value"));
        }
        Ok(value)
    }

    /// The error for a request or response of this service that cannot be decoded.
    pub fn malformed(self, why: &str) -> RequestError {
        let field = if self == Self::Queues { "data" } else { "payload" };
        let allowed = format!("a {} request or response of this version", self.noun());
        RequestError::field(ErrorCode::InvalidArgument, field, why, &allowed)
    }

    /// The error for a response that does not fit its request.
    pub fn wrong_response(self) -> RequestError {
        self.internal("the response has the wrong type")
    }

    fn internal(self, why: &str) -> RequestError {
        RequestError::internal(&format!("{} request", self.noun()), why)
    }

    fn noun(self) -> &'static str {
        match self {
            Self::Queues => "queue",
            Self::Transactions => "transaction",
            Self::Mirrors => "mirror",
            Self::Recovery => "recovery",
            Self::Statistics => "statistics",
        }
    }
}
