//! The messages of one partition that are still in the queue, and which of them can be delivered.

use std::{collections::BTreeMap, ops::Range};

use roaring::RoaringTreemap;

use crate::{Now, Rules, event::Indexed, groups::Groups, retries::Retries, sizes::Sizes, timers::Timers};

/// Messages that are appended within this time share one entry of [`Backlog::ages`].
const AGE_STEP_MS: i64 = 1_000;
/// A smaller step back is an ordinary correction of the clock.
const MIN_STEP_BACK_MS: i64 = 1_000;
/// The memory of one entry of [`Backlog::ages`].
const AGE_BYTES: u64 = 56;

/// The approximate memory of a bitmap. Its vectors have spare capacity.
pub(crate) fn bitmap_memory(set: &RoaringTreemap) -> u64 {
    set.serialized_size() as u64 * 3 / 2
}

/// The members of `set` in `range`.
pub(crate) fn within(set: &RoaringTreemap, range: Range<u64>) -> impl Iterator<Item = u64> {
    let mut members = set.iter();
    members.advance_to(range.start);
    members.take_while(move |offset| *offset < range.end)
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) rules: Rules,
    pub(crate) live: RoaringTreemap,
    /// Leased, or waiting to be moved.
    pub(crate) held: RoaringTreemap,
    /// Leased at least once.
    pub(crate) delivered: RoaringTreemap,
    /// The messages of each priority above 0.
    pub(crate) priorities: BTreeMap<u8, RoaringTreemap>,
    pub(crate) delayed: Timers,
    /// The time of the last operation, if a jump was not trusted yet then. It is not stored.
    during_jump: Option<Now>,
    /// A run stays whole until its last message has left, so it also covers offsets that are not live.
    pub(crate) expiring: Timers,
    /// The first and last append time of the messages from an offset up to the next entry.
    pub(crate) ages: BTreeMap<u64, (i64, i64)>,
    /// Only of messages that were read while the queue had a limit in bytes.
    pub(crate) sizes: Sizes,
    /// Only in a FIFO queue.
    pub(crate) groups: Option<Groups>,
    /// Messages before this offset are not delivered for now. It is not stored.
    pub(crate) withheld_before: u64,
    /// Only in a FIFO queue: the heads that come back after a delivery. They wait behind the groups that were ready by then.
    pub(crate) retries: Retries,
    /// What else can be delivered, by priority. A FIFO queue lists only the heads of unlocked groups, so that no group hides
    /// another.
    ready: BTreeMap<u8, RoaringTreemap>,
}

impl Backlog {
    pub(crate) fn new(fifo: bool, rules: Rules) -> Self {
        Self { rules, groups: fifo.then(Groups::default), ..Self::default() }
    }

    pub(crate) fn add(&mut self, run: &Indexed, time_ms: i64) {
        let range = run.offset..run.offset.saturating_add(run.len);
        self.live.insert_range(range.clone());
        if run.priority > 0 {
            self.priorities.entry(run.priority).or_default().insert_range(range.clone());
        }
        match self.ages.last_entry().filter(|last| time_ms.saturating_sub(last.get().0) < AGE_STEP_MS) {
            Some(mut last) => last.get_mut().1 = time_ms.max(last.get().1),
            None => drop(self.ages.insert(run.offset, (time_ms, time_ms))),
        }
        if let Some(at_ms) = run.due_ms {
            self.delayed.set(range.clone(), at_ms);
        }
        if let Some(at_ms) = run.expires_ms {
            self.expiring.set(range.clone(), at_ms);
        }
        if let Some(groups) = &mut self.groups {
            let is_head = range.fold(false, |is_head, offset| groups.push(run.group, offset) | is_head);
            if is_head {
                self.refresh(run.offset);
            }
        } else if run.due_ms.is_none() {
            self.ready.entry(run.priority).or_default().insert_range(range);
        }
    }

    /// Updates whether a message can be delivered.
    fn refresh(&mut self, offset: u64) {
        let unlocked = |leases| leases == 0 || !self.rules.lock_groups;
        let ready = self.live.contains(offset)
            && !self.held.contains(offset)
            && !self.delayed.contains(offset)
            && self.groups.as_ref().is_none_or(|groups| groups.leases_of_head(offset).is_some_and(unlocked));
        let priority = self.priorities.iter().find(|(_, set)| set.contains(offset)).map_or(0, |(p, _)| *p);
        let set = self.ready.entry(priority).or_default();
        if !ready {
            set.remove(offset);
            self.retries.remove(offset);
        } else if self.retries.failed.contains(offset) {
            set.remove(offset);
            self.retries.push(offset, priority, set.max());
        } else {
            set.insert(offset);
        }
    }

    /// Notes that a message has had a delivery that counts.
    pub(crate) fn note_failure(&mut self, offset: u64) {
        if self.groups.is_some() {
            self.retries.failed.insert(offset);
        }
    }

    /// Rebuilds what can be delivered after a snapshot was read.
    pub(crate) fn refresh_all(&mut self) {
        self.sizes.recount(&self.held);
        self.ready.clear();
        if let Some(heads) = self.groups.as_ref().map(|groups| groups.heads_before(u64::MAX)) {
            let (failed, others): (Vec<u64>, Vec<u64>) =
                heads.into_iter().partition(|head| self.retries.failed.contains(*head));
            return others.into_iter().chain(failed).for_each(|head| self.refresh(head));
        }
        let mut rest = &self.live - &self.held;
        rest -= self.delayed.runs().flat_map(|(run, _)| run).collect::<RoaringTreemap>();
        for (priority, set) in &self.priorities {
            self.ready.insert(*priority, &rest & set);
            rest -= set;
        }
        self.ready.insert(0, rest);
    }

    /// Withholds a message from delivery.
    pub(crate) fn hold(&mut self, offset: u64) {
        if self.held.insert(offset) {
            self.sizes.hold(offset);
        }
        self.delayed.remove(offset..offset + 1);
        self.refresh(offset);
    }

    /// Withholds messages, which are all before `before` and not held.
    pub(crate) fn hold_all(&mut self, set: &RoaringTreemap, before: u64) {
        if !self.sizes.is_empty() {
            set.iter().for_each(|offset| self.sizes.hold(offset));
        }
        self.held |= set;
        self.cancel_delays(set, before);
        self.ready.values_mut().for_each(|ready| *ready -= set);
        self.retries.remove_all(set);
    }

    /// Makes a message deliverable again, now or at `due_ms`.
    pub(crate) fn unhold(&mut self, offset: u64, due_ms: Option<i64>) {
        if self.held.remove(offset) {
            self.sizes.unhold(offset);
        }
        if let Some(at_ms) = due_ms {
            self.delayed.set(offset..offset + 1, at_ms);
        }
        self.refresh(offset);
    }

    /// Counts a lease of a FIFO group that begins or ends.
    pub(crate) fn count_lease(&mut self, group: u64, begins: bool) {
        if let Some(head) = self.groups.as_mut().and_then(|groups| groups.count_lease(group, begins)) {
            self.refresh(head);
        }
    }

    /// Returns whether the message was there.
    pub(crate) fn remove(&mut self, offset: u64) -> bool {
        if !self.live.remove(offset) {
            return false;
        }
        let was_held = self.held.remove(offset);
        self.sizes.remove(offset, was_held);
        self.delivered.remove(offset);
        self.retries.remove(offset);
        self.retries.failed.remove(offset);
        self.delayed.remove(offset..offset + 1);
        if let Some(run) = self.expiring.run_of(offset) {
            self.prune_expiry(run);
        }
        for set in self.ready.values_mut().chain(self.priorities.values_mut()) {
            set.remove(offset);
        }
        self.promote(offset);
        self.prune_ages();
        true
    }

    /// Removes messages, which are all before `before`.
    pub(crate) fn remove_all(&mut self, set: &RoaringTreemap, before: u64) {
        if !self.sizes.is_empty() {
            set.iter().for_each(|offset| self.sizes.remove(offset, self.held.contains(offset)));
        }
        self.retries.remove_all(set);
        let sets =
            [&mut self.live, &mut self.held, &mut self.delivered, &mut self.retries.failed].into_iter();
        sets.chain(self.ready.values_mut()).chain(self.priorities.values_mut()).for_each(|s| *s -= set);
        self.cancel_delays(set, before);
        let mut next = before;
        while let Some((run, _)) = self.expiring.last_before(next) {
            next = run.start;
            self.prune_expiry(run);
        }
        let heads = self.groups.as_ref().map(|groups| groups.heads_before(before)).unwrap_or_default();
        heads.into_iter().filter(|head| set.contains(*head)).for_each(|head| self.promote(head));
        self.prune_ages();
    }

    /// Lets the next message of its group follow a head that was removed.
    fn promote(&mut self, removed: u64) {
        if let Some(head) = self.groups.as_mut().and_then(|groups| groups.removed(removed, &self.live)) {
            self.refresh(head);
        }
    }

    fn prune_ages(&mut self) {
        let Some(first) = self.live.min() else { return self.ages.clear() };
        while self.ages.keys().nth(1).is_some_and(|second| *second <= first) {
            self.ages.pop_first();
        }
        // Entries collect after a message that is stuck.
        if self.ages.len() > 64 && self.ages.len() as u64 > 2 * self.live.len() {
            let ends: Vec<u64> = self.ages.keys().skip(1).copied().collect();
            let mut ends = ends.into_iter();
            self.ages
                .retain(|from, _| self.live.range_cardinality(*from..ends.next().unwrap_or(u64::MAX)) > 0);
        }
    }

    /// The time by which the oldest message expires.
    pub(crate) fn wall_ms_for_oldest(&self, now: Now) -> i64 {
        self.oldest_ms().map_or(now.wall_ms, |oldest_ms| now.wall_ms_for(oldest_ms))
    }

    /// The due runs of `timers` that were set after a jump of the time, while older messages wait until the jump is trusted.
    fn due_after_jump<'a>(&self, timers: &'a Timers, now: Now) -> impl Iterator<Item = Range<u64>> + use<'a> {
        let earlier_ms = self.wall_ms_for_oldest(now);
        let jump = now.jump.filter(|_| earlier_ms < now.wall_ms);
        jump.into_iter()
            .flat_map(move |jump| timers.between(jump.boundary_ms.max(earlier_ms + 1), now.wall_ms))
    }

    fn is_after_jump(&self, offset: u64, now: Now) -> bool {
        now.jump.is_none_or(|jump| self.append_ms(offset) >= jump.boundary_ms)
    }

    /// Whether a delay that ends after a jump counts by the later candidate. After a jump back, that continues the time in which
    /// all of them began. The delay of a message that was delivered is a retry's, and is as recent as that.
    fn waits_by_later(&self, offset: u64, now: Now) -> bool {
        now.jump.is_some_and(|jump| jump.is_back)
            || self.is_after_jump(offset, now)
            || self.delivered.contains(offset)
    }

    /// The time goes back when a jump back is trusted, or a jump ahead is undone. The delays then go back with it, so that they
    /// keep their lengths. Call it before a delay is set or ended.
    pub(crate) fn follow_time(&mut self, now: Now) {
        if self.during_jump.is_some_and(|last| now.mono < last.mono) {
            return;
        }
        let last = std::mem::replace(&mut self.during_jump, now.jump.and(Some(now)));
        let Some((last, jump)) = last.and_then(|last| Some((last, last.jump?))) else { return };
        let passed_ms = i64::try_from(now.mono.saturating_sub(last.mono).as_millis()).unwrap_or(i64::MAX);
        let back_ms = last.wall_ms.saturating_add(passed_ms).saturating_sub(now.wall_ms);
        if back_ms < MIN_STEP_BACK_MS {
            return;
        }
        let moved = self.delayed.runs();
        let moved =
            moved.filter(|(run, at_ms)| *at_ms >= jump.boundary_ms && self.waits_by_later(run.start, last));
        for (run, at_ms) in moved.collect::<Vec<_>>() {
            self.delayed.set(run, at_ms.saturating_sub(back_ms));
        }
    }

    /// Ends the delays that are over.
    pub(crate) fn wake(&mut self, now: Now) {
        self.follow_time(now);
        let now_ms = self.wall_ms_for_oldest(now);
        while let Some(run) = self.delayed.pop_due(now_ms) {
            run.for_each(|offset| self.refresh(offset));
        }
        let recent =
            self.due_after_jump(&self.delayed, now).filter(|run| self.waits_by_later(run.start, now));
        for run in recent.collect::<Vec<_>>() {
            self.delayed.remove(run.clone());
            run.for_each(|offset| self.refresh(offset));
        }
    }

    /// Ends the delays of messages, which are all before `before`.
    fn cancel_delays(&mut self, set: &RoaringTreemap, mut before: u64) {
        while let Some((run, _)) = self.delayed.last_before(before) {
            before = run.start;
            if set.range_cardinality(run.clone()) == run.end - run.start {
                self.delayed.remove(run);
            } else {
                within(set, run).for_each(|offset| self.delayed.remove(offset..offset + 1));
            }
        }
    }

    fn prune_expiry(&mut self, run: Range<u64>) {
        if self.live.range_cardinality(run.clone()) == 0 {
            self.expiring.remove(run);
        }
    }

    /// Sets the expiry time of a message from a snapshot, which lists them in order and after all live ones.
    pub(crate) fn restore_expiry(&mut self, offset: u64, at_ms: i64) {
        // Covering the messages that have left lets the runs join as they did before.
        let previous_end = self.expiring.last_before(offset).map(|(run, _)| run.end);
        let start =
            previous_end.filter(|end| *end < offset && self.live.range_cardinality(*end..offset) == 0);
        self.expiring.set(start.unwrap_or(offset)..offset + 1, at_ms);
    }

    /// The messages that have outlived their own time to live and are not held, earliest first.
    pub(crate) fn expired(&self, now: Now) -> impl Iterator<Item = u64> {
        let recent =
            self.due_after_jump(&self.expiring, now).filter(move |run| self.is_after_jump(run.start, now));
        self.expiring
            .due(self.wall_ms_for_oldest(now))
            .chain(recent)
            .filter(|run| self.live.range_cardinality(run.clone()) > self.held.range_cardinality(run.clone()))
            .flat_map(|run| within(&self.live, run))
            .filter(|offset| !self.held.contains(*offset))
    }

    /// The approximate memory in bytes.
    pub(crate) fn memory(&self) -> u64 {
        let sets = [&self.live, &self.held, &self.delivered].into_iter();
        let bitmaps: u64 =
            sets.chain(self.ready.values()).chain(self.priorities.values()).map(bitmap_memory).sum();
        let timers = self.delayed.memory() + self.expiring.memory();
        let groups = self.groups.as_ref().map_or(0, Groups::memory) + self.retries.memory();
        bitmaps + timers + AGE_BYTES * self.ages.len() as u64 + groups + self.sizes.memory()
    }

    /// The part of [`Self::memory`] for messages that wait for a delay, or for an earlier one of their group.
    pub(crate) fn waiting_memory(&self) -> u64 {
        self.delayed.memory() + self.groups.as_ref().map_or(0, Groups::list_memory)
    }

    /// The messages before `before`.
    pub(crate) fn live_before(&self, before: u64) -> RoaringTreemap {
        let mut set = self.live.clone();
        set.remove_range(before..);
        set
    }

    /// The append time of the oldest message, which may be up to a second early.
    pub(crate) fn oldest_ms(&self) -> Option<i64> {
        self.ages.values().next().map(|(first_ms, _)| *first_ms)
    }

    /// The append time of a message, which may be up to a second early.
    pub(crate) fn append_ms(&self, offset: u64) -> i64 {
        self.ages.range(..=offset).next_back().map_or(i64::MIN, |(_, (first_ms, _))| *first_ms)
    }

    /// All messages before the returned offset were appended at or before `time_ms`.
    pub(crate) fn appended_by(&self, time_ms: i64) -> u64 {
        self.ages.iter().find(|(_, (_, last_ms))| *last_ms > time_ms).map_or(u64::MAX, |(offset, _)| *offset)
    }

    /// The highest priority that can be delivered. With `retries_only`, messages that were never leased do not count.
    pub(crate) fn top_priority(&self, retries_only: bool) -> Option<u8> {
        let has_next = |set: &RoaringTreemap| match (self.withheld_before, retries_only) {
            (0, false) => !set.is_empty(),
            (0, true) => !set.is_disjoint(&self.delivered),
            (first, false) => set.max() >= Some(first),
            (first, true) => (set & &self.delivered).max() >= Some(first),
        };
        let top = self.ready.iter().rev().find(|(_, set)| has_next(set)).map(|(priority, _)| *priority);
        top.max(self.retries.top_priority(self.withheld_before))
    }

    /// The next `max` messages of the top priority, each with its group. A group is taken up to its first message that
    /// cannot be delivered, and with `spread` only up to an equal share. At most `max_new` of them were never leased.
    pub(crate) fn next(&self, max: usize, max_new: usize, spread: bool) -> Vec<(u64, u64)> {
        let Some((priority, ready)) =
            self.top_priority(max_new == 0).and_then(|p| self.ready.get_key_value(&p))
        else {
            return Vec::new();
        };
        let retries = (max_new == 0).then(|| ready & &self.delivered);
        let ready = || within(retries.as_ref().unwrap_or(ready), self.withheld_before..u64::MAX);
        let mut new = 0;
        let fits = |(offset, _): &(u64, u64)| {
            new += usize::from(max_new < max && !self.delivered.contains(*offset));
            new <= max_new
        };
        let Some(groups) = &self.groups else {
            return ready().take(max).map(|o| (o, 0)).take_while(fits).collect();
        };
        let heads = || self.retries.merge(*priority, self.withheld_before, ready());
        let mut sharing = if spread { heads().take(max).count() } else { 0 };
        let mut next = Vec::new();
        for (id, offsets) in heads().filter_map(|head| groups.of_head(head)) {
            let share = (max - next.len()).div_ceil(sharing.max(1));
            let live = offsets.iter().filter(|offset| self.live.contains(*offset));
            let free = live.take_while(|o| !self.held.contains(*o) && !self.delayed.contains(*o));
            next.extend(free.take(share).map(|o| (o, id)));
            sharing = sharing.saturating_sub(1);
            if next.len() == max {
                break;
            }
        }
        next.into_iter().take_while(fits).collect()
    }
}
