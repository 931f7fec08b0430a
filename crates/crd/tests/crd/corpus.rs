//! Replays the fuzzer's corpus without the fuzzer.
#![allow(clippy::unwrap_used, reason = "a test")]

#[path = "../../../../fuzz/exercises/manifest.rs"]
mod manifest;

#[test]
fn the_manifest_corpus_passes() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/manifest");
    let mut read = 0;
    for file in std::fs::read_dir(folder).unwrap() {
        let data = std::fs::read(file.unwrap().path()).unwrap();
        read += manifest::exercise(&data);
        // Also what a fuzzer does first: a digit, a letter or a bracket becomes another one.
        for n in 0..data.len() {
            manifest::exercise(&data[..n]);
            for bit in [1, 0x10] {
                let mut flipped = data.clone();
                flipped[n] ^= bit;
                manifest::exercise(&flipped);
            }
        }
    }
    assert!(read >= 6, "{read} were understood");
}
