//! Queues. A queue is a consumer group in mode `Queue` or `FifoQueue`, whose settings name its topics.
//!
//! ```text
//! any broker     send ──> the partition's owner (dedup, trim)
//!                receive, settle, admin ──call──> the queue's coordinator
//! coordinator    machine: the pure state, on a partition of the state topic
//!                feed: reads new records    bodies: reads them for delivery    mover: dead letters and redrive
//! ```
//!
//! `docs/protocol/queues.md` describes the protocol.

mod activity;
mod admin;
mod bodies;
mod call;
mod dedup;
mod definition;
mod deliver;
mod feed;
mod full;
mod grants;
mod headers;
pub(crate) mod host;
mod machine;
mod maintain;
mod mover;
mod receipt;
mod receive;
mod redrive;
mod redrive_task;
mod send;
mod share;
mod start;
pub(crate) mod state;
mod state_topic;
mod trim;
mod window;
mod wire;
