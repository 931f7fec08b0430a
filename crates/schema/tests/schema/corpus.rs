//! Runs the body of the fuzz targets on seeded mutations of their corpus.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

#[path = "../../../../fuzz/exercises/avro_record.rs"]
mod avro_record;
#[path = "../../../../fuzz/exercises/avro_schema.rs"]
mod avro_schema;
#[path = "../../../../fuzz/exercises/json_record.rs"]
mod json_record;
#[path = "../../../../fuzz/exercises/json_schema.rs"]
mod json_schema;
#[path = "../../../../fuzz/exercises/protobuf_record.rs"]
pub(crate) mod protobuf_record;
#[path = "../../../../fuzz/exercises/protobuf_schema.rs"]
mod protobuf_schema;
#[path = "../../../../fuzz/shared/record.rs"]
mod record;
#[path = "../../../../fuzz/shared/schema.rs"]
mod schema;

#[test]
fn mutated_protobuf_schemas_are_refused_or_consistent() {
    run(protobuf_schema::exercise, "protobuf_schema");
}

#[test]
pub(crate) fn mutated_avro_schemas_are_refused_or_consistent() {
    run(avro_schema::exercise, "avro_schema");
}

#[test]
pub(crate) fn mutated_json_schemas_are_refused_or_consistent() {
    run(json_schema::exercise, "json_schema");
}

fn run(exercise: fn(&[u8]) -> bool, target: &str) {
    let rounds = if std::env::var_os("TIDEMILL_FULL").is_some() { 6000 } else { 100 };
    for entry in
        std::fs::read_dir(format!("{}/../../fuzz/corpus/{target}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    {
        let path = entry.unwrap().path();
        let valid = std::fs::read(&path).unwrap();
        assert!(exercise(&valid), "{} is refused", path.display());
        let is_pair = valid.windows(schema::SEPARATOR.len()).any(|window| window == schema::SEPARATOR);
        let mut accepted = 0;
        for seed in 0..rounds {
            let mut random = StdRng::seed_from_u64(seed);
            let mut data = mutate(&valid, &mut random);
            if seed % 4 == 0 {
                data = mutate(&data, &mut random);
            }
            if !is_pair {
                data.extend([schema::SEPARATOR, &valid].concat());
            }
            accepted += u64::from(exercise(&data));
        }
        assert!(
            (rounds / 100..rounds).contains(&accepted),
            "{}: {accepted} of {rounds} were accepted",
            path.display()
        );
    }
}

#[test]
fn mutated_protobuf_records_are_rejected_or_consistent() {
    run_records(protobuf_record::exercise, "protobuf_record");
}

#[test]
fn mutated_avro_records_are_rejected_or_consistent() {
    run_records(avro_record::exercise, "avro_record");
}

#[test]
fn mutated_json_records_are_rejected_or_consistent() {
    run_records(json_record::exercise, "json_record");
}

fn run_records(exercise: fn(&[u8]) -> bool, target: &str) {
    let rounds = if std::env::var_os("TIDEMILL_FULL").is_some() { 6000 } else { 300 };
    let (mut accepted, mut total) = (0, 0);
    for entry in
        std::fs::read_dir(format!("{}/../../fuzz/corpus/{target}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    {
        let path = entry.unwrap().path();
        let sample = std::fs::read(&path).unwrap();
        let is_valid = path.extension().is_none_or(|extension| extension != "invalid");
        assert_eq!(exercise(&sample), is_valid, "{}", path.display());
        let record_start = record::split(&sample).map_or(0, |(_, record)| sample.len() - record.len().max(1));
        for seed in 0..rounds {
            let (kept, changed) = sample.split_at(if seed % 4 == 0 { 0 } else { record_start });
            accepted +=
                u32::from(exercise(&[kept, &mutate(changed, &mut StdRng::seed_from_u64(seed))].concat()));
            total += 1;
        }
    }
    assert!((total / 20..total).contains(&accepted), "{accepted} of {total} were accepted");
}

/// Changes a byte, a word or a line. Words and lines often leave the syntax intact, and so reach the later stages.
pub(crate) fn mutate(data: &[u8], random: &mut StdRng) -> Vec<u8> {
    const EXTREMES: [&str; 8] = ["0", "-1", "2147483647", "18446744073709551616", "1e999", "é", "\\", "null"];
    let mut pieces: Vec<&[u8]> = match random.random_range(0..4) {
        0 => data.chunks(1).collect(),
        1 => data.split_inclusive(|byte| b"\n;,".contains(byte)).collect(),
        _ => data
            .chunk_by(|left, right| left.is_ascii_alphanumeric() == right.is_ascii_alphanumeric())
            .collect(),
    };
    let [at, other] = [(); 2].map(|()| random.random_range(0..pieces.len()));
    let mut flipped = pieces[at].to_vec();
    let byte = random.random_range(0..flipped.len());
    flipped[byte] ^= 1 << random.random_range(0..8);
    match random.random_range(0..8) {
        0 => pieces[at] = &[],
        1 => pieces.insert(at, pieces[other]),
        2 => pieces.swap(at, other),
        3 => pieces[at] = EXTREMES[other % EXTREMES.len()].as_bytes(),
        4 | 5 => pieces[at] = pieces[other],
        _ => pieces[at] = &flipped,
    }
    pieces.concat()
}
