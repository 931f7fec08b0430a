//! For a stream that reads what exists at its start: it reports the transactions that hide a part of that, and when it has caught up.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_base::error::RequestError;
use tidemill_types::{ErrorCode, Offset, PartitionId};
use tokio::time::Instant;

use super::StreamTask;

/// A read to the end fails once it has been unable to deliver for this long. That outlasts a transaction's default timeout.
const MAX_STALL: Duration = Duration::from_secs(90);

/// The partitions that a stream has yet to catch up in, each with its end once that is known.
pub(super) type Backlog = BTreeMap<PartitionId, Option<Offset>>;

impl StreamTask {
    /// An open transaction hides the records of a partition from `offset` on. Returns an error if the stream needs those.
    pub(super) fn hidden_records(&self, id: PartitionId, offset: Offset) -> Option<RequestError> {
        let catching_up = self.backlog.as_ref().and_then(|backlog| *backlog.get(&id)?);
        let end = self.assignments.slot(id)?.end.or(catching_up)?;
        let why = format!(
            "waiting for the open transaction that began at offset {offset}; `tidemill transaction list` shows its id"
        );
        (offset < end).then(|| RequestError::new(ErrorCode::NotReady, why))
    }

    /// Whether the stream has caught up with the response that is being built. It returns true only once.
    pub(super) fn take_caught_up(&mut self) -> bool {
        let Some(backlog) = &mut self.backlog else { return false };
        backlog.retain(|id, end| match (self.assignments.slot(*id), *end) {
            (Some(slot), Some(end)) => slot.next < end,
            _ => self.messages.metadata.live_topic_name(id.topic).is_some(),
        });
        self.backlog.take_if(|backlog| backlog.is_empty()).is_some()
    }

    /// Ends a read to the end that waits for anything but its client.
    pub(super) fn check_end_is_reachable(&mut self, now: Instant) -> Result<(), RequestError> {
        if !self.options.until_end {
            return Ok(());
        }
        let is_full = self.assignments.free_bytes() == 0
            || self
                .assignments
                .slots()
                .any(|(_, slot)| !slot.is_at_end() && !self.assignments.wants_fetch(slot));
        let awaits_client =
            self.marks.is_waiting() && self.assignments.slots().any(|(_, slot)| slot.has_unprocessed());
        if self.demand.is_none() || is_full || awaits_client {
            self.advanced_at = now;
        }
        if now < self.advanced_at + MAX_STALL {
            return Ok(());
        }
        let unread = self.assignments.slots().find(|(_, slot)| !slot.is_at_end()).map(|(id, slot)| {
            let topic = self.messages.metadata.topic_name_of(id.topic).unwrap_or_default();
            format!(
                ": {topic}/{} is unreadable at offset {}, or a transaction is open there",
                id.index, slot.next
            )
        });
        let why = format!("the read is incomplete after {} s without progress", MAX_STALL.as_secs());
        Err(RequestError::new(ErrorCode::DeadlineExceeded, why + &unread.unwrap_or_default()))
    }
}
