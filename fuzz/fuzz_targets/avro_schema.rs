//! Fuzzes the parsing and comparing of Avro schemas.

#![no_main]

#[path = "../exercises/avro_schema.rs"]
mod avro_schema;
#[path = "../shared/schema.rs"]
mod schema;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    avro_schema::exercise(data);
});
