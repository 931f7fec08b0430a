//! Requests, responses and errors of the Messages service.

pub(crate) mod stream;

use std::time::Duration;

use tidemill_broker_core::{
    ErrorDetails, RequestError,
    api::{
        ConsumeRequest, Consumed, DeadLetterRequest, Published, PublishedRun, PublishedRuns, RefusedPartition,
    },
    quoted,
};
use tidemill_proto::v1;
use tidemill_types::{ErrorCode, InvalidFilter, Offset, RecordFilter};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use super::{count, error, fetch, group_config, optional, record};

/// The status with which `Messages`, `Queues`, `Exchanges` and `Transactions` report an error.
///
/// Its text ends with the error code, for clients that do not decode the details. Everything that a retry can cure is
/// `UNAVAILABLE`, which stock retry policies look for, and has a retry delay.
#[must_use]
pub fn status(e: RequestError) -> Status {
    let retryable = e.code().retryable();
    let status = with_code_in_text(e);
    if !retryable {
        return status;
    }
    // The details repeat the status code, and Go's library reports INTERNAL if the two differ.
    Status::with_error_details(Code::Unavailable, status.message(), status.get_error_details())
}

/// Like [`status`], but the deadline that the caller set for a stream is not a failure to retry.
pub(crate) fn end_of_stream(e: RequestError) -> Status {
    if e.code() == ErrorCode::DeadlineExceeded { with_code_in_text(e) } else { status(e) }
}

fn with_code_in_text(e: RequestError) -> Status {
    let e = e.into_details();
    // An error that ended a stream of requests has been through here before.
    let ending = format!(" ({})", e.code);
    let message = format!("{}{ending}", e.message.strip_suffix(&ending).unwrap_or(&e.message));
    // An error from another broker may have come without a delay.
    let retry_after_ms = e.retry_after_ms.or_else(|| RequestError::new(e.code, "").details().retry_after_ms);
    error::status(ErrorDetails { message, retry_after_ms, ..e }.into())
}

fn result(p: &Published) -> v1::PublishResult {
    v1::PublishResult {
        partition: p.partition,
        offset: if let Ok(Some(offset)) = p.offset { offset.0 } else { -1 },
        error: p.offset.as_ref().err().map(error::item),
    }
}

pub(crate) fn published(results: &[Published]) -> v1::PublishResponse {
    let failed = count(results.iter().filter(|p| p.offset.is_err()).count());
    v1::PublishResponse { results: results.iter().map(result).collect(), failed, ..Default::default() }
}

pub(crate) fn published_runs(
    published: PublishedRuns,
    publisher: Option<v1::Publisher>,
) -> v1::PublishBatchResponse {
    let run = |run: &PublishedRun| {
        let v1::PublishResult { partition, offset, error } = result(&run.first);
        v1::PublishedRun { partition, count: run.count, base_offset: offset, error }
    };
    let runs: Vec<_> = published.runs.iter().map(run).collect();
    let failed = runs.iter().filter(|run| run.error.is_some()).map(|run| run.count).sum();
    v1::PublishBatchResponse { partitions: published.partitions, runs, failed, publisher }
}

pub(crate) fn dead_letter_request(
    r: v1::PublishDeadLetterRequest,
) -> Result<DeadLetterRequest, RequestError> {
    let record =
        r.record.ok_or_else(|| RequestError::missing("record", "a topic, a partition and an offset"))?;
    Ok(DeadLetterRequest {
        group: r.group,
        record: (record.topic, record.partition, Offset(record.offset)),
        dead_letter_topic: r.dead_letter_topic,
        attempts: r.attempts,
        rejected: r.rejected,
        error: r.error,
    })
}

pub(crate) fn consume_request(r: v1::ConsumeRequest) -> Result<ConsumeRequest, RequestError> {
    Ok(ConsumeRequest {
        topics: r.topics,
        pattern: optional(r.pattern),
        group: optional(r.group),
        start_at: r.start_at.as_ref().map(group_config::start_at).transpose()?,
        max_records: optional(r.max_records),
        max_uncommitted_bytes: optional(r.max_uncommitted_bytes),
        max_uncommitted_records: optional(r.max_uncommitted_records),
        revoke_timeout: optional(Duration::from_millis(r.revoke_timeout_ms.into())),
        instance: optional(r.instance),
        member_name: optional(r.member_name),
        offsets: positions(r.offsets),
        isolation: fetch::isolation(r.isolation)?,
        report_failures: r.report_failures,
        report_revocations: r.report_revocations,
        allow_renewal: r.allow_renewal,
        filter: r.filter.as_ref().map(filter).transpose()?.unwrap_or_default(),
    })
}

pub(crate) fn positions(given: Vec<v1::PartitionOffset>) -> Vec<(String, u32, Offset)> {
    given.into_iter().map(|o| (o.topic, o.partition, Offset(o.offset))).collect()
}

fn filter(given: &v1::ConsumeFilter) -> Result<RecordFilter, RequestError> {
    let invalid = |field: &str, value: &str, allowed: InvalidFilter| {
        RequestError::invalid(field, quoted(value), &allowed.to_string())
    };
    let mut filter = RecordFilter::default();
    for (i, pattern) in given.keys.iter().enumerate() {
        filter.add_keys(pattern).map_err(|e| invalid(&format!("filter.keys[{i}]"), pattern, e))?;
    }
    for (name, value) in &given.headers {
        filter.add_header(name, value).map_err(|e| invalid("filter.headers", name, e))?;
    }
    filter.set_any_header(given.any_header);
    filter.set_text(&given.contains).map_err(|e| invalid("filter.contains", &given.contains, e))?;
    Ok(filter)
}

/// `filtered` confirms that the request's filter was understood.
pub(crate) fn consumed(c: Consumed, filtered: bool) -> v1::ConsumeResponse {
    let recreated_topics = c.recreated.iter().map(ToString::to_string).collect();
    let mut response =
        v1::ConsumeResponse { token: c.token.into(), recreated_topics, filtered, ..Default::default() };
    let position = |(topic, partition, next): (String, u32, Offset)| v1::PartitionOffset {
        topic,
        partition,
        offset: next.0,
    };
    response.positions.extend(c.positions.into_iter().map(position));
    response.revoked.extend(c.revoked.into_iter().map(position));
    response.failures = failures(c.failures);
    for p in c.partitions {
        let (topic, partition) = (p.topic, p.partition);
        if let Some(gap) = p.gap.map(fetch::gap) {
            response.gaps.push(v1::ConsumedGap { topic: topic.to_string(), partition, gap: Some(gap) });
        }
        response.records.extend(p.records.into_iter().map(record::to_proto).map(|r| v1::ConsumedRecord {
            topic: topic.to_string(),
            partition,
            offset: r.offset,
            key: r.key,
            value: r.value,
            headers: r.headers,
            timestamp_ms: r.timestamp_ms,
        }));
    }
    response
}

fn failures(all: Vec<(String, u32, RequestError)>) -> Vec<v1::ConsumeFailure> {
    let failure = |(topic, partition, why): (String, u32, RequestError)| v1::ConsumeFailure {
        topic,
        partition,
        error: Some(error::item(&why)),
    };
    all.into_iter().map(failure).collect()
}

pub(crate) fn refused(p: RefusedPartition) -> v1::RefusedPartition {
    v1::RefusedPartition { topic: p.topic, partition: p.partition, error: Some(error::item(&p.error)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_retryable_error_is_unavailable_and_keeps_its_code() {
        for &code in ErrorCode::ALL {
            let s = status(RequestError::new(code, "why"));
            assert_eq!(s.code() == Code::Unavailable, code.retryable(), "{code}");
            assert_eq!(s.message(), format!("why ({code})"));
            assert_eq!(tidemill_proto::convert::code_of(&s).unwrap().0, code);
        }
    }

    #[test]
    fn the_details_have_the_status_code_and_a_delay_for_every_retry() {
        for &code in ErrorCode::ALL {
            for render in [status, end_of_stream, error::status] {
                let s = render(RequestError::new(code, "why"));
                let details: tonic_types::Status = prost::Message::decode(s.details()).unwrap();
                assert_eq!((Code::from(details.code), details.message.as_str()), (s.code(), s.message()));
            }
            let relayed =
                ErrorDetails { retry_after_ms: None, ..RequestError::new(code, "why").into_details() };
            let s = status(relayed.into());
            assert_eq!(s.get_details_retry_info().is_some(), code.retryable(), "{code}");
            assert_eq!(status(error::from_status(&s).unwrap()).message(), s.message());
        }
    }
}
