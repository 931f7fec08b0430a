//! Fuzzes the framing, validation and conversion of Avro records.

#![no_main]

#[path = "../exercises/avro_record.rs"]
mod avro_record;
#[path = "../shared/record.rs"]
mod record;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    avro_record::exercise(data);
});
