//! Reads a *source*: a Kafka-protocol cluster and its schema registry, from which data is copied. Mirrors use it in a broker,
//! and the commands that check or import a source use it without one.
//!
//! ```text
//! survey ──> listing, batches ──> client ──> the source's brokers
//! registry ──> the source's schema registry
//! ```
//!
//! [`batches`], [`settings`] and [`schema_import`] do no I/O: they decide what can be copied of what was read.

pub mod batches;
pub mod client;
pub mod config;
pub mod listing;
pub mod readable;
pub mod registry;
pub mod schema_import;
pub mod settings;
pub mod survey;
