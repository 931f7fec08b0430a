//! Length limits. They count the messages that wait, also for a delay, and not those that are leased or being moved.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidemill_types::{PartitionId, gate};

use super::PartitionQueue;
use crate::{
    Message, Now, Options, Queue, Reason,
    event::{Cause, Change, MAX_ITEMS},
};

/// The most messages of a partition that one call removes, because the events list each of them.
const MAX_REMOVED: usize = 10 * MAX_ITEMS;

/// What a queue does at its length limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Overflow {
    /// It gives up its oldest messages.
    #[default]
    DropHead,
    /// Brokers refuse new messages.
    Reject,
    /// New messages become dead letters. Without a place for those, brokers refuse them.
    DeadLetterNew,
}

impl Overflow {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        match name {
            "drop-head" => Some(Self::DropHead),
            "reject-publish" => Some(Self::Reject),
            "reject-publish-dlx" => Some(Self::DeadLetterNew),
            _ => None,
        }
    }
}

/// A number of messages, and the bytes of their bodies. Brokers send it to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Length {
    /// The messages.
    pub messages: u64,
    /// The bytes.
    pub bytes: u64,
}

impl Length {
    /// No limit.
    pub const UNLIMITED: Self = Self { messages: u64::MAX, bytes: u64::MAX };

    /// One message with a body of this size.
    #[must_use]
    pub fn of_one(bytes: u64) -> Self {
        Self { messages: 1, bytes }
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(other.messages),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    /// The difference, in which neither part is below 0.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_sub(other.messages),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }

    /// Whether neither part exceeds that of `limit`.
    #[must_use]
    pub fn fits(self, limit: Self) -> bool {
        self.messages <= limit.messages && self.bytes <= limit.bytes
    }
}

impl Options {
    /// Whether the queue has a limit in messages or bytes.
    #[must_use]
    pub fn has_length_limit(&self) -> bool {
        self.max_length.is_some() || self.max_length_bytes.is_some()
    }

    /// Both limits.
    #[must_use]
    pub fn length_limit(&self) -> Length {
        Length {
            messages: self.max_length.unwrap_or(u64::MAX),
            bytes: self.max_length_bytes.unwrap_or(u64::MAX),
        }
    }

    /// What happens at the limit, or `None` without one.
    #[must_use]
    pub fn on_overflow(&self) -> Option<Overflow> {
        let has_no_target = self.overflow == Overflow::DeadLetterNew && !self.dead_letters_overflow();
        self.has_length_limit().then_some(if has_no_target { Overflow::Reject } else { self.overflow })
    }

    /// [`Self::on_overflow`], or `None` while a restore holds the queue.
    #[must_use]
    pub fn enforced_overflow(&self) -> Option<Overflow> {
        self.permit(gate::Cause::LengthLimit).and(self.on_overflow())
    }

    /// Whether a message that a limit removes becomes a dead letter instead of being dropped.
    #[must_use]
    pub fn dead_letters_overflow(&self) -> bool {
        self.has_dead_letters()
    }
}

impl Queue {
    /// What counts against the length limits.
    #[must_use]
    pub fn length(&self) -> Length {
        self.partitions.values().fold(Length::default(), |sum, partition| sum.plus(partition.length()))
    }

    /// Removes what exceeds the limits.
    pub(crate) fn limit_length(&mut self, options: &Options, now: Now) {
        let Some(overflow) = options.on_overflow() else { return };
        let Some(permit) = options.permit(gate::Cause::LengthLimit) else { return };
        let mut excess = self.length().minus(options.length_limit());
        if self.awaits_credit(excess != Length::default(), options, now) {
            return;
        }
        let mut candidates = Vec::new();
        for (id, partition) in &mut self.partitions {
            let arrived_from = partition.arrived_from.take();
            let offsets = match (overflow, arrived_from) {
                _ if excess == Length::default() => continue,
                (Overflow::DropHead, _) => partition.oldest(excess),
                (Overflow::DeadLetterNew, Some(from)) => partition.newest(excess, from),
                (Overflow::DeadLetterNew | Overflow::Reject, _) => continue,
            };
            let backlog = &partition.backlog;
            candidates
                .extend(offsets.into_iter().map(|o| (backlog.append_ms(o), *id, o, backlog.sizes.of(o))));
        }
        candidates.sort_unstable();
        if overflow == Overflow::DeadLetterNew {
            candidates.reverse();
        }
        let mut removed = BTreeMap::<PartitionId, Vec<u64>>::new();
        for (_, id, offset, bytes) in candidates {
            if excess == Length::default() {
                break;
            }
            excess = excess.minus(Length::of_one(bytes));
            removed.entry(id).or_default().push(offset);
        }
        for (id, offsets) in removed {
            if let Some(partition) = self.partitions.get_mut(&id) {
                partition.overflow(&offsets, options, now, permit);
            }
        }
    }
}

impl PartitionQueue {
    fn length(&self) -> Length {
        let backlog = &self.backlog;
        Length { messages: backlog.live.len() - backlog.held.len(), bytes: backlog.sizes.waiting() }
    }

    /// Stores what the limits need to know about messages that were just indexed.
    pub(super) fn note_arrivals(&mut self, messages: &[Message], options: &Options, now: Now) {
        if options.max_length_bytes.is_some() {
            for part in messages.chunks(MAX_ITEMS) {
                self.record(Change::Sized(part.iter().map(|m| (m.offset, m.bytes)).collect()), now);
            }
        }
        if options.has_length_limit() {
            self.arrived_from = self.arrived_from.or(messages.first().map(|m| m.offset));
            let refused: Vec<u64> = messages.iter().filter(|m| m.refused).map(|m| m.offset).collect();
            if let Some(permit) = options.permit(gate::Cause::LengthLimit) {
                self.overflow(&refused, options, now, permit);
            }
        }
    }

    /// The oldest waiting messages that together make up `excess`.
    fn oldest(&self, excess: Length) -> Vec<u64> {
        self.covering(excess, &mut (&self.backlog.live - &self.backlog.held).into_iter())
    }

    /// The same for the newest, of those from offset `from` on that were never delivered.
    fn newest(&self, excess: Length, from: u64) -> Vec<u64> {
        let backlog = &self.backlog;
        let arrived = backlog.live.iter().rev().take_while(|offset| *offset >= from);
        self.covering(
            excess,
            &mut arrived.filter(|o| !backlog.held.contains(*o) && !backlog.delivered.contains(*o)),
        )
    }

    fn covering(&self, mut excess: Length, offsets: &mut dyn Iterator<Item = u64>) -> Vec<u64> {
        let mut taken = Vec::new();
        while excess != Length::default()
            && taken.len() < MAX_REMOVED
            && let Some(offset) = offsets.next()
        {
            excess = excess.minus(Length::of_one(self.backlog.sizes.of(offset)));
            taken.push(offset);
        }
        taken
    }

    fn overflow(&mut self, offsets: &[u64], options: &Options, now: Now, _: gate::Permit) {
        for offsets in offsets.chunks(MAX_ITEMS).map(<[u64]>::to_vec) {
            let change = match options.dead_letters_overflow() {
                true => Change::Marked { reason: Reason::Overflow, error: None, offsets },
                false => Change::Removed { cause: Cause::Overflow, offsets },
            };
            self.record(change, now);
        }
    }
}
