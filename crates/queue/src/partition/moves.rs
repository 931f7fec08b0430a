//! Moves messages to another topic exactly once: mark them, store the batch's identity, append it, and remove them.

use roaring::RoaringTreemap;
use tidemill_types::{PartitionId, TopicId, gate};

use super::PartitionQueue;
use crate::{
    Move, Now, Pending, Reason,
    event::{Cause, Change},
};

impl PartitionQueue {
    /// Whether any message waits to be moved.
    #[must_use]
    pub fn has_pending(&self) -> bool {
        !self.marked.is_empty()
    }

    /// The number of messages that wait to be moved, and the number that have been moved.
    #[must_use]
    pub fn move_counts(&self) -> (u64, u64) {
        let waiting = self.marked.values().map(RoaringTreemap::len).sum();
        (waiting, self.header.totals.dead_lettered + self.tally.redriven)
    }

    /// The move that has begun and not ended. It must end before another begins.
    #[must_use]
    pub fn current_move(&self) -> Option<&Move> {
        self.header.current_move.as_ref()
    }

    /// The messages of the current move. Without one, the first `max` from offset `from` on that wait for one and are not
    /// [set aside](Self::set_aside).
    #[must_use]
    pub fn pending(&self, from: u64, max: usize) -> Vec<Pending> {
        let offsets = self.current_move().map(|m| m.offsets.clone()).unwrap_or_else(|| {
            let first = self.marked.values().flat_map(|set| {
                let movable = set - &self.move_attempts.set_aside;
                let mut offsets = movable.iter();
                offsets.advance_to(from);
                offsets.take(max).collect::<Vec<_>>()
            });
            let mut offsets: Vec<u64> = first.collect();
            offsets.sort_unstable();
            offsets.truncate(max);
            offsets
        });
        let describe = |offset| {
            let delivery = self.deliveries.get(&offset);
            let (deliveries, error) = delivery.map_or((0, None), |d| (d.count, d.error.clone()));
            Some(Pending { offset, reason: self.reason(offset)?, deliveries, error })
        };
        offsets.into_iter().filter_map(describe).collect()
    }

    /// Begins a move. Returns false if another has begun, or if one of its messages no longer waits.
    pub fn begin_move(&mut self, next: Move, now: Now) -> bool {
        let possible =
            self.current_move().is_none() && next.offsets.iter().all(|o| self.reason(*o).is_some());
        if possible {
            self.record(Change::MoveBegun(next), now);
            self.move_attempts.is_first = true;
        }
        possible
    }

    /// Ends a move. Unless it was `written`, the caller must know that it never will be, and its messages wait for another.
    pub fn end_move(&mut self, ended: &Move, written: bool, now: Now) {
        if self.current_move() == Some(ended) {
            self.record(Change::MoveEnded { written }, now);
            self.move_attempts.is_first = false;
        }
    }

    /// Counts marked messages as moved, because they have reached destinations that store nothing. `offsets` is in ascending
    /// order. It does nothing during a move.
    pub fn end_without_move(&mut self, mut offsets: Vec<u64>, now: Now) {
        offsets.retain(|offset| self.reason(*offset).is_some());
        // No topic has this ID, so a coordinator that finds only the first event ends the move as not written.
        let empty =
            Move { target: PartitionId { topic: TopicId(0), index: 0 }, producer: 0, sequence: 0, offsets };
        if !empty.offsets.is_empty() && self.begin_move(empty, now) {
            self.record(Change::MoveEnded { written: true }, now);
        }
    }

    /// Drops dead letters that have nowhere to go, and counts each under the reason for which it was given up.
    pub fn drop_pending(&mut self, offsets: &[u64], now: Now, _: gate::Permit) {
        for &offset in offsets {
            let cause = match self.reason(offset).filter(|_| !self.is_in_move(offset)) {
                Some(Reason::MaxDeliveries) => Cause::DeliveryLimit,
                Some(Reason::Rejected) => Cause::Rejected,
                Some(Reason::Expired) => Cause::Expired,
                Some(Reason::Overflow) => Cause::Overflow,
                Some(Reason::Redrive { .. }) | None => continue,
            };
            self.record(Change::Removed { cause, offsets: vec![offset] }, now);
        }
    }

    /// The first `max` messages from `from` to before `before` that are neither leased nor waiting to be moved.
    #[must_use]
    pub fn idle(&self, from: u64, before: u64, max: usize) -> Vec<u64> {
        let mut live = self.backlog.live.iter();
        live.advance_to(from);
        live.take_while(|o| *o < before).filter(|o| !self.backlog.held.contains(*o)).take(max).collect()
    }

    /// Marks a message to be moved, unless it is leased, marked or gone. Returns whether it did.
    pub fn mark(&mut self, offset: u64, reason: Reason, now: Now) -> bool {
        let idle = self.contains(offset) && !self.backlog.held.contains(offset);
        if idle {
            self.record(Change::Marked { reason, error: None, offsets: vec![offset] }, now);
        }
        idle
    }

    /// Returns a marked message to the queue, unless its move has begun.
    pub fn cancel_move(&mut self, offset: u64, now: Now) {
        if self.reason(offset).is_some() && !self.is_in_move(offset) {
            self.record(Change::Released { offset, due_ms: None, refund: false, error: None }, now);
        }
    }

    /// Why the message waits to be moved, if it does.
    #[must_use]
    pub fn reason(&self, offset: u64) -> Option<Reason> {
        self.marked.iter().find(|(_, set)| set.contains(offset)).map(|(reason, _)| *reason)
    }

    pub(super) fn is_in_move(&self, offset: u64) -> bool {
        self.current_move().is_some_and(|m| m.offsets.binary_search(&offset).is_ok())
    }
}
