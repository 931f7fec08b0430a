//! What makes records the same in two attempts of a request.
//!
//! Timestamps, the headers of tracers and reserved headers do not count, because each attempt can have its own.

use crc_fast::CrcAlgorithm;
use sha2::{Digest, Sha256};
use tidemill_broker_base::api::{Header, Record};
use tidemill_record::RESERVED_PREFIX;
use tidemill_types::trace::TraceContext;

// Deduplication keys are stored, and depend on these two lists. A further name needs a fingerprint of its own.
/// The headers of tracers besides W3C's two.
const TRACE_HEADERS: [&str; 21] = [
    "awstraceheader",
    "b3",
    "baggage",
    "ce_traceparent",
    "ce_tracestate",
    "correlation-context",
    "diagnostic-id",
    "elastic-apm-traceparent",
    "elasticapmtraceparent",
    "grpc-trace-bin",
    "jaeger-baggage",
    "jaeger-debug-id",
    "newrelic",
    "sentry-trace",
    "singularityheader",
    "sw8",
    "uber-trace-id",
    "x-amzn-trace-id",
    "x-cloud-trace-context",
    "x-dynatrace",
    "x-ot-span-context",
];
/// The starts of the names of further ones.
const TRACE_PREFIXES: [&str; 12] = [
    "_datadog",
    "dd-pathway-ctx",
    "dtdtracetaginfo",
    "ot-baggage-",
    "ot-tracer-",
    "sentry-task-enqueued-time",
    "sw8-",
    "uberctx-",
    "x-b3-",
    "x-datadog-",
    "x-instana-",
    "x_instana_",
];

/// Whether both fingerprints ignore this header.
fn always_varies(name: &str) -> bool {
    name.starts_with(RESERVED_PREFIX)
        || [TraceContext::PARENT, TraceContext::STATE].iter().any(|known| name.eq_ignore_ascii_case(known))
}

fn varies(name: &str) -> bool {
    let starts_with =
        |prefix: &&str| name.get(..prefix.len()).is_some_and(|s| s.eq_ignore_ascii_case(prefix));
    always_varies(name)
        || TRACE_HEADERS.iter().any(|known| name.eq_ignore_ascii_case(known))
        || TRACE_PREFIXES.iter().any(starts_with)
}

/// Passes an unambiguous encoding of the records to `output`, without the `ignored` headers.
fn encode(records: &[Record], ignored: fn(&str) -> bool, output: &mut dyn FnMut(&[u8])) {
    let mut field = |bytes: Option<&[u8]>| {
        output(&bytes.map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
        output(bytes.unwrap_or_default());
    };
    for record in records {
        field(record.key.as_deref());
        field(record.value.as_deref());
        for header in record.headers.iter().filter(|header| !ignored(&header.key)) {
            field(Some(header.key.as_bytes()));
            field(header.value.as_deref());
        }
        // A header's name is never absent, so this ends the record.
        field(None);
    }
}

fn hash(records: &[Record], ignored: fn(&str) -> bool) -> [u8; 32] {
    let mut hash = Sha256::new();
    encode(records, ignored, &mut |bytes| hash.update(bytes));
    hash.finalize().into()
}

/// A hash that is the same for every attempt of a request, and different for any other records.
#[must_use]
pub fn fingerprint(records: &[Record]) -> [u8; 32] {
    hash(records, varies)
}

/// The fingerprint in keys that were stored below feature level 18, if it is another one. It ignores only W3C's trace headers.
pub fn earlier_fingerprint(records: &[Record]) -> Option<[u8; 32]> {
    let mut headers = records.iter().flat_map(|record| &record.headers);
    headers.any(|h| varies(&h.key) && !always_varies(&h.key)).then(|| hash(records, always_varies))
}

/// Like [`fingerprint`], but cheap enough for every request. It detects mistakes, and not forgeries.
pub(super) fn checksum(records: &[Record]) -> u64 {
    let mut sum = crc_fast::Digest::new(CrcAlgorithm::Crc64Nvme);
    encode(records, varies, &mut |bytes| crc_fast::Digest::update(&mut sum, bytes));
    crc_fast::Digest::finalize(&sum)
}

pub(super) fn is_same(a: &Record, b: &Record) -> bool {
    let counts = |header: &&Header| !varies(&header.key);
    a.key == b.key
        && a.value == b.value
        && a.headers.iter().filter(counts).eq(b.headers.iter().filter(counts))
}

#[cfg(test)]
mod tests {
    use std::slice::from_ref;

    use super::*;

    fn record(key: Option<&'static str>, value: &'static str, header: Option<&str>) -> Record {
        let headers = header.map(|name| Header { key: name.to_owned(), value: None });
        Record {
            key: key.map(Into::into),
            value: Some(value.into()),
            headers: headers.into_iter().collect(),
            timestamp_ms: 0,
        }
    }

    #[test]
    fn only_timestamps_and_trace_context_may_differ_between_attempts() {
        let first = record(None, "ab", None);
        let sums = |records: &[Record]| (fingerprint(records), checksum(records));
        for name in ["traceparent", "b3", "X-B3-TraceId", "uberctx-user", "X-Amzn-Trace-Id", "baggage"] {
            let retry = Record { timestamp_ms: 7, ..record(None, "ab", Some(name)) };
            assert_eq!(sums(from_ref(&first)), sums(from_ref(&retry)), "{name}");
            assert!(is_same(&first, &retry), "{name}");
        }
        for other in [
            vec![record(Some(""), "ab", None)],
            vec![record(Some("a"), "b", None)],
            vec![record(None, "ab", Some("type"))],
            vec![record(None, "ab", Some("b3x"))],
            vec![record(None, "ab", Some("x-b3é"))],
            vec![first.clone(), first.clone()],
        ] {
            assert_ne!(fingerprint(from_ref(&first)), fingerprint(&other));
            assert_ne!(checksum(from_ref(&first)), checksum(&other));
            assert_eq!(is_same(&first, &other[0]), other.len() == 2);
        }
    }

    #[test]
    fn the_earlier_fingerprint_counts_the_headers_of_other_tracers() {
        assert_eq!(earlier_fingerprint(&[record(None, "ab", Some("traceparent"))]), None);
        let absent = u64::MAX.to_be_bytes();
        let two = 2_u64.to_be_bytes();
        let encoded = [&absent[..], &two, b"ab", &two, b"b3", &absent, &absent].concat();
        let expected: [u8; 32] = Sha256::digest(encoded).into();
        assert_eq!(earlier_fingerprint(&[record(None, "ab", Some("b3"))]), Some(expected));
    }
}
