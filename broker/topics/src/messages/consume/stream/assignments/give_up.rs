//! Decides when a failing record becomes a dead letter, and then leaves it out of its partition's deliveries.

use tidemill_broker_base::api::{FailedRecord, GivenUpInput, PartitionDelivery};
use tidemill_group::FailingRecord;
use tidemill_types::{HandlerFailures, Offset, PartitionId, give_up::GiveUp};
use tokio::time::Instant;

use super::{Assignments, Isolation};
use crate::messages::consume::{
    chunk::RECORD_OVERHEAD,
    stream::slot::{SetAside, Slot},
};

/// A record whose dead letter is to be written now.
pub(in crate::messages::consume::stream) struct DueLetter {
    pub(in crate::messages::consume::stream) assignment: u64,
    pub(in crate::messages::consume::stream) partition: PartitionId,
    pub(in crate::messages::consume::stream) record: FailingRecord,
    /// `None` if only crashes are known.
    pub(in crate::messages::consume::stream) error: Option<String>,
}

impl Slot {
    /// Only the first failing record has a clock, because the later ones wait for it.
    pub(super) fn count_failures(&mut self, failed: FailedRecord, rule: Option<GiveUp>, now_ms: i64) {
        let is_open = (self.processed..self.delivered).contains(&failed.offset);
        if !is_open || failed.calls == 0 || self.failing.is_some_and(|first| first.offset < failed.offset.0) {
            return;
        }
        let record = FailingRecord::after_failures(self.failing, failed.offset.0, failed.calls, now_ms);
        self.failing = Some(record);
        self.is_spent = rule.is_some_and(|rule| rule.is_due(record.failures, record.since_ms, now_ms));
    }

    /// A record is given up only while the client does not have it, so that no call for it can succeed afterwards.
    pub(super) fn give_up_if_spent(&mut self) {
        let record = self.failing.filter(|record| self.is_spent && self.next.0 <= record.offset);
        if self.set_aside.is_none() {
            self.set_aside = record.map(|record| (Offset(record.offset), SetAside::Due));
        }
    }
}

impl Assignments {
    /// Continues the clock that the group has stored for a record, and skips the record if it is a dead letter.
    pub(in crate::messages::consume::stream) fn adopt(
        &mut self,
        partition: PartitionId,
        stored: FailingRecord,
    ) {
        let slot = self.slots.get_mut(&partition).filter(|slot| slot.processed.0 <= stored.offset);
        let Some(slot) = slot else { return };
        if stored.is_dead_letter {
            let skipped = Some((Offset(stored.offset), SetAside::Written));
            self.changes.room |= std::mem::replace(&mut slot.set_aside, skipped) != skipped;
            self.skipped.insert(partition);
            slot.outputs.letter = None;
        } else if slot.failing.is_none() {
            slot.failing = Some(stored);
            if let Some((rule, crashed_ms)) = self.rule.zip(stored.crashed_ms) {
                slot.is_spent = rule.is_due(stored.failures, stored.since_ms, crashed_ms);
                slot.give_up_if_spent();
                self.isolation = Isolation::Starting;
            }
        }
    }

    /// The caller must report the outcome of each.
    pub(in crate::messages::consume::stream) fn take_due_letters(&mut self) -> Vec<DueLetter> {
        let mut due = Vec::new();
        for (partition, slot) in &mut self.slots {
            if let (Some((_, state @ SetAside::Due)), Some(record)) = (&mut slot.set_aside, slot.failing) {
                *state = SetAside::Writing;
                due.push(DueLetter {
                    assignment: slot.id,
                    partition: *partition,
                    record,
                    error: slot.error.clone(),
                });
            }
        }
        due
    }

    /// Skips a record of a transform, whose client returns the letter with its progress. The group is not told that it is a dead
    /// letter, because the next member would then skip it even if that transaction has failed.
    pub(in crate::messages::consume::stream) fn pass_letter_on(
        &mut self,
        partition: PartitionId,
        letter: GivenUpInput,
    ) {
        let Some(slot) = self.slots.get_mut(&partition) else { return };
        slot.set_aside = Some((letter.offset, SetAside::Written));
        slot.outputs.letter = Some(letter);
        self.changes.room = true;
        self.skipped.insert(partition);
    }

    pub(in crate::messages::consume::stream) fn letter_written(
        &mut self,
        assignment: u64,
        result: Result<(), HandlerFailures>,
        now: Instant,
    ) {
        let Some(partition) = self.partitions.get(&assignment) else { return };
        let slot = self.slots.get_mut(partition);
        let Some(Slot {
            set_aside: Some((_, state @ SetAside::Writing)),
            failing: Some(record),
            failures,
            ..
        }) = slot
        else {
            return;
        };
        self.changes.report = true;
        match result {
            Ok(()) => {
                (*state, record.is_dead_letter, self.changes.room) = (SetAside::Written, true, true);
                self.skipped.insert(*partition);
            }
            Err(failure) => {
                *state = SetAside::Due;
                failures.get_or_insert((now, HandlerFailures::default())).1.merge(failure);
            }
        }
    }

    /// The empty deliveries that pass the dead letters whose turn has come.
    pub(in crate::messages::consume::stream) fn take_skips(
        &mut self,
        now: Instant,
    ) -> Vec<PartitionDelivery> {
        let is_next =
            |slot: &Slot| slot.set_aside == Some((slot.next, SetAside::Written)) && slot.takes(usize::MAX);
        self.skipped
            .retain(|partition| self.slots.get(partition).is_some_and(|slot| slot.set_aside.is_some()));
        let mut deliveries = Vec::new();
        for partition in self.skipped.clone() {
            let Some(Slot { id, rewinds, next, failing, outputs, .. }) =
                self.slot(partition).filter(|slot| is_next(slot))
            else {
                continue;
            };
            let (assignment, rewinds, offset, next_offset) = (*id, *rewinds, *next, Offset(next.0 + 1));
            let pending_letter = outputs.letter.clone();
            if self.is_isolating() && failing.is_some_and(|record| record.crashed_ms.is_some()) {
                // The cause of the crashes has been found.
                self.isolation = Isolation::Until(now);
            }
            self.deliver(partition, next_offset, &[(next_offset, RECORD_OVERHEAD)]);
            self.changes.room = true;
            let empty = PartitionDelivery::default();
            deliveries.push(PartitionDelivery {
                assignment,
                rewinds,
                offset,
                next_offset,
                dead_letter: true,
                pending_letter,
                ..empty
            });
        }
        deliveries
    }
}
