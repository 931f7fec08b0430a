//! Applies what the client reports about an assignment.

use tidemill_broker_base::{
    api::{PartitionAction, PartitionUpdate},
    error::RequestError,
};
use tidemill_types::HandlerFailures;
use tokio::time::Instant;

use super::{Assignments, COMMIT_DELAY};
use crate::messages::consume::stream::slot::{Hold, Phase};

impl Assignments {
    /// Applies the update with the index `i` of its request. `now_ms` is the time for its failures.
    pub(in crate::messages::consume::stream) fn update(
        &mut self,
        i: usize,
        update: &PartitionUpdate,
        now: Instant,
        now_ms: i64,
    ) -> Result<(), RequestError> {
        let field = |name: &str| format!("updates[{i}].{name}");
        if !(1..=self.last_id).contains(&update.assignment) {
            let allowed = "the id of an assignment of this stream";
            return Err(RequestError::invalid(&field("assignment"), update.assignment, allowed));
        }
        let Some(partition) = self.partitions.get(&update.assignment).copied() else { return Ok(()) };
        let had_room = self.slot(partition).is_some_and(|slot| self.wants_fetch(slot));
        let Some(slot) = self.slots.get_mut(&partition).filter(|slot| slot.phase != Phase::Ending) else {
            return Ok(());
        };
        if let Some(offset) =
            update.processed.filter(|offset| *offset > slot.delivered && update.seek.is_none())
        {
            let allowed = format!("at most {}, the highest next_offset that was delivered", slot.delivered);
            return Err(RequestError::invalid(&field("processed"), offset, &allowed));
        }
        if let Some(offset) = update.seek
            && (offset.0 < 0 || self.transforms || !self.is_resumable)
        {
            let allowed = "0 or more, with resumption and without transform";
            return Err(RequestError::invalid(&field("seek"), offset, allowed));
        }
        let is_release = update.action == Some(PartitionAction::Release);
        if is_release && !matches!(slot.phase, Phase::Revoked(_)) {
            let allowed = "a release only of an assignment that was revoked";
            return Err(RequestError::invalid_because(
                &field("action"),
                "the assignment is not revoked",
                allowed,
            ));
        }

        let (bytes, next, was_failing) = (slot.bytes(), slot.next, slot.failures.is_some());
        let has_advanced = match update.seek {
            Some(offset) => {
                slot.seek(offset);
                true
            }
            None => update.processed.is_some_and(|offset| slot.advance(offset)),
        };
        if has_advanced && matches!(slot.phase, Phase::Revoked(Some(_))) {
            slot.phase = Phase::Revoked(self.revoke_timeout.map(|timeout| now + timeout));
        }
        if update.failures > 0 {
            let failures = HandlerFailures::new(update.failures.into(), &update.error, now_ms);
            if update.failing || !has_advanced {
                slot.error = Some(failures.last_error.clone());
                slot.failures.get_or_insert((now, HandlerFailures::default())).1.merge(failures.clone());
            }
            self.failures.get_or_insert_default().merge(failures);
        }
        if let Some(record) = update.failed {
            slot.count_failures(record, self.rule, now_ms);
            self.notices.retry.extend(record.exhausted.then_some((slot.id, record.offset)));
        }
        if let Some(record) = &mut slot.failing {
            match update.action {
                Some(PartitionAction::Pause) => record.pause(now_ms),
                Some(PartitionAction::Resume | PartitionAction::BackOff) => record.resume(now_ms),
                Some(PartitionAction::Release) | None => {}
            }
        }
        match update.action {
            Some(PartitionAction::Pause) => slot.rewind(Hold::Paused),
            Some(PartitionAction::BackOff) => slot.rewind(Hold::BackingOff),
            Some(PartitionAction::Resume) => slot.hold = None,
            Some(PartitionAction::Release) | None => {}
        }
        slot.give_up_if_spent();
        self.bytes -= bytes - slot.bytes();
        let has_moved = slot.next != next;

        self.changes.report |= update.failures > 0
            || update.failed.is_some()
            || update.action.is_some()
            || (was_failing && has_advanced);
        self.changes.progress |= has_advanced;
        let has_room = self.slot(partition).is_some_and(|slot| self.wants_fetch(slot));
        self.changes.room |= has_room && (has_moved || !had_room);
        if has_advanced {
            // A transform's client has gathered its outputs already, and their readers wait for the commit.
            let since = if self.transforms { self.commit_began } else { Some(now) };
            self.commit_by(since.map_or(now, |since| since + COMMIT_DELAY));
        }
        if is_release {
            self.end(partition, now);
        }
        Ok(())
    }
}
