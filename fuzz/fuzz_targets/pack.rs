//! Fuzzes packed blocks.

#![no_main]

#[path = "../exercises/pack.rs"]
mod pack;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    pack::exercise(data);
});
