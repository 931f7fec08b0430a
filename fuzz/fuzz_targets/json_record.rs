//! Fuzzes the framing, validation and conversion of JSON records.

#![no_main]

#[path = "../exercises/json_record.rs"]
mod json_record;
#[path = "../shared/record.rs"]
mod record;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    json_record::exercise(data);
});
