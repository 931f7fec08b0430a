//! Replays the fuzzer's corpus without the fuzzer.
#![allow(clippy::unwrap_used, reason = "a test")]

#[path = "../../../fuzz/exercises/member_files.rs"]
mod member_files;
#[path = "../../../fuzz/exercises/raft_log.rs"]
mod raft_log;

/// What was understood of a target's files.
fn replay(target: &str, exercise: fn(&[u8]) -> usize) -> usize {
    let folder = format!("{}/../fuzz/corpus/{target}", env!("CARGO_MANIFEST_DIR"));
    let mut read = 0;
    for file in std::fs::read_dir(folder).unwrap() {
        let data = std::fs::read(file.unwrap().path()).unwrap();
        read += exercise(&data);
        // Also what a fuzzer does first.
        for n in 0..data.len().min(256) {
            exercise(&data[..n]);
            let mut flipped = data.clone();
            flipped[n] ^= 0x10;
            exercise(&flipped);
        }
    }
    read
}

#[test]
fn the_raft_log_corpus_passes() {
    let read = replay("raft_log", raft_log::exercise);
    assert!(read >= 10, "{read} were understood");
}

#[test]
fn the_member_files_corpus_passes() {
    let read = replay("member_files", member_files::exercise);
    assert!(read >= 10, "{read} were understood");
}
