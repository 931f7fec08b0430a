//! One assignment: how far its partition is delivered, processed and committed. A pure state machine.

use std::collections::VecDeque;

use tidemill_group::FailingRecord;
use tidemill_types::{HandlerFailures, Offset};
use tokio::time::Instant;

use super::outputs::{Base, SlotOutputs};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The client has not been told about it.
    New,
    Active,
    /// It waits for the client's release. It has a time at which it is lost only if another member waits for it.
    Revoked(Option<Instant>),
    /// It has ended for the client, and is kept until its progress is committed.
    Ending,
}

/// Why the client takes no records of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hold {
    Paused,
    BackingOff,
}

/// How far the dead letter of a record that is given up has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SetAside {
    Due,
    Writing,
    Written,
}

#[derive(Debug)]
pub(super) struct Slot {
    pub(super) id: u64,
    /// The member epoch at which the partition was assigned.
    pub(super) epoch: u64,
    pub(super) phase: Phase,
    /// The next offset to deliver.
    pub(super) next: Offset,
    /// The offset before which reading ends.
    pub(super) end: Option<Offset>,
    /// The highest value that `next` has had.
    pub(super) delivered: Offset,
    pub(super) processed: Offset,
    pub(super) committed: Offset,
    pub(super) rewinds: u64,
    pub(super) hold: Option<Hold>,
    /// It has not advanced since a back-off, so it gets one delivery at a time.
    pub(super) is_probing: bool,
    /// Records at `next` are known to exist.
    pub(super) is_behind: bool,
    /// The number of the stream's latest delivery that was for it.
    pub(super) served: u64,
    /// The failures since it last advanced, and the time of the first.
    pub(super) failures: Option<(Instant, HandlerFailures)>,
    /// The first unprocessed record that has failed, also for earlier members.
    pub(super) failing: Option<FailingRecord>,
    /// Whether its latest failure has used up its time or its count.
    pub(super) is_spent: bool,
    /// The handler's last error since the slot last advanced. Unlike `failures`, it never has that of a dead letter.
    pub(super) error: Option<String>,
    /// The record that the client has while it has no other in any partition.
    pub(super) isolated: Option<Offset>,
    /// A record that the client must not get.
    pub(super) set_aside: Option<(Offset, SetAside)>,
    /// For a slot that is [`Phase::New`] after a restart: the client is told about it no earlier than this.
    pub(super) announce_at: Option<Instant>,
    pub(super) outputs: SlotOutputs,
    /// The bytes that become free once everything before each offset is processed, in order.
    unprocessed: VecDeque<(Offset, usize)>,
    /// Their sum.
    bytes: usize,
}

impl Slot {
    pub(super) fn new(id: u64, epoch: u64, start: Offset, end: Option<Offset>) -> Self {
        Self {
            id,
            epoch,
            phase: Phase::New,
            next: start,
            end,
            delivered: start,
            processed: start,
            committed: start,
            rewinds: 0,
            hold: None,
            is_probing: false,
            is_behind: false,
            served: 0,
            failures: None,
            failing: None,
            is_spent: false,
            error: None,
            isolated: None,
            set_aside: None,
            announce_at: None,
            outputs: SlotOutputs::default(),
            unprocessed: VecDeque::new(),
            bytes: 0,
        }
    }

    /// What it holds of the window.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether a commit is needed before the slot can be forgotten.
    pub(super) fn is_uncommitted(&self) -> bool {
        self.committed < self.processed || self.outputs.base != Base::Confirmed
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }

    /// Whether the client has records of it from this stream that it has neither processed nor dropped.
    pub(super) fn has_unprocessed(&self) -> bool {
        self.phase != Phase::Ending && self.next > self.processed
    }

    /// Whether it may get a delivery while it holds less than `share`.
    pub(super) fn takes(&self, share: usize) -> bool {
        self.phase == Phase::Active
            && self.hold.is_none()
            && self.set_aside.is_none_or(|(_, state)| state == SetAside::Written)
            && !self.is_at_end()
            && self.bytes < share
            && (!self.is_probing || self.next == self.processed)
    }

    /// Counts `bytes` until everything before `end` is processed. Small amounts are joined up to `grain`, which bounds their number.
    pub(super) fn occupy(&mut self, end: Offset, bytes: usize, grain: usize) {
        self.bytes += bytes;
        if let Some(last) = self.unprocessed.back_mut().filter(|last| last.1 < grain) {
            *last = (end, last.1 + bytes);
        } else {
            self.unprocessed.push_back((end, bytes));
        }
    }

    /// Everything before `offset`, which is at most `delivered`, is processed. Returns whether that is progress.
    pub(super) fn advance(&mut self, offset: Offset) -> bool {
        if offset <= self.processed {
            return false;
        }
        // After a rewind, the client can still finish a record that it had received before.
        (self.processed, self.next) = (offset, self.next.max(offset));
        (self.is_probing, self.failures, self.error) = (false, None, None);
        self.is_spent &= self.failing.take_if(|record| record.offset < offset.0).is_none();
        self.isolated.take_if(|record| *record < offset);
        self.set_aside.take_if(|(record, _)| *record < offset);
        self.outputs.refused.take_if(|refused| refused.offset < offset);
        self.outputs.letter.take_if(|letter| letter.offset < offset);
        let done = self.unprocessed.partition_point(|(end, _)| *end <= offset);
        self.bytes -= self.unprocessed.drain(..done).map(|(_, bytes)| bytes).sum::<usize>();
        true
    }

    /// The client has dropped its unprocessed records.
    pub(super) fn rewind(&mut self, hold: Hold) {
        self.is_behind |= self.next > self.processed;
        self.is_probing |= hold == Hold::BackingOff;
        (self.next, self.hold) = (self.processed, Some(hold));
        self.rewinds += 1;
        self.isolated = None;
        self.free();
    }

    /// The client has dropped its records, and continues at `offset`, which becomes the next commit.
    pub(super) fn seek(&mut self, offset: Offset) {
        let (rewinds, hold, phase, served) = (self.rewinds + 1, self.hold, self.phase, self.served);
        let mut moved = Self { rewinds, hold, phase, served, ..Self::new(self.id, self.epoch, offset, None) };
        moved.committed = Offset(offset.0 - 1);
        // The failing record keeps its clock if the client continues before it.
        if self.failing.is_some_and(|record| record.offset >= offset.0) {
            moved.failing = self.failing;
            moved.is_spent = self.is_spent;
        }
        moved.set_aside = self.set_aside.filter(|(record, _)| *record >= offset);
        *self = moved;
    }

    /// Gives up its part of the window.
    pub(super) fn free(&mut self) {
        (self.unprocessed, self.bytes) = (VecDeque::new(), 0);
    }
}
