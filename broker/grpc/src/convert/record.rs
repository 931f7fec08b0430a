//! Decoded records.

pub(crate) mod list;

use tidemill_broker_core::{
    RequestError,
    api::{Header, Record},
};
use tidemill_proto::v1;
use tidemill_record::Compression;
use tidemill_types::Offset;

pub(crate) fn from_proto(r: v1::Record) -> Record {
    let headers = r.headers.into_iter().map(|h| Header { key: h.key, value: h.value }).collect();
    Record { key: r.key, value: r.value, headers, timestamp_ms: r.timestamp_ms }
}

pub(crate) fn to_proto((offset, r): (Offset, Record)) -> v1::Record {
    let headers = r.headers.into_iter().map(|h| v1::Header { key: h.key, value: h.value }).collect();
    v1::Record { key: r.key, value: r.value, headers, timestamp_ms: r.timestamp_ms, offset: offset.0 }
}

pub(crate) fn compression(wire: i32) -> Result<Compression, RequestError> {
    let codec = u8::try_from(wire).ok().and_then(|id| Compression::from_id(id).ok());
    codec.ok_or_else(|| RequestError::invalid("compression", wire, "0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd"))
}
