//! Fuzzes the framing, validation and conversion of Protobuf records.

#![no_main]

#[path = "../exercises/protobuf_record.rs"]
mod protobuf_record;
#[path = "../shared/record.rs"]
mod record;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    protobuf_record::exercise(data);
});
