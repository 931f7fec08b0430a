//! How many messages the consumers have room for. A length limit does not count those.
//!
//! A consumer's credit is limited by a window. If its prefetch allows more, its link says so, and further credit follows as
//! long as the client keeps reading.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Update, holder, slot_of};
use crate::{Length, Now, Options, Queue};

/// How long after its latest lease a consumer is expected to renew its credit.
const RENEWAL: Duration = Duration::from_secs(2);
/// How long a backlog may exceed the limits while consumers renew their credit. After that they count as too slow.
pub(super) const BURST: Duration = Duration::from_secs(5);

/// What the consumers of a queue take. Brokers send it to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsumerRoom {
    /// The new messages that would be leased at once.
    pub credit: u64,
    /// Whether a consumer has room for more than that. A writer then waits instead of being refused.
    pub expects_credit: bool,
}

/// What a queue with a length limit takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Vacancy {
    /// The room of its consumers, which is used first.
    pub consumers: ConsumerRoom,
    /// What is left of its limits.
    pub waiting: Length,
}

impl Vacancy {
    /// That of a queue without consumers.
    #[must_use]
    pub fn without_consumers(waiting: Length) -> Self {
        Self { consumers: ConsumerRoom::default(), waiting }
    }

    /// Takes the room for a message with a body of this size, if there is any.
    pub fn take(&mut self, bytes: u64) -> bool {
        let message = Length::of_one(bytes);
        let fits = self.consumers.credit > 0 || message.fits(self.waiting);
        if fits {
            *self = self.minus(message);
        }
        fits
    }

    /// What is left after these messages. Unless the consumers take all of them, all their bytes count.
    #[must_use]
    pub fn minus(mut self, length: Length) -> Self {
        let messages = length.messages.saturating_sub(self.consumers.credit);
        self.consumers.credit = self.consumers.credit.saturating_sub(length.messages);
        if messages > 0 {
            self.waiting = self.waiting.minus(Length { messages, ..length });
        }
        self
    }
}

impl Queue {
    /// The room of the consumers for new messages without a delay. `unread` messages come before those.
    #[must_use]
    pub fn consumer_room(&self, unread: u64, options: &Options, now: Now) -> ConsumerRoom {
        let available = self.available();
        let is_stopped = self.partitions.values().any(|partition| partition.is_stopped(options));
        if is_stopped || (available > 0 && !self.is_ready(options)) {
            return ConsumerRoom::default();
        }
        let active = options.single_active_consumer.then(|| self.active_consumer());
        let is_served = |holder: u64| active.is_none_or(|active| active.is_some_and(|(_, h)| h == holder));
        let credits = self.consumers.credit.iter().filter(|(holder, _)| is_served(**holder));
        let credit = match self.length().fits(options.length_limit()) {
            true => {
                let credit: u64 = credits.map(|(_, credit)| u64::from(*credit)).sum();
                (credit + self.consumers.waiting_receives).saturating_sub(available + unread)
            }
            // Otherwise messages that cannot be delivered yet could exceed the limits without end.
            false => 0,
        };
        let expects_credit = self.consumers.windowed.iter().any(|(holder, leased_at)| {
            let is_idle = credit > 0 && self.consumers.credit.contains_key(holder);
            is_served(*holder) && (is_idle || now.mono < leased_at.saturating_add(RENEWAL))
        });
        ConsumerRoom { credit, expects_credit }
    }

    /// Reports how many messages the receives that wait for this queue would take. Call it before new messages are added.
    pub fn set_waiting_receives(&mut self, room: u64, options: &Options) {
        self.consumers.waiting_receives = room;
        if room > 0 && self.length().fits(options.length_limit()) {
            self.consumers.behind_since = None;
        }
    }

    /// A receive for up to `max` messages runs, so it is not waiting.
    pub(crate) fn end_waiting_receive(&mut self, max: usize) {
        self.consumers.waiting_receives = self.consumers.waiting_receives.saturating_sub(max as u64);
    }

    /// Whether messages beyond the limits stay for now, because consumers are about to take them.
    pub(crate) fn awaits_credit(&mut self, is_over_limit: bool, options: &Options, now: Now) -> bool {
        if !is_over_limit {
            if !self.consumers.credit.is_empty() {
                self.consumers.behind_since = None;
            }
            return false;
        }
        let is_awaited = self.consumers.waiting_receives > 0 && self.is_ready(options);
        (is_awaited || self.consumer_room(0, options, now).expects_credit)
            && now.mono < self.consumers.behind_since.get_or_insert(now.mono).saturating_add(BURST)
    }

    /// Notes which consumers of a link have more room than credit.
    pub(super) fn note_windowed(&mut self, slot: u16, update: &Update, options: &Options, now: Now) {
        let ids: &[u64] = if options.has_length_limit() { &update.windowed } else { &[] };
        let windowed = &mut self.consumers.windowed;
        windowed.retain(|holder, _| {
            slot_of(*holder) != slot || ids.binary_search(&(holder & super::MAX_ID)).is_ok()
        });
        for id in ids {
            windowed.entry(holder(slot, *id)).or_insert(now.mono);
        }
    }
}
