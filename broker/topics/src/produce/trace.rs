//! Copies a request's trace context into its records. A record that has no room for it is written without it.

use bytes::Bytes;
use tidemill_broker_base::{
    access::RequestContext,
    api::{Header, Record},
    limits,
};
use tidemill_record::{BatchBuilder, HEADER_BYTES, HeaderRef, Limits, RESERVED_PREFIX};
use tidemill_types::trace::TraceContext;

/// A record with more headers gets no further one, which leaves room for those that queues and exchanges add.
const MAX_HEADERS: usize = limits::MAX_HEADERS - 24;
/// The most that the copies of `tracestate` may add to one request, in bytes. Beyond it, records get only `traceparent`.
const MAX_STATE_COPIES_BYTES: usize = 1 << 20;

/// Adds the trace context of `ctx` to the records that stay within `max_batch` bytes, each as a batch of its own.
pub fn add_to_all(ctx: &RequestContext, records: &mut [Record], max_batch: usize) {
    let Some(trace) = &ctx.trace else { return };
    let trace = limited(trace, records.len());
    for record in records {
        add(&trace, record, max_batch);
    }
}

/// The context for a request with `count` records.
pub(crate) fn limited(trace: &TraceContext, count: usize) -> TraceContext {
    let state = trace.state.clone().filter(|state| state.len() * count <= MAX_STATE_COPIES_BYTES);
    TraceContext { parent: trace.parent.clone(), state }
}

/// The bytes of the context's headers.
pub fn size(trace: &TraceContext) -> usize {
    let state = trace.state.as_ref().map_or(0, |state| TraceContext::STATE.len() + state.len());
    TraceContext::PARENT.len() + trace.parent.len() + state
}

/// Adds both headers, or only `traceparent`, or nothing: as much as fits `max_batch`.
pub fn add(trace: &TraceContext, record: &mut Record, max_batch: usize) {
    let has = |name: &str| record.headers.iter().any(|h| h.key.eq_ignore_ascii_case(name));
    if has(TraceContext::PARENT) {
        return;
    }
    let state = trace.state.as_ref().filter(|_| !has(TraceContext::STATE));
    // Some reserved headers must stay the last of their record.
    let first = record.headers.iter().rposition(|h| !h.key.starts_with(RESERVED_PREFIX)).map_or(0, |i| i + 1);
    let headers = [(TraceContext::PARENT, Some(&trace.parent)), (TraceContext::STATE, state)];
    for (at, (name, value)) in (first..).zip(headers) {
        let Some(value) = value.filter(|_| record.headers.len() < MAX_HEADERS) else { break };
        record.headers.insert(at, Header { key: name.to_owned(), value: Some(Bytes::clone(value)) });
        if batch_size(record) > max_batch {
            record.headers.remove(at);
            break;
        }
    }
}

fn batch_size(r: &Record) -> usize {
    let headers: Vec<HeaderRef<'_>> =
        r.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() }).collect();
    let empty = BatchBuilder::new(Limits::DEFAULT);
    HEADER_BYTES + empty.record_size(r.timestamp_ms, r.key.as_deref(), r.value.as_deref(), &headers)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace() -> TraceContext {
        TraceContext { parent: "p".repeat(55).into(), state: Some("a=1".into()) }
    }

    fn record(names: &[&str]) -> Record {
        let headers = names.iter().map(|name| Header { key: (*name).to_owned(), value: None }).collect();
        Record { value: Some(vec![7; 200].into()), headers, ..Record::default() }
    }

    fn names_after(mut record: Record, max_batch: usize) -> String {
        add(&trace(), &mut record, max_batch);
        record.headers.iter().map(|h| h.key.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_record_keeps_its_own_context_and_its_last_reserved_header() {
        let after = |names: &[&str]| names_after(record(names), 1 << 20);
        assert_eq!(after(&["a", "tidemill-dedup-key"]), "a traceparent tracestate tidemill-dedup-key");
        assert_eq!(after(&["TraceParent"]), "TraceParent");
        assert_eq!(after(&["tracestate"]), "tracestate traceparent");
    }

    #[test]
    fn only_what_fits_is_added() {
        // A header takes its name, its value and two lengths of one byte.
        let (parent, state) = (2 + 11 + 55, 2 + 10 + 3);
        let after = |room: usize| names_after(record(&[]), batch_size(&record(&[])) + room);
        assert_eq!(after(parent - 1), "");
        assert_eq!(after(parent + state - 1), "traceparent");
        assert_eq!(after(parent + state), "traceparent tracestate");
        assert!(!names_after(record(&["h"; MAX_HEADERS]), 1 << 20).contains("traceparent"));
        let long = TraceContext { state: Some(vec![b'a'; 512].into()), ..trace() };
        assert_eq!([2_048, 2_049].map(|count| limited(&long, count).state.is_some()), [true, false]);
    }
}
