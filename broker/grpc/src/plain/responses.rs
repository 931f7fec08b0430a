//! Takes the messages and the status out of a gRPC response.

use bytes::{Buf, Bytes, BytesMut};
use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use tidemill_broker_core::RequestError;
use tonic::{Code, Status, body::Body};

use crate::application_status;

/// The prefix of a gRPC message: a compression flag and the length.
pub(super) const PREFIX: usize = 5;

/// The messages of one response. They are not compressed, because the request does not offer that.
pub(super) struct Responses {
    body: Body,
    buffer: BytesMut,
}

impl Responses {
    /// Fails if the status is an error and has come with the headers.
    pub(super) fn new(response: Response<Body>) -> Result<Self, Status> {
        check(response.headers())?;
        Ok(Self { body: response.into_body(), buffer: BytesMut::new() })
    }

    /// The next message, or `None` after the last. It is safe to cancel.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.take_message() {
                return Ok(Some(message));
            }
            let Some(frame) = self.body.frame().await.transpose()? else { return Ok(None) };
            match frame.into_data() {
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => return frame.trailers_ref().map_or(Ok(()), check).map(|()| None),
            }
        }
    }

    /// The message of a unary method.
    pub(super) async fn single(mut self) -> Result<Bytes, Status> {
        let message = self.next().await?;
        self.next().await?;
        message.ok_or_else(|| application_status(RequestError::internal("read the response", "it is empty")))
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let end = PREFIX + self.buffer.get(1..PREFIX)?.get_u32() as usize;
        if self.buffer.len() < end {
            return None;
        }
        // A new buffer, so that an idle stream does not keep the memory of its largest message.
        let rest = BytesMut::from(&self.buffer[end..]);
        Some(std::mem::replace(&mut self.buffer, rest).freeze().slice(PREFIX..end))
    }
}

fn check(metadata: &HeaderMap) -> Result<(), Status> {
    Status::from_header_map(metadata).filter(|status| status.code() != Code::Ok).map_or(Ok(()), Err)
}
