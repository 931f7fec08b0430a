//! The whole state as events, so that older events can be deleted.

use std::{collections::BTreeMap, time::Duration};

use roaring::RoaringTreemap;

use super::PartitionQueue;
use crate::{
    Runs,
    event::{Change, Event, MAX_ITEMS, Part},
    groups::Groups,
};

/// Deliveries in one part. Each may carry an error of 1 KiB.
const MAX_DELIVERIES: usize = 500;

fn runs(set: &RoaringTreemap) -> impl Iterator<Item = Runs> {
    Runs::split(set.iter(), MAX_ITEMS)
}

fn chunks<T: Clone>(map: &BTreeMap<u64, T>, max: usize) -> impl Iterator<Item = Vec<(u64, T)>> {
    let mut pairs = map.iter().map(|(offset, value)| (*offset, value.clone()));
    std::iter::from_fn(move || Some(pairs.by_ref().take(max).collect::<Vec<_>>()).filter(|c| !c.is_empty()))
}

fn insert(set: &mut RoaringTreemap, runs: &Runs) {
    for range in runs.ranges() {
        set.insert_range(range);
    }
}

impl PartitionQueue {
    pub(crate) fn snapshot(&self) -> Vec<Event> {
        let backlog = &self.backlog;
        let mut parts = vec![Part::Begin(self.header.clone())];
        if self.queue_id != 0 {
            parts.push(Part::Identity(self.queue_id));
        }
        if self.stores_tally {
            parts.push(Part::Tally(self.tally));
        }
        parts.extend(runs(&backlog.live).map(Part::Live));
        for (priority, set) in &backlog.priorities {
            parts.extend(runs(set).map(|runs| Part::Priority(*priority, runs)));
        }
        for (reason, set) in &self.marked {
            parts.extend(runs(set).map(|runs| Part::Marked(*reason, runs)));
        }
        parts.extend(chunks(&backlog.delayed.by_offset, MAX_ITEMS).map(Part::Delayed));
        parts.extend(chunks(&backlog.expiring.by_offset, MAX_ITEMS).map(Part::Expiring));
        parts.extend(chunks(&backlog.ages, MAX_ITEMS).map(Part::Ages));
        for (id, offsets) in backlog.groups.iter().flat_map(Groups::iter) {
            let live = offsets.iter().copied().filter(|offset| backlog.live.contains(*offset));
            parts.extend(Runs::split(live, MAX_ITEMS).map(|runs| Part::Group(id, runs)));
        }
        parts.extend(chunks(&self.deliveries, MAX_DELIVERIES).map(Part::Deliveries));
        parts.push(Part::End);
        parts.into_iter().map(|part| Event(Change::Snapshot(part))).collect()
    }

    /// Reads a part of a snapshot into a queue that was created from its first part.
    pub(crate) fn restore(&mut self, part: Part) {
        let backlog = &mut self.backlog;
        match part {
            Part::Begin(_) => {}
            Part::Identity(queue_id) => self.queue_id = queue_id,
            Part::Tally(tally) => (self.tally, self.stores_tally) = (tally, true),
            Part::Live(runs) => insert(&mut backlog.live, &runs),
            Part::Priority(priority, runs) => insert(backlog.priorities.entry(priority).or_default(), &runs),
            Part::Marked(reason, runs) => {
                insert(self.marked.entry(reason).or_default(), &runs);
                insert(&mut backlog.held, &runs);
            }
            Part::Delayed(timers) => timers.into_iter().for_each(|(o, at_ms)| backlog.delayed.set(o, at_ms)),
            Part::Expiring(timers) => {
                timers.into_iter().for_each(|(o, at_ms)| backlog.expiring.set(o, at_ms));
            }
            Part::Ages(ages) => backlog.ages.extend(ages),
            Part::Group(id, runs) => {
                let groups = backlog.groups.get_or_insert_default();
                for offset in runs.ranges().flatten() {
                    groups.push(id, offset);
                }
            }
            Part::Deliveries(deliveries) => {
                for (offset, delivery) in deliveries {
                    let lease = delivery.lease;
                    self.deliveries.insert(offset, delivery);
                    if let Some(lease) = lease {
                        self.begin_lease(offset, lease, Duration::ZERO);
                    }
                }
            }
            Part::End => {
                backlog.refresh_all();
                if !self.stores_tally {
                    self.tally.accepted = self.counts().accounted();
                }
            }
        }
    }

    /// The approximate size of a snapshot in bytes.
    pub(crate) fn snapshot_size(&self) -> u64 {
        let backlog = &self.backlog;
        let live = backlog.live.len();
        let span = backlog.live.max().zip(backlog.live.min()).map_or(0, |(max, min)| max - min + 1);
        let runs =
            live.min(span - live + 1) + backlog.priorities.values().map(RoaringTreemap::len).sum::<u64>();
        let groups = backlog.groups.as_ref().map_or(0, |groups| 16 * groups.iter().len() as u64 + 3 * live);
        let timers =
            backlog.delayed.by_offset.len() + backlog.expiring.by_offset.len() + 2 * backlog.ages.len();
        128 + 2 * runs + groups + 10 * timers as u64 + 48 * self.deliveries.len() as u64
    }
}
