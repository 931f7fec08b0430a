//! The Kafka wire protocol: the messages that the broker serves, without I/O.
//!
//! A message is declared once, with the versions in which each field exists. The same declaration decodes and encodes every
//! version, with or without compact lengths and tagged fields.
//!
//! Decoding checks every length against the bytes that are left, and every element count against [`MAX_ELEMENTS`] as well,
//! before it allocates. Record batches are slices of the frame when decoded, and are not copied when encoded.

pub mod acl;
mod api;
mod codes;
mod declare;
mod frame;
mod group_ids;
pub mod messages;
mod reader;
mod values;
mod writer;

pub use api::{ApiKey, Request};
pub use codes::Code;
pub use frame::{
    RequestHeader, decode_embedded, decode_response, encode_embedded, encode_request, encode_request_with,
    encode_response,
};
pub use group_ids::{escape_group_id, unescape_group_id};
pub use reader::{DecodeError, MAX_ELEMENTS, Reader};
pub use values::{Float, Nullable, RecordBatch, Records, Uuid, Wire};
pub use writer::Writer;

/// How the client id of a mirror begins. A broker tells such a client why a fetch passes over records.
pub const MIRROR_CLIENT_PREFIX: &str = "tidemill-mirror-";
