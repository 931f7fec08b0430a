//! Reads the sources of mirrors: Kafka-protocol clusters whose topics are copied with their offsets.
//!
//! ```text
//!            ┌─> copy   fetches the partitions that this broker owns ──> their logs
//! front ─────┤      └─> client ──> source
//!            └─> lead   reads topics, groups and ends for the mirrors that this broker leads ──> Mirrors
//! ```
//!
//! The core's [`Mirrors`](tidemill_broker_core::Mirrors) says what there is to do, and decides about topics, offsets and
//! promotions. [`tidemill_kafka_client`] has the connections. Only the revert in `tools` writes to a source. See `docs/protocol/mirror-source.md`.

mod copy;
mod front;
mod lead;
mod metrics;
mod schemas;
mod timing;
mod tools;

pub use front::{front, front_with};
use tidemill_kafka_client::client;
pub use timing::Timing;
