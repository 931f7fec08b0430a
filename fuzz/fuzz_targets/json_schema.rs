//! Fuzzes the parsing and comparing of JSON schemas.

#![no_main]

#[path = "../exercises/json_schema.rs"]
mod json_schema;
#[path = "../shared/schema.rs"]
mod schema;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    json_schema::exercise(data);
});
