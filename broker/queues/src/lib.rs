//! The queues of a broker. A queue is a consumer group in mode `Queue` or `FifoQueue`, whose settings name its topics.
//!
//! [`Queues`] only assembles the parts. Each uses only those before it, which `cargo xtask layers` checks.
//!
//! ```text
//! Catalog           any broker          definitions, grants and changes of the metadata
//! QueueCalls        any broker          sends a request to the responsible broker
//! Machines          the coordinator     the pure state, on a partition of the state topic
//! Bodies            the coordinator     reads and caches the records of messages
//! Sends             any broker          stores messages; deduplicates and trims at a partition's owner
//! Mover             the coordinator     dead letters and redriven messages
//! Coordinator       the coordinator     feeds, leases, settlements, counts and purges
//! TemporaryQueues   the queue's host    creates, fills and ends queues in memory
//! Consumers         a client's broker   receives, channels, and one link to each queue
//! GroupConfigs      any broker          validates and stores configurations
//! QueueAdmin        any broker          creates, describes, changes and deletes queues
//! Streams           any broker          topics that are declared and consumed like queues
//! ShareGroups       any broker          Kafka's share groups
//! ```
//!
//! A part reaches a later one only with a request, which `serve.rs` runs on the responsible broker, or with a report in the effects
//! of a state machine. `docs/protocol/queues.md` describes the protocol.

mod abandoned;
mod admin;
mod base;
mod bodies;
mod bounds;
mod calls;
mod catalog;
mod configs;
mod consume;
mod coordinator;
mod headers;
pub mod host;
mod hosted;
pub mod machines;
mod mover;
mod original;
mod parts;
mod receipt;
mod records;
pub mod sends;
mod serve;
mod share;
mod state_topic;
mod step;
mod streams;
mod temporary;

pub use self::state_topic::STATE;
pub use self::{
    admin::QueueAdmin,
    calls::QueueCalls,
    catalog::Catalog,
    configs::GroupConfigs,
    consume::{Consumers, QueueChannel, UnsentLeases, WorkerPresence},
    parts::Queues,
    sends::Sends,
    share::ShareGroups,
    streams::Streams,
    temporary::{QueueOwner, TemporaryQueues},
};
pub use self::{
    base::Base,
    calls::requests::TO_FIFO_TOPIC,
    catalog::{
        flows::{all_queues, dead_letter_topics},
        route::OwnedRoute,
        route_owner::NewOwner,
        safeguards::asks_for_protection,
        topics::FIFO_WINDOW_MS,
    },
    coordinator::Coordinator,
    headers::{PREFIX as RESERVED_PREFIX, PRIORITY as PRIORITY_HEADER},
    machines::Machines,
    mover::Mover,
};
