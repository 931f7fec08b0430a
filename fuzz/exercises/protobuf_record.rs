//! Reads arbitrary bytes as a Protobuf record, with or without a schema before it.

use std::sync::LazyLock;

use tidemill_schema::{Format, Reference, Schema};

use super::record;

/// The schema of an input that has none. Parsing takes far longer than decoding.
pub(crate) static ORDER: LazyLock<Schema> = LazyLock::new(|| {
    let legacy = Reference { name: "legacy.proto", definition: include_str!("../shared/legacy.proto") };
    Schema::parse(Format::Protobuf, include_str!("../shared/records.proto"), &[legacy]).unwrap()
});

/// Returns whether the record is valid.
pub(crate) fn exercise(data: &[u8]) -> bool {
    match record::split(data) {
        Some(_) => record::exercise(Format::Protobuf, data),
        None => record::with_schema(&ORDER, data),
    }
}
