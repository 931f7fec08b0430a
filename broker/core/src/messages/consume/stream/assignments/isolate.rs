//! Finds a record that ends its consumer's process, and sets it aside.
//!
//! Any unprocessed record of any partition may have caused a crash. So after repeated crashes at one offset, the whole stream delivers
//! one record at a time, and only the crashes during such a delivery count against a record.

use std::time::Duration;

use tidemill_group::Crashes;
use tidemill_types::{HandlerFailures, Offset, PartitionId};
use tokio::time::Instant;

use super::Assignments;
use crate::messages::consume::stream::slot::{SetAside, Slot};

/// The crashes at one offset after which records are isolated. A single one may have any cause.
const SUSPICIOUS_CRASHES: u32 = 2;
/// The crashes during its isolated delivery after which a record becomes a dead letter.
pub(in crate::messages::consume::stream) const FATAL_CRASHES: u32 = 3;
const ISOLATION_TIME: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Isolation {
    #[default]
    Off,
    /// The client still has earlier deliveries, or there is nothing to deliver yet.
    Starting,
    Until(Instant),
}

impl Assignments {
    /// Acts on what earlier members have left in a partition whose assignment has just started.
    pub(in crate::messages::consume::stream) fn suspect(&mut self, crashes: &Crashes) {
        let slot = self.slots.get_mut(&crashes.partition).filter(|slot| slot.next.0 <= crashes.offset);
        let Some(slot) = slot else { return };
        if crashes.isolated >= FATAL_CRASHES {
            slot.set_aside = Some((Offset(crashes.offset), SetAside::Due));
        } else if crashes.isolated > 0 || crashes.shared >= SUSPICIOUS_CRASHES {
            self.isolation = Isolation::Starting;
        }
    }

    /// Whether deliveries must have one decoded record.
    pub(in crate::messages::consume::stream) fn is_isolating(&self) -> bool {
        self.isolation != Isolation::Off
    }

    /// Whether the next delivery waits for the client to process all earlier ones.
    pub(super) fn awaits_isolated(&self) -> bool {
        self.is_isolating() && self.slots.values().any(Slot::has_unprocessed)
    }

    /// An isolated delivery is about to be sent with `record`, if it has one. Returns whether the client may get that record.
    pub(in crate::messages::consume::stream) fn isolate(
        &mut self,
        partition: PartitionId,
        record: Option<Offset>,
        now: Instant,
    ) -> bool {
        if self.isolation == Isolation::Starting {
            self.isolation = Isolation::Until(now + ISOLATION_TIME);
        }
        let Some(slot) = self.slots.get_mut(&partition) else { return true };
        let is_set_aside = slot.set_aside.is_some_and(|(offset, _)| Some(offset) == record);
        slot.isolated = record.filter(|_| !is_set_aside);
        if is_set_aside {
            // The cause has been found.
            self.isolation = Isolation::Until(now);
        }
        !is_set_aside
    }

    /// A record stays isolated until it is processed, however long that takes.
    pub(super) fn end_isolation(&mut self, now: Instant) {
        if matches!(self.isolation, Isolation::Until(at) if at <= now) && !self.awaits_isolated() {
            let is_pending =
                |slot: &Slot| matches!(slot.set_aside, Some((_, SetAside::Written))) && slot.hold.is_none();
            if !self.slots.values().any(is_pending) {
                self.isolation = Isolation::Off;
            }
        }
    }

    /// The records whose dead letters are to be written now, each with its assignment. The caller must report each outcome.
    pub(in crate::messages::consume::stream) fn take_due_letters(
        &mut self,
    ) -> Vec<(u64, PartitionId, Offset)> {
        let mut due = Vec::new();
        for (partition, slot) in &mut self.slots {
            if let Some((offset, state @ SetAside::Due)) = &mut slot.set_aside {
                *state = SetAside::Writing;
                due.push((slot.id, *partition, *offset));
            }
        }
        due
    }

    /// After a success, the record is left out of its delivery, which therefore has to be isolated.
    pub(in crate::messages::consume::stream) fn letter_written(
        &mut self,
        assignment: u64,
        result: Result<(), HandlerFailures>,
        now: Instant,
    ) {
        let slot = self.partitions.get(&assignment).and_then(|partition| self.slots.get_mut(partition));
        let Some(Slot { set_aside: Some((_, state)), failures, .. }) = slot else { return };
        match result {
            Ok(()) => {
                (*state, self.isolation, self.changes.room) = (SetAside::Written, Isolation::Starting, true);
            }
            Err(failure) => {
                (*state, self.changes.report) = (SetAside::Due, true);
                failures.get_or_insert((now, HandlerFailures::default())).1.merge(failure);
            }
        }
    }
}
