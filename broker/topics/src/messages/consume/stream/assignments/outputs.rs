//! The outputs that the slots of a transform hold until they are committed, and the two ways in which such a slot restarts.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    api::{CommittedOutputs, PartitionAction, PartitionUpdate, RefusedOutput},
    error::RequestError,
};
use tidemill_types::{HandlerFailures, Offset, PartitionId};
use tokio::time::Instant;

use super::{Assignments, Uncommitted};
use crate::messages::consume::stream::{
    outputs::{Admitted, Base, Progress, Refusal, SlotOutputs},
    slot::{Phase, Slot},
};

/// The stream reads no further request while it holds this many bytes of outputs, which also bounds its transactions.
const MAX_OUTPUT_BYTES: usize = 16 << 20;
/// How long a partition waits after its dead letter could not be written, as the libraries' longest backoff.
const LETTER_RETRY: Duration = Duration::from_secs(2);

impl SlotOutputs {
    /// Everything before `offset` is committed. Returns the bytes that become free.
    pub(super) fn confirm(&mut self, offset: Offset, counts: &mut CommittedOutputs) -> usize {
        self.base = Base::Confirmed;
        let mut bytes = 0;
        while let Some(step) = self.steps.pop_front_if(|step| step.inputs.end <= offset) {
            step.count_into(counts);
            bytes += step.bytes;
        }
        bytes
    }
}

impl Assignments {
    pub(in crate::messages::consume::stream) fn takes_outputs(&self) -> bool {
        self.output_bytes < MAX_OUTPUT_BYTES
    }

    /// The partition of an assignment that has not ended for the client.
    pub(in crate::messages::consume::stream) fn partition_of(&self, assignment: u64) -> Option<PartitionId> {
        let partition = *self.partitions.get(&assignment)?;
        self.slot(partition).filter(|slot| slot.phase != Phase::Ending).map(|_| partition)
    }

    /// Like [`Self::update`], for an update whose outputs were admitted. It applies the progress only up to a refusal.
    pub(in crate::messages::consume::stream) fn update_with_outputs(
        &mut self,
        i: usize,
        mut update: PartitionUpdate,
        Admitted { mut step, sources, refusal }: Admitted,
        (now, now_ms): (Instant, i64),
    ) -> Result<(), RequestError> {
        let partition = self.partition_of(update.assignment);
        let slot = partition.and_then(|partition| self.slots.get_mut(&partition));
        let (Some(partition), Some(slot), Some((first, last))) = (partition, slot, sources) else {
            return self.update(i, &update, now, now_ms);
        };
        let end = update.processed.unwrap_or(slot.processed);
        if first < slot.processed || last >= end {
            let why = format!("they are for the inputs {first} to {last}");
            let allowed = format!("outputs of the inputs from {} to before processed", slot.processed);
            return Err(RequestError::invalid_because(&format!("updates[{i}].outputs"), &why, &allowed));
        }
        if let Some((source, _)) = refusal.as_ref().filter(|_| end <= slot.delivered) {
            update.processed = Some(*source);
            update.failed.take_if(|failed| failed.offset > *source);
            update.action.take_if(|action| *action != PartitionAction::Release);
        }
        step.inputs = slot.processed..update.processed.unwrap_or(end);
        // Before the update, which removes a released slot that has nothing to commit.
        if !step.inputs.is_empty() {
            self.output_bytes += step.bytes;
            slot.outputs.steps.push_back(Arc::new(step));
        }
        self.update(i, &update, now, now_ms)?;
        if let Some((source, refusal)) = refusal {
            self.refuse(partition, source, refusal, (now, now_ms));
        }
        if !self.takes_outputs() {
            self.commit_by(now);
        }
        Ok(())
    }

    /// Takes an assignment back from the client, and announces another at `source`. The slot keeps its earlier outputs, and the clock of
    /// its failing record.
    fn refuse(
        &mut self,
        partition: PartitionId,
        source: Offset,
        refusal: Refusal,
        (now, now_ms): (Instant, i64),
    ) {
        let Some(slot) = self.slots.get_mut(&partition).filter(|slot| slot.phase != Phase::Ending) else {
            return;
        };
        let reason = match refusal {
            Refusal::Output(error) => {
                let earlier = slot.outputs.refused.as_ref().map_or(0, |refused| refused.attempt);
                let failures =
                    slot.failing.filter(|record| record.offset == source.0).map_or(0, |r| r.failures);
                let attempt = earlier.max(failures).saturating_add(1);
                slot.outputs.refused = Some(RefusedOutput { offset: source, error, attempt });
                slot.outputs.announces_refusal = true;
                format!("an output of the record at offset {source} was refused")
            }
            Refusal::Letter(reason) => {
                let failures = &mut slot.failures.get_or_insert((now, HandlerFailures::default())).1;
                failures.merge(HandlerFailures::new(1, &reason, now_ms));
                slot.announce_at = Some(now + LETTER_RETRY);
                self.changes.report = true;
                reason
            }
            Refusal::TooManyLetters => "one transaction cannot take more dead letters".to_owned(),
        };
        self.notices.lost.push(slot.id);
        self.notices.loss_reasons.push((slot.id, reason));
        if slot.phase != Phase::Active {
            self.end(partition, now);
            return;
        }
        self.partitions.remove(&slot.id);
        self.last_id += 1;
        self.partitions.insert(self.last_id, partition);
        self.bytes -= slot.bytes();
        slot.reissue(self.last_id);
        if slot.announce_at.is_none() {
            self.unannounced.insert(partition);
        }
        if slot.is_uncommitted() {
            // A running commit names the former id, so its outcome is ignored.
            self.commit_by(now);
        }
    }

    /// Lets the slots be announced whose delay has passed.
    pub(super) fn end_delays(&mut self, now: Instant) {
        for (partition, slot) in &mut self.slots {
            if slot.announce_at.take_if(|at| *at <= now).is_some() && slot.phase == Phase::New {
                self.unannounced.insert(*partition);
            }
        }
    }

    /// Drops a slot with its outputs. If the partition is still granted, it starts again at the committed offset.
    pub(super) fn diverge(&mut self, partition: PartitionId) {
        if let Some(slot) =
            self.slot(partition).filter(|s| matches!(s.phase, Phase::Active | Phase::Revoked(_)))
        {
            let reason = "its latest outputs were not committed, so it restarts at the committed offset";
            self.notices.loss_reasons.push((slot.id, reason.to_owned()));
        }
        self.remove(partition);
    }

    /// The refusal that the announcement of a slot has.
    pub(in crate::messages::consume::stream) fn take_refusal(
        &mut self,
        partition: PartitionId,
    ) -> Option<RefusedOutput> {
        let outputs = &mut self.slots.get_mut(&partition)?.outputs;
        if std::mem::take(&mut outputs.announces_refusal) { outputs.refused.clone() } else { None }
    }

    /// The outputs that belong to commits from [`Self::uncommitted`].
    pub(in crate::messages::consume::stream) fn progress(&self, commits: &[Uncommitted]) -> Vec<Progress> {
        let progress = |commit: &Uncommitted| {
            let slot = self.slot(commit.partition)?;
            // An invalid update ends the stream, and can leave a step beyond the progress.
            let steps = slot.outputs.steps.iter().filter(|step| step.inputs.end <= commit.offset);
            Some(Progress {
                partition: commit.partition,
                base: slot.outputs.base,
                from: slot.committed,
                to: commit.offset,
                steps: steps.cloned().collect(),
            })
        };
        commits.iter().filter_map(progress).collect()
    }
}

impl Slot {
    /// Makes it a new assignment at its first unprocessed record. That record may fail again, so it gets one delivery at a time.
    fn reissue(&mut self, id: u64) {
        self.id = id;
        self.phase = Phase::New;
        self.next = self.processed;
        self.delivered = self.processed;
        self.rewinds = 0;
        self.hold = None;
        self.isolated = None;
        self.is_behind = true;
        self.is_probing = true;
        self.free();
    }
}
