//! The Kafka front of the broker.
//!
//! ```text
//! server ──> connection ── frames ──> dispatch ──> handlers ──> Broker
//!                ^──────── responses, in the order of the requests ──┘
//! ```
//!
//! A handler translates one request into operations of [`tidemill_broker_core`], and their results into Kafka's terms. The APIs
//! and the differences from Kafka are documented in `docs/reference/kafka.md`.

mod acl;
mod annotations;
mod brokers;
mod call;
mod codes;
mod confluent;
mod connection;
mod dispatch;
mod failures;
mod fetch_sessions;
mod handlers;
#[cfg(test)]
#[path = "../../tests/ignored_page.rs"]
mod ignored_page;
mod login;
mod metrics;
mod names;
mod refused_writes;
mod replicas;
mod responses;
mod sasl;
mod server;
mod share_sessions;
mod topic_config;
mod turn_away;
mod warnings;

pub use server::{DEFAULT_PORT, external_front, front};
