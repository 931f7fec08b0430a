//! Calls any method with an encoded request.

use std::{error::Error, fmt, time::Duration};

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use tidemill_e2e::security::with_token;
use tidemill_proto::v1::{TopicEvent, topic_event::Event};
use tonic::{
    Code, Request, Status,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    transport::Channel,
};

/// Parts of the codes of item errors.
const ITEM_ERRORS: [&str; 6] =
    ["PERMISSION_DENIED", "NOT_OWNER", "NO_OWNER", "NOT_READY", "UNKNOWN_", "INVALID_"];

struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// The responses as text, in which names and error codes can be found, or the status.
pub(super) struct Outcome(Result<String, Status>);

impl Outcome {
    pub(super) fn code(&self) -> Code {
        self.0.as_ref().map_or_else(Status::code, |_| Code::Ok)
    }

    pub(super) fn mentions(&self, text: &str) -> bool {
        self.0.as_ref().is_ok_and(|response| response.contains(text))
    }

    pub(super) fn is_denied(&self) -> bool {
        self.code() == Code::PermissionDenied || self.mentions("PERMISSION_DENIED")
    }

    /// Only the group's coordinator looks at the items of the request.
    pub(super) fn is_for_coordinator(&self) -> bool {
        self.0.as_ref().is_err_and(|status| status.message().contains("does not own __consumer_offsets"))
    }

    pub(super) fn is_success(&self) -> bool {
        self.0.is_ok() && !ITEM_ERRORS.iter().any(|code| self.mentions(code))
    }

    /// The connection failed, or the caller was refused before the service saw its request.
    pub(super) fn is_shut_out(&self) -> bool {
        matches!(self.code(), Code::Unauthenticated | Code::PermissionDenied)
            || self.0.as_ref().is_err_and(|status| status.source().is_some())
    }
}

impl fmt::Debug for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Ok(response) => write!(f, "{:?}", response.chars().take(300).collect::<String>()),
            Err(status) => write!(f, "{:?}: {}", status.code(), status.message()),
        }
    }
}

/// Sends one message, and reads the responses up to the first that has a result.
pub(super) async fn call(channel: &Channel, method: &str, token: Option<&str>, message: &[u8]) -> Outcome {
    let messages = futures::stream::iter([Bytes::copy_from_slice(message)]);
    let mut request = match token {
        Some(token) => with_token(token, messages).unwrap(),
        None => Request::new(messages),
    };
    request.set_timeout(Duration::from_secs(60));
    let read = async {
        let mut grpc = Grpc::new(channel.clone());
        grpc.ready().await.map_err(|e| Status::from_error(e.into()))?;
        let mut responses =
            grpc.streaming(request, format!("/{method}").parse().unwrap(), Raw).await?.into_inner();
        let mut text = String::new();
        while let Some(response) = responses.message().await? {
            text.push_str(&String::from_utf8_lossy(&response));
            let has_more = if method.ends_with("/WatchTopics") {
                !matches!(TopicEvent::decode(response).unwrap().event, Some(Event::Synced(_)))
            } else {
                method.ends_with("/ProduceStream")
            };
            if !has_more {
                break;
            }
        }
        Ok(text)
    };
    Outcome(read.await)
}
