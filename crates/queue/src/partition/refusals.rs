//! Handles moves that fail, so that a message which its target refuses holds up no other and can still be removed.
//!
//! A failed move may end only once its batch can never be written. None of the state here is stored: a new coordinator assumes
//! that the batch is on its way, and tries every message again.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;
use tidemill_types::TopicId;

use super::PartitionQueue;
use crate::{Move, Now};

/// A destination of a dead-letter exchange: the topic that its copies are written to, and its queue's ID or 0.
pub type CopyTarget = (TopicId, u64);

/// The destinations that already have a copy of a waiting dead letter.
#[derive(Clone, Debug, Default)]
pub struct Copied(BTreeMap<CopyTarget, RoaringTreemap>);

impl Copied {
    /// Whether `target` has a copy of the message.
    #[must_use]
    pub fn contains(&self, offset: u64, target: CopyTarget) -> bool {
        self.0.get(&target).is_some_and(|offsets| offsets.contains(offset))
    }

    /// Whether any destination has a copy of the message.
    #[must_use]
    pub fn any(&self, offset: u64) -> bool {
        self.0.values().any(|offsets| offsets.contains(offset))
    }
}

/// What this coordinator knows about its attempts to move messages.
#[derive(Clone, Debug, Default)]
pub(super) struct MoveAttempts {
    /// This coordinator began the current move, and has not sent its batch a second time.
    pub(super) is_first: bool,
    /// Marked messages that are skipped until the next retry.
    pub(super) set_aside: RoaringTreemap,
    copied: Copied,
}

impl MoveAttempts {
    /// Call it when a message is no longer marked.
    pub(super) fn forget(&mut self, offset: u64) {
        self.set_aside.remove(offset);
        self.copied.0.retain(|_, offsets| !(offsets.remove(offset) && offsets.is_empty()));
    }

    pub(super) fn forget_all(&mut self, gone: &RoaringTreemap) {
        self.set_aside -= gone;
        self.copied.0.retain(|_, offsets| {
            *offsets -= gone;
            !offsets.is_empty()
        });
    }
}

#[cfg(feature = "test-util")]
impl std::hash::Hash for MoveAttempts {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        let list = |offsets: &RoaringTreemap| offsets.iter().collect::<Vec<_>>();
        let copied: Vec<_> = self.copied.0.iter().map(|(target, offsets)| (target, list(offsets))).collect();
        (self.is_first, list(&self.set_aside), copied).hash(state);
    }
}

impl PartitionQueue {
    /// The move that has begun and not ended, for a caller that will send its batch again.
    pub fn resume_move(&mut self) -> Option<Move> {
        self.move_attempts.is_first = false;
        self.current_move().cloned()
    }

    /// Reports that one attempt to send a move's batch has certainly written nothing. That ends the move if there was no other
    /// attempt.
    ///
    /// Returns false if another attempt may have written the batch, or still may. The caller must then close the move's producer
    /// at the target, and pass the outcome to [`Self::end_move`].
    pub fn refuse_move(&mut self, refused: &Move, now: Now) -> bool {
        if self.move_attempts.is_first || !self.backlog.rules.close_resumed_moves {
            self.end_move(refused, false, now);
        }
        self.current_move() != Some(refused)
    }

    /// Leaves marked messages out of [`Self::pending`] until [`Self::retry_moves`]. They still block their FIFO groups.
    pub fn set_aside(&mut self, offsets: &[u64]) {
        for &offset in offsets {
            if self.reason(offset).is_some() && self.backlog.rules.set_refused_aside {
                self.move_attempts.set_aside.insert(offset);
            }
        }
    }

    /// Makes the messages that were set aside pending again.
    pub fn retry_moves(&mut self) {
        self.move_attempts.set_aside.clear();
    }

    /// Whether any message waits to be moved and is not set aside.
    #[must_use]
    pub fn has_movable(&self) -> bool {
        self.move_counts().0 > self.move_attempts.set_aside.len()
    }

    /// Notes that a destination has stored a copy of a marked message, so that a retry does not write another.
    pub fn note_copy(&mut self, offset: u64, target: CopyTarget) {
        if self.reason(offset).is_some() {
            self.move_attempts.copied.0.entry(target).or_default().insert(offset);
        }
    }

    /// The copies that were noted.
    #[must_use]
    pub fn copied(&self) -> &Copied {
        &self.move_attempts.copied
    }
}
