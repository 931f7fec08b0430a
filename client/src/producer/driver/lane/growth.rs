//! Which batches of a lane can be built again after its topic has grown.

use std::collections::VecDeque;

use super::Lane;
use crate::{ClientError, producer::accumulator::Closed};

impl Lane {
    /// The partition count that the next batch carries.
    ///
    /// A batch without routed keys takes that of an undecided batch before it. If that one is refused, the sequences of both are
    /// used again, so a late copy of this one must be refused too.
    pub(super) fn next_routed_over(&self) -> u32 {
        let last_two = self.items.iter().take(self.next + 1).skip(self.next.saturating_sub(1));
        last_two.map(|item| item.batch.routing.over).max().unwrap_or(0)
    }

    /// Whether the next batch waits for the new count. It does not if sending it resolves an unknown outcome.
    pub(super) fn waits_for_growth(&self) -> bool {
        self.is_growing
            && self.next_routed_over() != 0
            && !self.items.iter().skip(self.next).any(|item| item.doubt)
    }

    /// The owner has refused the batch at `at` for its count, after looking for a duplicate.
    pub(super) fn outdated(&mut self, at: usize, error: ClientError) {
        self.broken = true;
        self.last = Some(error);
        // After a batch that is still open, the refusal may only mean that this one is out of sequence.
        if self.items.iter().take(at).all(|item| item.decided) {
            for item in self.items.iter_mut().skip(at) {
                item.batch.routing.in_doubt |= item.doubt && !self.idempotent;
                item.doubt = false;
            }
        }
    }

    fn first_routed(&self) -> usize {
        self.items.iter().take_while(|item| item.batch.routing.over == 0).count()
    }

    /// Whether the batches from the first one with a partition count on are certainly not written.
    pub(in super::super) fn can_take_back(&self) -> bool {
        !self.is_spent()
            && !self.is_inquiring()
            && !self.items.iter().skip(self.first_routed()).any(|item| item.asked || item.doubt)
    }

    /// Removes the batches of [`Self::can_take_back`].
    pub(in super::super) fn take_back(&mut self) -> VecDeque<Closed> {
        let first = self.first_routed();
        self.next = self.next.min(first);
        self.items.drain(first..).filter(|item| !item.decided).map(|item| item.batch).collect()
    }
}
