//! Stores a message as a record, and presents any record as a message. `docs/reference/amqp.md` describes the format.

mod deaths;
mod decode;
mod encode;
#[cfg(test)]
mod tests;

pub(crate) use self::{
    decode::{Outgoing, decode},
    encode::encode,
};

const CONTENT_TYPE: &str = "amqp:content-type";
const CONTENT_ENCODING: &str = "amqp:content-encoding";
const DELIVERY_MODE: &str = "amqp:delivery-mode";
const PRIORITY: &str = "amqp:priority";
pub(crate) const CORRELATION_ID: &str = "amqp:correlation-id";
const REPLY_TO: &str = "amqp:reply-to";
const EXPIRATION: &str = "amqp:expiration";
pub(crate) const MESSAGE_ID: &str = "amqp:message-id";
pub(crate) const TIMESTAMP: &str = "amqp:timestamp";
const KIND: &str = "amqp:type";
const USER_ID: &str = "amqp:user-id";
const APP_ID: &str = "amqp:app-id";
const CLUSTER_ID: &str = "amqp:cluster-id";
/// Marks a table of headers that is empty. Applications that send one expect to get one.
const EMPTY_HEADERS: &str = "amqp:headers";

/// The application header with further routing keys.
const CC: &str = "CC";
/// The same for keys that no client sees.
pub(crate) const BCC: &str = "BCC";

/// Gives the stored names in a record the form that a client knows.
pub(crate) trait ClientNames {
    fn exchange(&self, stored: &str) -> String;
    fn queue(&self, stored: &str) -> String;
}
