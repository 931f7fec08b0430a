//! The failures and the progress of applications' handlers.

use tidemill_broker_core::{
    RequestError,
    api::{failing_to_proto, failures_to_proto},
    names::topic_name,
};
use tidemill_group::{
    FailingRecord, HandlerFailures, HandlerReport, MAX_REPORTED_PARTITIONS, PartitionReport,
};
use tidemill_proto::v1;
use tidemill_types::{PartitionId, TopicId};

fn failures(f: v1::HandlerFailures) -> HandlerFailures {
    let v1::HandlerFailures { count, mut last_error, last_ms } = f;
    last_error.truncate(last_error.floor_char_boundary(HandlerFailures::MAX_ERROR_BYTES));
    HandlerFailures { count, last_error, last_ms }
}

pub(crate) fn failing(r: v1::FailingRecord) -> FailingRecord {
    let v1::FailingRecord { offset, failures, since_ms, paused_ms, crashed_ms, is_dead_letter } = r;
    FailingRecord { offset, failures, since_ms, paused_ms, crashed_ms, is_dead_letter }
}

pub(crate) fn report(r: v1::HandlerReport) -> Result<HandlerReport, RequestError> {
    RequestError::check_count("report.partitions", r.partitions.len(), 0, MAX_REPORTED_PARTITIONS)?;
    let partition = |p: v1::PartitionReport| PartitionReport {
        id: PartitionId { topic: TopicId(p.topic_id), index: p.partition },
        failures: p.failures.map(failures),
        paused: p.paused,
        record: p.record.map(failing),
    };
    Ok(HandlerReport {
        failures: r.failures.map(failures),
        partitions: r.partitions.into_iter().map(partition).collect(),
        dead_letter_topic: (!r.dead_letter_topic.is_empty())
            .then(|| topic_name(&r.dead_letter_topic))
            .transpose()?,
    })
}

pub(crate) fn report_to_proto(r: HandlerReport) -> v1::HandlerReport {
    let partition = |p: PartitionReport| v1::PartitionReport {
        topic_id: p.id.topic.0,
        partition: p.id.index,
        failures: p.failures.map(failures_to_proto),
        paused: p.paused,
        record: p.record.map(failing_to_proto),
    };
    v1::HandlerReport {
        failures: r.failures.map(failures_to_proto),
        partitions: r.partitions.into_iter().take(MAX_REPORTED_PARTITIONS).map(partition).collect(),
        dead_letter_topic: r.dead_letter_topic.map(|topic| topic.to_string()).unwrap_or_default(),
    }
}
