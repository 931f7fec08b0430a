//! Replays the fuzzer's corpus of packed blocks without the fuzzer. `UPDATE_CORPUS=1` adds the seeds that are missing.
//!
//! It is a binary of its own, because it counts allocations.

#![allow(clippy::unwrap_used, reason = "a test")]

#[path = "../../../fuzz/exercises/pack.rs"]
mod pack;

use std::{fs, path::Path};

use tidemill_pack::{Packer, testing::Log};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/pack");
/// The most memory for a seed, bytes. A packer's buffer takes 64 KiB.
const MAX_MEMORY: u64 = 512 << 10;

/// Two blocks of four entries each, with an entry between them that is not packed.
fn stored() -> Vec<Vec<u8>> {
    let (mut log, mut packer, mut stored) = (Log::new(pack::LEDGER), Packer::default(), Vec::new());
    for n in 0..9 {
        let entry = if n == 4 { log.entry(b"state", &[], 0) } else { log.record(b"value") };
        packer.push(entry, &mut stored);
    }
    packer.flush(&mut stored);
    stored.iter().map(|item| item.bytes().to_vec()).collect()
}

/// A block with a series of four entries.
fn series() -> Vec<u8> {
    let (mut log, mut packer, mut stored) = (Log::new(pack::LEDGER), Packer::default(), Vec::new());
    packer.allow_series();
    for _ in 0..4 {
        packer.push(log.compressed_record(b"value"), &mut stored);
    }
    packer.flush(&mut stored);
    stored[0].bytes().to_vec()
}

/// The name, the bytes, and the number of entries in blocks.
fn seeds() -> Vec<(&'static str, Vec<u8>, usize)> {
    let stored = stored();
    let described = |batches: &[(u8, u8, &[u8])]| {
        let one = |&(flags, number, text): &(u8, u8, &[u8])| {
            [&[flags, number, u8::try_from(text.len()).unwrap()], text].concat()
        };
        [2].into_iter().chain(batches.iter().flat_map(one)).collect::<Vec<u8>>()
    };
    let entry = Log::new(pack::LEDGER).record(b"value");
    let batch = &entry.bytes()[entry.header().head_len()..];
    let producers = [(11, 0, &b"a"[..]), (83, 0, b"b"), (11, 1, b"d,l"), (43, 9, b""), (3, 20, b"\xf0")];
    let mixed = [(3, 0, &b"a"[..]), (3, 0, b"b"), (2, 0, b"compressed"), (0, 0, b"state"), (3, 0, b"c")];
    vec![
        ("block", [&[0], &stored[0][..]].concat(), 4),
        ("block-series", [&[0], &series()[..]].concat(), 4),
        ("run", [&[1, 0, 0, 8], &stored.concat()[..]].concat(), 8),
        ("run-cut-with-gaps", [&[1, 2, 1, 5], &stored.join(&[0xff; 2][..])[..]].concat(), 8),
        ("entries-of-producers", described(&producers), 4),
        ("entries-mixed", described(&mixed), 2),
        ("entries-verbatim", described(&[(1, 0, batch), (1, 0, batch)]), 2),
    ]
}

#[test]
fn the_seeds_are_understood_and_are_in_the_corpus() {
    for (name, seed, packed) in seeds() {
        let path = Path::new(FOLDER).join(name);
        if std::env::var_os("UPDATE_CORPUS").is_some() && !path.exists() {
            fs::create_dir_all(FOLDER).unwrap();
            fs::write(&path, &seed).unwrap();
        }
        assert_eq!(pack::exercise(&seed), packed, "{name}");
        assert_eq!(pack::exercise(&fs::read(&path).unwrap()), packed, "{name}, as it was once written");
    }
}

#[test]
fn the_corpus_of_the_fuzzer_passes_within_little_memory() {
    for file in fs::read_dir(FOLDER).unwrap() {
        let path = file.unwrap().path();
        let data = fs::read(&path).unwrap();
        let exercise = |data: &[u8]| {
            let memory = allocation_counter::measure(|| _ = pack::exercise(data)).bytes_max;
            assert!(memory <= MAX_MEMORY, "{}: {memory} bytes for {data:?}", path.display());
        };
        // Also what a fuzzer does first.
        for n in 0..data.len() {
            exercise(&data[..=n]);
            for value in (0..8).map(|bit| data[n] ^ 1 << bit).chain([0, 0x7f, 0xff]) {
                let mut other = data.clone();
                other[n] = value;
                exercise(&other);
            }
            // The largest and the smallest numbers, in fields of a fixed size and as varints.
            for extreme in [
                &i64::MAX.to_be_bytes()[..],
                &i64::MIN.to_be_bytes(),
                b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            ] {
                let mut other = data.clone();
                other[n..].iter_mut().zip(extreme).for_each(|(byte, new)| *byte = *new);
                exercise(&other);
            }
        }
    }
}
