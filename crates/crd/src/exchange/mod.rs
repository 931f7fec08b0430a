//! Kind Exchange: routes messages to the queues, topics and exchanges that are bound to it.
#![allow(unreachable_pub, reason = "the derive of the schema makes copies of the types")]
#![allow(clippy::duplicated_attributes, reason = "columns of one type")]

mod spec;
mod status;
mod validate;

pub use spec::{Exchange, ExchangeDeletionPolicy, ExchangeSpec, ExchangeType, OnRefusal};
pub use status::ExchangeStatus;
pub use validate::validate;
