//! Tests of the crate's public interface.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod avro;
mod corpus;
mod input;
mod json;
mod protobuf;
mod protobuf_changes;
mod protobuf_limits;
mod tree_mutations;
