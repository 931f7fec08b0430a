//! Replays the fuzzer's corpus of Kafka requests without the fuzzer.

#[path = "../../../../fuzz/exercises/kafka_request.rs"]
pub(crate) mod kafka_request;

#[test]
fn every_seed_is_a_valid_request() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/kafka_request");
    for file in std::fs::read_dir(folder).unwrap() {
        let path = file.unwrap().path();
        assert_eq!(kafka_request::exercise(&std::fs::read(&path).unwrap()), 1, "{}", path.display());
    }
}
