//! The front that serves the schema registry with Confluent's REST API.
//!
//! It translates requests into operations of the core's `Schemas`. Its tests are with the Kafka
//! clients, in `broker/kafka/tests`.

mod body;
mod call;
mod copies;
mod error;
mod metadata;
mod reply;
mod route;
mod schemas;
mod server;
mod service;
mod settings;
mod subjects;
mod submission;

pub use server::{DEFAULT_PORT, front};
