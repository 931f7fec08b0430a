//! Fuzzes the decoder of Kafka requests.

#![no_main]

#[path = "../exercises/kafka_request.rs"]
mod kafka_request;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    kafka_request::exercise(data);
});
