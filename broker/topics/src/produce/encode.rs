//! Encodes a client's records as one batch.

use tidemill_broker_base::{access::RequestContext, api::Record, error::RequestError, limits};
use tidemill_record::{Batch, BatchBuilder, BatchError, BatchHeader, Compression, HeaderRef, Limits};
use tidemill_types::trace::TraceContext;

use super::trace;

/// [`batch`] with as much of the request's trace context as the batch has room for.
pub(super) fn traced_batch(
    ctx: &RequestContext,
    records: &[Record],
    compression: Compression,
    now_ms: i64,
    max_batch: usize,
) -> Result<Batch, RequestError> {
    // A request that is invalid without the context gets the error for what it has sent.
    let plain = batch(records, compression, now_ms, max_batch)?;
    let Some(whole) = ctx.trace.as_ref().map(|whole| trace::limited(whole, records.len())) else {
        return Ok(plain);
    };
    let only_parent = whole.state.is_some().then(|| TraceContext { state: None, ..whole.clone() });
    for context in std::iter::once(whole).chain(only_parent) {
        let mut traced = records.to_vec();
        for record in &mut traced {
            trace::add(&context, record, usize::MAX);
        }
        if let Ok(fitting) = batch(&traced, compression, now_ms, max_batch) {
            return Ok(fitting);
        }
    }
    Ok(plain)
}

/// One batch of at most `max_batch` bytes. A timestamp of 0 becomes `now_ms`.
pub(super) fn batch(
    records: &[Record],
    compression: Compression,
    now_ms: i64,
    max_batch: usize,
) -> Result<Batch, RequestError> {
    RequestError::check_count("records", records.len(), 1, limits::MAX_RECORDS)?;
    let mut builder = BatchBuilder::new(Limits { batch: max_batch, ..Limits::DEFAULT });
    for (i, r) in records.iter().enumerate() {
        if r.headers.len() > limits::MAX_HEADERS {
            RequestError::check_count(
                &format!("records[{i}].headers"),
                r.headers.len(),
                0,
                limits::MAX_HEADERS,
            )?;
        }
        if r.timestamp_ms < 0 {
            let allowed = "0 for the server's time, or milliseconds since the Unix epoch";
            return Err(RequestError::invalid(
                &format!("records[{i}].timestamp_ms"),
                r.timestamp_ms,
                allowed,
            ));
        }
        let headers: Vec<HeaderRef<'_>> =
            r.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() }).collect();
        let timestamp = if r.timestamp_ms == 0 { now_ms } else { r.timestamp_ms };
        builder
            .append(timestamp, r.key.as_deref(), r.value.as_deref(), &headers)
            .map_err(|e| rejected(&format!("records[{i}]"), &e, max_batch))?;
    }
    let reject = |e: BatchError| rejected("records", &e, max_batch);
    let bytes = builder.finish_within(max_batch, compression, None).map_err(reject)?;
    Ok(Batch { header: BatchHeader::parse(&bytes).map_err(reject)?, bytes })
}

fn rejected(field: &str, e: &BatchError, max_batch: usize) -> RequestError {
    RequestError::field(
        e.error_code(),
        field,
        &e.to_string(),
        &format!("a batch of at most {max_batch} bytes"),
    )
    .with("batch_error", e.code())
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::api::Header;
    use tidemill_record::{check, records};
    use tidemill_types::ErrorCode;

    use super::*;

    fn record(key: Option<&'static str>, value: &'static str) -> Record {
        let headers = vec![Header { key: "h".into(), value: None }];
        Record { key: key.map(Into::into), value: Some(value.into()), headers, timestamp_ms: 0 }
    }

    #[test]
    fn records_survive_the_batch() {
        let given = [record(Some("k"), "v"), record(None, "")];
        for codec in 0..5 {
            let batch = batch(&given, Compression::from_id(codec).unwrap(), 1_234, 1 << 20).unwrap();
            check(&batch.bytes, &Limits::DEFAULT).unwrap();
            let back: Vec<Record> =
                records(&batch.bytes, &Limits::DEFAULT).unwrap().map(|r| r.unwrap().into()).collect();
            assert_eq!(back, given.clone().map(|r| Record { timestamp_ms: 1_234, ..r }));
        }
    }

    #[test]
    fn what_does_not_fit_is_named() {
        let big = Record { value: Some(vec![7; 3_000].into()), ..record(None, "") };
        let e = batch(&[big], Compression::None, 1, 2_048).unwrap_err();
        assert_eq!(e.code(), ErrorCode::MessageTooLarge);
        assert!(e.to_string().contains("2048"), "{e:?}");
        let old = Record { timestamp_ms: -5, ..record(None, "") };
        let e = batch(&[old], Compression::None, 1, 1 << 20).unwrap_err();
        assert_eq!(e.violation().unwrap().0, "records[0].timestamp_ms");
    }
}
