//! Fuzzes the parsing and comparing of Protobuf schemas.

#![no_main]

#[path = "../exercises/protobuf_schema.rs"]
mod protobuf_schema;
#[path = "../shared/schema.rs"]
mod schema;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    protobuf_schema::exercise(data);
});
