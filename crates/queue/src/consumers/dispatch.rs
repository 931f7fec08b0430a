//! Decides which consumer gets which message.

use std::cmp::Reverse;

use super::{Consumer, Held, slot_of};
use crate::{GrantRequest, Now, Options, Queue, event::UNTIMED};

/// A burst is divided among the consumers in about this many rounds. A small one goes out one message at a time.
const ROUNDS: usize = 8;

impl Queue {
    /// Applies the passing of time, leases messages to the consumers that have credit, and then applies the length limits.
    /// Call it in the same operation that indexes messages, or those with a time to live of 0 expire unseen.
    ///
    /// Returns whether it has leased any. The events must then be stored before the next poll is answered.
    pub fn dispatch(&mut self, options: &Options, now: Now) -> bool {
        self.partitions.values_mut().for_each(|p| p.advance_except_instant(options, now));
        let leased = self.distribute(options, now);
        self.partitions.values_mut().for_each(|p| p.expire_instant(options, now));
        self.limit_length(options, now);
        leased
    }

    /// Whether [`Self::dispatch`] does more than [`Self::advance`].
    #[must_use]
    pub fn needs_dispatch(&self, options: &Options) -> bool {
        !self.consumers.credit.is_empty() || options.has_length_limit()
    }

    /// The messages that are neither leased, delayed nor being moved.
    #[must_use]
    pub fn available(&self) -> u64 {
        self.partitions.values().map(|partition| partition.counts().available).sum()
    }

    fn distribute(&mut self, options: &Options, now: Now) -> bool {
        let (mut leased, mut backlog) = (false, None);
        while !self.consumers.credit.is_empty() && self.is_ready(options) {
            let round = self.next_round(options);
            let backlog =
                *backlog.get_or_insert_with(|| usize::try_from(self.available()).unwrap_or(usize::MAX));
            let share = match round.len() {
                0 => break,
                1 => usize::MAX,
                consumers => (backlog / (ROUNDS * consumers)).max(1),
            };
            for (position, holder) in round {
                let credit = self.consumers.credit.get(&holder).copied().unwrap_or(0);
                let count = self.lease_to(holder, share.min(credit as usize), options, now);
                if count == 0 {
                    return leased;
                }
                (leased, self.consumers.turn) = (true, position + 1);
                if let Some(leased_at) = self.consumers.windowed.get_mut(&holder) {
                    *leased_at = now.mono;
                }
                match credit.saturating_sub(u32::try_from(count).unwrap_or(u32::MAX)) {
                    0 => self.consumers.credit.remove(&holder),
                    left => self.consumers.credit.insert(holder, left),
                };
            }
        }
        leased
    }

    /// The consumers that get messages next, in turn, each as its position in the roster and its holder number.
    fn next_round(&self, options: &Options) -> Vec<(usize, u64)> {
        let all = || self.consumers.roster.consumers.iter().enumerate();
        let has_credit =
            |(_, consumer): &(usize, &Consumer)| self.consumers.credit.contains_key(&consumer.holder);
        if options.single_active_consumer {
            let active = self.active_consumer();
            return active
                .filter(|(_, holder)| self.consumers.credit.contains_key(holder))
                .into_iter()
                .collect();
        }
        let top = all().filter(has_credit).map(|(_, consumer)| consumer.priority).max();
        let equals = all().filter(has_credit).filter(|(_, consumer)| Some(consumer.priority) == top);
        let mut round: Vec<(usize, u64)> =
            equals.map(|(position, consumer)| (position, consumer.holder)).collect();
        let served = round.partition_point(|(position, _)| *position < self.consumers.turn);
        round.rotate_left(served);
        round
    }

    /// The single active consumer, as in [`Self::next_round`]. One with a higher priority takes over once the previous one has
    /// settled its messages.
    pub(super) fn active_consumer(&self) -> Option<(usize, u64)> {
        let all = || self.consumers.roster.consumers.iter().enumerate();
        let (active, consumer) =
            all().min_by_key(|(position, consumer)| (Reverse(consumer.priority), *position))?;
        let is_alone = all().all(|(position, other)| position == active || !self.holds_any(other.holder));
        is_alone.then_some((active, consumer.holder))
    }

    fn holds_any(&self, holder: u64) -> bool {
        self.partitions.values().any(|partition| partition.untimed_leases(holder..=holder).next().is_some())
    }

    /// Leases up to `max` messages, puts them in the outbox of the holder's link, and returns their number.
    pub(super) fn lease_to(&mut self, holder: u64, max: usize, options: &Options, now: Now) -> usize {
        let (slot, mut count) = (slot_of(holder), 0);
        while count < max {
            let Some((id, partition)) = self.next_partition(options) else { break };
            let request =
                GrantRequest { max: max - count, lease_ms: UNTIMED, attempt: holder, spread_groups: false };
            let mut grants = partition.grant(request, options, now);
            // A FIFO queue lists them group by group.
            grants.sort_unstable_by_key(|grant| grant.offset);
            count += grants.len();
            let leases =
                grants.iter().map(|g| (holder, Held { token: g.token, partition: id, offset: g.offset }));
            self.consumers.outboxes.entry(slot).or_default().leases.extend(leases);
        }
        if count > 0 {
            self.consumers.store_number(slot);
        }
        count
    }
}
