//! Headers and whole frames. A frame that is decoded starts after its length; one that is encoded includes the length.

use bytes::Bytes;

use crate::{ApiKey, DecodeError, Reader, Request, Wire, Writer};

/// The header of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The API.
    pub api: ApiKey,
    /// The version of the request and of its response.
    pub version: i16,
    /// Repeated in the response.
    pub correlation_id: i32,
    /// The client's name for itself. It may be empty.
    pub client_id: String,
}

impl RequestHeader {
    /// Decodes the header of a request for `api`, and returns a reader of the body.
    ///
    /// # Errors
    /// The header is malformed.
    pub fn decode(api: ApiKey, frame: Bytes) -> Result<(Self, Reader), DecodeError> {
        // The client id never has a compact length.
        let mut r = Reader::new(frame, 0, false);
        let (_key, version) = (i16::read(&mut r)?, i16::read(&mut r)?);
        let header =
            Self { api, version, correlation_id: i32::read(&mut r)?, client_id: String::read(&mut r)? };
        (r.version, r.flexible) = (version, api.is_flexible(version));
        r.tagged(&mut |_, _| Ok(()))?;
        Ok((header, r))
    }
}

/// Encodes the response to a request.
#[must_use]
pub fn encode_response(header: &RequestHeader, body: &dyn Wire) -> Vec<Bytes> {
    let mut w = Writer::new(header.version, header.api.is_flexible(header.version));
    header.correlation_id.write(&mut w);
    // A client must be able to read this response before it knows the broker's versions.
    if header.api != ApiKey::ApiVersions {
        w.tagged(&[]);
    }
    body.write(&mut w);
    w.into_frame()
}

/// Encodes a request without a client id.
#[must_use]
pub fn encode_request<R: Request>(version: i16, correlation_id: i32, body: &R) -> Vec<Bytes> {
    let header = RequestHeader { api: R::API, version, correlation_id, client_id: String::new() };
    encode_request_with(&header, body)
}

/// Encodes a request whose `body` belongs to the header's API. An empty client id is sent as null.
#[must_use]
pub fn encode_request_with(header: &RequestHeader, body: &dyn Wire) -> Vec<Bytes> {
    let mut w = Writer::new(header.version, false);
    (header.api as i16).write(&mut w);
    header.version.write(&mut w);
    header.correlation_id.write(&mut w);
    (!header.client_id.is_empty()).then(|| header.client_id.clone()).write(&mut w);
    w.flexible = header.api.is_flexible(header.version);
    w.tagged(&[]);
    body.write(&mut w);
    w.into_frame()
}

/// Decodes the response to an `R`, and its correlation id.
///
/// # Errors
/// The response is malformed, or is followed by more bytes.
pub fn decode_response<R: Request>(version: i16, frame: Bytes) -> Result<(i32, R::Response), DecodeError> {
    let mut r = Reader::of_response(frame, version, R::API.is_flexible(version));
    let correlation_id = i32::read(&mut r)?;
    if R::API != ApiKey::ApiVersions {
        r.tagged(&mut |_, _| Ok(()))?;
    }
    let body = R::Response::read(&mut r)?;
    if r.is_empty() { Ok((correlation_id, body)) } else { Err(DecodeError::Length) }
}

/// Decodes the start of a message that is embedded in a field of bytes, such as a consumer's assignment.
///
/// # Errors
/// The message is malformed.
pub fn decode_embedded<T: Wire>(bytes: Bytes) -> Result<T, DecodeError> {
    T::read(&mut Reader::new(bytes, 0, false))
}

/// Encodes a message that is embedded in a field of bytes.
#[must_use]
pub fn encode_embedded(message: &dyn Wire) -> Bytes {
    let mut w = Writer::new(0, false);
    message.write(&mut w);
    w.finish().concat().into()
}
