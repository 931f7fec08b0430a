//! The queue's side of a link: applies its updates, and answers its polls.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Consumer, Granted, Held, MAX_CONSUMERS, MAX_ID, Poll, Polled, Refusal, Role, RosterChange, StoredLink,
    Update, Updated, holder, slot_of,
};
use crate::{Action, Now, Options, Queue, Rules};

/// Returns a message that no client has seen.
pub(super) const GIVE_BACK: Action = Action::Release { delay_ms: None, error: None, not_started: true };

impl Queue {
    /// Applies an update, and then [dispatches](Self::dispatch). `revision` is one of the metadata in which the update's
    /// session is live. Store the events before responding to it or to a poll.
    pub fn update(&mut self, update: &Update, revision: u64, options: &Options, now: Now) -> Updated {
        let Some(slot) = self.link(update, revision) else {
            let refused = update.consumers.iter().map(|state| (state.id, Refusal::TooMany)).collect();
            return Updated { refused, ..Updated::default() };
        };
        let (rules, stored) =
            (self.rules(), self.consumers.roster.links.get(&slot).map_or(0, |link| link.number));
        let outbox = self.consumers.outboxes.entry(slot).or_default();
        if update.number < stored.max(outbox.applied) && rules.order_updates {
            return Updated::default();
        }
        outbox.applied = update.number;
        outbox.leases.retain(|(_, lease)| !update.received.covers(lease));
        // New credit comes too late for a message with a time to live of 0.
        self.partitions.values_mut().for_each(|p| p.expire_instant(options, now));
        for (lease, action) in &update.settlements {
            self.settle_lease(lease, action.clone(), options, now);
        }
        let unreceived = self.return_unwanted(slot, update, options, now);
        let mut refused = self.replace_consumers(slot, update, options, now);
        self.consumers.credit.retain(|holder, _| slot_of(*holder) != slot);
        for state in &update.consumers {
            let holder = holder(slot, state.id);
            let credit = state.credit.saturating_sub(unreceived.get(&holder).copied().unwrap_or(0));
            if credit == 0 || refused.contains_key(&state.id) {
                continue;
            }
            match state.role {
                Role::Consumer { .. } => {
                    self.consumers.credit.insert(holder, credit);
                }
                Role::Get => refused.extend(self.get(holder, options, now).err().map(|why| (state.id, why))),
            }
        }
        self.note_windowed(slot, update, options, now);
        if update.is_last {
            self.consumers.store_number(slot);
        }
        self.dispatch(options, now);
        let (available, abandoned) = (self.available(), self.is_abandoned(options));
        Updated { refused: refused.into_iter().collect(), available, abandoned }
    }

    /// Up to `max` leases that the link has not received. `None` if it should wait.
    #[must_use]
    pub fn poll(&self, poll: &Poll, max: usize) -> Option<Polled> {
        let outbox = self.consumers.slot(poll.session).and_then(|slot| self.consumers.outboxes.get(&slot));
        let Some(outbox) = outbox.filter(|outbox| outbox.applied >= poll.updated) else {
            return Some(Polled::NeedsUpdate);
        };
        let describe = |&(holder, lease): &(u64, Held)| {
            let partition = self.partitions.get(&lease.partition);
            let deliveries = partition.and_then(|p| p.leased_deliveries(lease.offset, lease.token));
            Granted { consumer: holder & MAX_ID, lease, deliveries }
        };
        let new = outbox.leases.iter().filter(|(_, lease)| !poll.received.covers(lease));
        let leases: Vec<Granted> = new.take(max).map(describe).collect();
        (!leases.is_empty()).then_some(Polled::Leases(leases))
    }

    fn rules(&self) -> Rules {
        self.partitions.values().next().map_or_else(Rules::default, |partition| partition.rules())
    }

    /// The slot of the update's session, which gets one if it is new.
    fn link(&mut self, update: &Update, revision: u64) -> Option<u16> {
        if let Some(slot) = self.consumers.slot(update.session) {
            return Some(slot);
        }
        let slot = (0..=u16::MAX).find(|slot| !self.consumers.roster.links.contains_key(slot))?;
        let link = StoredLink { session: update.session, revision, number: update.number };
        self.consumers.record(RosterChange::Linked(slot, link));
        Some(slot)
    }

    fn settle_lease(&mut self, lease: &Held, action: Action, options: &Options, now: Now) {
        let partition = self.partitions.get_mut(&lease.partition);
        if let Some(partition) =
            partition.filter(|p| p.leased_deliveries(lease.offset, lease.token).is_some())
        {
            // It cannot fail for the current lease. After a purge, or in a repeated update, there is nothing left to do.
            let _settled = partition.settle((lease.offset, lease.token), action, false, options, now);
        }
    }

    /// Returns to the queue what the link has not received for consumers that are cancelled or recalled. Counts the rest by
    /// holder.
    fn return_unwanted(
        &mut self,
        slot: u16,
        update: &Update,
        options: &Options,
        now: Now,
    ) -> BTreeMap<u64, u32> {
        let is_wanted = |holder: u64| {
            let found = update.consumers.binary_search_by_key(&(holder & MAX_ID), |state| state.id);
            found.is_ok_and(|i| !update.consumers[i].recall)
        };
        let (mut unreceived, mut unwanted) = (BTreeMap::<u64, u32>::new(), Vec::new());
        self.consumers.outboxes.entry(slot).or_default().leases.retain(|&(holder, lease)| {
            let stays = is_wanted(holder);
            if stays {
                *unreceived.entry(holder).or_default() += 1;
            } else {
                unwanted.push(lease);
            }
            stays
        });
        if self.rules().return_unreceived {
            for lease in &unwanted {
                self.settle_lease(lease, GIVE_BACK, options, now);
            }
        }
        unreceived
    }

    /// Makes the link's consumers those of the update, and returns the ones that it refuses.
    fn replace_consumers(
        &mut self,
        slot: u16,
        update: &Update,
        options: &Options,
        now: Now,
    ) -> BTreeMap<u64, Refusal> {
        let own = self.consumers.roster.consumers.iter().map(|consumer| consumer.holder);
        let mut missing: BTreeSet<u64> = own.filter(|holder| slot_of(*holder) == slot).collect();
        let mut new = Vec::new();
        for state in &update.consumers {
            if let Role::Consumer { priority, exclusive } = state.role
                && !missing.remove(&holder(slot, state.id))
            {
                new.push((state.id, Consumer { holder: holder(slot, state.id), priority, exclusive }));
            }
        }
        let some_left = !missing.is_empty();
        if some_left {
            self.consumers.store_number(slot);
            self.consumers.record(RosterChange::Removed(missing.into_iter().collect()));
        }
        let mut refused = BTreeMap::new();
        for (id, consumer) in new {
            refused.extend(self.add_consumer(consumer, options, now).err().map(|why| (id, why)));
        }
        if some_left {
            self.consumers_left(options, now);
        }
        refused
    }

    fn add_consumer(&mut self, consumer: Consumer, options: &Options, now: Now) -> Result<(), Refusal> {
        if !self.renew(options, now) {
            return Err(Refusal::Deleted);
        }
        let others = &self.consumers.roster.consumers;
        if others.first().is_some_and(|first| first.exclusive || consumer.exclusive) {
            return Err(Refusal::Exclusive);
        }
        if others.len() >= MAX_CONSUMERS {
            return Err(Refusal::TooMany);
        }
        self.consumers.store_number(slot_of(consumer.holder));
        self.consumers.record(RosterChange::Added(consumer));
        Ok(())
    }

    fn get(&mut self, holder: u64, options: &Options, now: Now) -> Result<(), Refusal> {
        if !self.renew(options, now) {
            return Err(Refusal::Deleted);
        }
        self.advance(options, now);
        self.limit_length(options, now);
        if self.lease_to(holder, 1, options, now) == 0 { Err(Refusal::Empty) } else { Ok(()) }
    }
}
