//! Requests and responses of `ConsumeStream`.

use std::sync::Arc;

use tidemill_broker_core::{
    RequestError,
    api::{
        ConsumeProgress, ConsumeStreamStart, Delivered, FailedRecord, GivenUpInput, OutputList,
        PartitionAction, PartitionAssignment, PartitionDelivery, PartitionUpdate, RedrivenRecord,
        RefusedOutput, ResumedAssignment, Resumption,
    },
};
use tidemill_proto::v1;
use tidemill_record::Compression;
use tidemill_types::Offset;

use super::{consume_request, failures, positions};
use crate::convert::{error, fetch, optional, record};

/// `given` is the field of a stream's first request.
pub(crate) fn start(given: Option<v1::ConsumeStreamStart>) -> Result<ConsumeStreamStart, RequestError> {
    let start = given.ok_or_else(|| RequestError::missing("start", "a start in the first request"))?;
    let consume = start.consume.ok_or_else(|| RequestError::missing("start.consume", "what to read"))?;
    let is_listed = |codec: &Compression| start.batch_codecs.contains(&i32::from(codec.id()));
    let batch_codecs = Compression::ALL.into_iter().filter(is_listed).collect();
    Ok(ConsumeStreamStart {
        consume: consume_request(consume)?,
        window_bytes: optional(start.window_bytes),
        batch_codecs,
        partitions: start.partitions,
        until_end: start.until_end,
        ends: positions(start.ends),
        resumption: start.resumption.map(resumption),
        dead_letter_topic: optional(start.dead_letter_topic),
        give_up_after_ms: optional(start.give_up_after_ms),
        max_attempts: optional(start.max_attempts),
        transform: start.transform,
        until_ms: start.until_ms,
        report_caught_up: start.report_caught_up,
    })
}

fn resumption(given: v1::Resumption) -> Resumption {
    let assignment = |a: v1::ResumedAssignment| ResumedAssignment {
        id: a.id,
        grant: a.grant.into(),
        processed: Offset(a.processed),
        received: Offset(a.received),
        revoked: a.revoked,
    };
    let assignments = given.assignments.into_iter().map(assignment).collect();
    Resumption { token: given.token.into(), stream: given.stream, assignments }
}

/// Any request, once the start was taken out of the first.
pub(crate) fn progress(request: v1::ConsumeStreamRequest) -> Result<ConsumeProgress, RequestError> {
    if request.start.is_some() {
        let allowed = "a start only in the first request";
        return Err(RequestError::invalid_because("start", "the stream has started already", allowed));
    }
    let updates = request.updates.into_iter().enumerate().map(|(i, given)| update(i, given));
    Ok(ConsumeProgress { updates: updates.collect::<Result<_, _>>()?, commit_now: request.commit_now })
}

fn update(i: usize, given: v1::PartitionUpdate) -> Result<PartitionUpdate, RequestError> {
    let action = match v1::PartitionAction::try_from(given.action) {
        Ok(v1::PartitionAction::Unspecified) => None,
        Ok(v1::PartitionAction::Pause) => Some(PartitionAction::Pause),
        Ok(v1::PartitionAction::BackOff) => Some(PartitionAction::BackOff),
        Ok(v1::PartitionAction::Resume) => Some(PartitionAction::Resume),
        Ok(v1::PartitionAction::Release) => Some(PartitionAction::Release),
        Err(_) => {
            let allowed = "0 none, 1 pause, 2 back off, 3 resume, 4 release";
            return Err(RequestError::invalid(&format!("updates[{i}].action"), given.action, allowed));
        }
    };
    Ok(PartitionUpdate {
        assignment: given.assignment,
        processed: given.processed.map(Offset),
        failures: given.failures,
        error: given.error,
        failing: given.failing,
        action,
        failed: given.failed.map(|f| FailedRecord {
            offset: Offset(f.offset),
            calls: f.calls,
            exhausted: f.exhausted,
        }),
        outputs: given.outputs.into_iter().map(outputs).collect(),
        dead_letters: given.dead_letters.into_iter().map(letter).collect(),
        seek: given.seek.map(Offset),
    })
}

fn outputs(list: v1::OutputList) -> OutputList {
    OutputList {
        topic: list.topic,
        partition: list.partition,
        bytes: list.records.len(),
        records: Arc::new(record::list::RecordList(list.records)),
        sources: list.sources.into_iter().map(Offset).collect(),
    }
}

fn letter(v1::GivenUpInput { offset, attempts, rejected, error }: v1::GivenUpInput) -> GivenUpInput {
    GivenUpInput { offset: Offset(offset), attempts, rejected, error }
}

fn pending_letter(GivenUpInput { offset, attempts, rejected, error }: GivenUpInput) -> v1::GivenUpInput {
    v1::GivenUpInput { offset: offset.0, attempts, rejected, error }
}

fn refused(refused: &RefusedOutput) -> v1::RefusedOutput {
    let (offset, attempt) = (refused.offset.0, refused.attempt);
    v1::RefusedOutput { offset, error: Some(error::item(&refused.error)), attempt }
}

pub(crate) fn delivered(d: Delivered) -> v1::ConsumeStreamResponse {
    let committed =
        |(assignment, offset): (u64, Offset)| v1::AssignmentOffset { assignment, offset: offset.0 };
    let verdict = |(assignment, offset): (u64, Offset)| v1::RecordVerdict {
        assignment,
        offset: offset.0,
        give_up: false,
    };
    v1::ConsumeStreamResponse {
        assigned: d.assigned.into_iter().map(assignment).collect(),
        deliveries: d.deliveries.into_iter().map(delivery).collect(),
        committed: d.committed.into_iter().map(committed).collect(),
        revoked: d.revoked,
        lost: d.lost,
        failures: failures(d.failures),
        resumable: d.resumable,
        resume_token: d.resume_token.into(),
        confirmed: d.confirmed,
        released: d.released,
        verdicts: d.retry.into_iter().map(verdict).collect(),
        gives_up: d.resumable,
        supports_modes: d.is_first,
        loss_reasons: d
            .loss_reasons
            .into_iter()
            .map(|(assignment, reason)| v1::LossReason { assignment, reason })
            .collect(),
        committed_outputs: d.written.outputs,
        committed_dead_letters: d.written.dead_letters,
        caught_up: d.caught_up,
    }
}

fn assignment(a: PartitionAssignment) -> v1::PartitionAssignment {
    v1::PartitionAssignment {
        id: a.id,
        topic: a.topic,
        partition: a.partition,
        offset: a.offset.0,
        end: a.end.map(|end| end.0),
        recreated: a.recreated,
        grant: a.grant.into(),
        refused: a.refused.as_ref().map(refused),
    }
}

fn delivery(d: PartitionDelivery) -> v1::PartitionDelivery {
    v1::PartitionDelivery {
        assignment: d.assignment,
        rewinds: d.rewinds,
        offset: d.offset.0,
        next_offset: d.next_offset.0,
        gap: d.gap.map(fetch::gap),
        batches: d.batches.into_iter().map(fetch::batch).collect(),
        records: d.records.into_iter().map(record::to_proto).collect(),
        isolated: d.isolated,
        dead_letter: d.dead_letter,
        redriven: d.redriven.into_iter().map(redriven).collect(),
        pending_letter: d.pending_letter.map(pending_letter),
    }
}

fn redriven(r: RedrivenRecord) -> v1::RedrivenRecord {
    v1::RedrivenRecord { position: r.position.0, offset: r.offset.0, timestamp_ms: r.timestamp_ms }
}
