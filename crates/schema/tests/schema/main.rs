//! Tests of the crate's public interface.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod avro;
mod avro_records;
mod conventions;
mod corpus;
mod framing;
mod input;
mod json;
mod json_records;
mod offline;
mod protobuf;
mod protobuf_changes;
mod protobuf_editions;
mod protobuf_limits;
mod protobuf_records;
mod tree_mutations;
mod unframed;
