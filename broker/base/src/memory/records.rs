//! The memory of a decoded record.

use bytes::Bytes;

/// The record itself, its place in a list, and the allocations of its key and value.
const RECORD_OVERHEAD: usize = 192;
const HEADER_OVERHEAD: usize = 96;

/// The memory of a record with this key and value. `headers` gives the length of each header's name, and its value.
pub fn record_bytes<'a>(
    key: Option<&Bytes>,
    value: Option<&Bytes>,
    headers: impl Iterator<Item = (usize, Option<&'a Bytes>)>,
) -> usize {
    let len = |bytes: Option<&Bytes>| bytes.map_or(0, Bytes::len);
    let headers: usize = headers.map(|(name, value)| HEADER_OVERHEAD + name + len(value)).sum();
    RECORD_OVERHEAD + len(key) + len(value) + headers
}
