//! The loop that follows the view of the quorum and makes this process hold what is assigned to it.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt;
use tidemill_meta_client::{MetaError, Session, ViewEvent};
use tidemill_runtime::defaults::SESSION_TTL;
use tidemill_types::{
    Epoch, MemberRole, PartitionId, PartitionRecord,
    meta::{AcquireItem, Change, MAX_BATCH, Rejection, Release},
};
use tokio::{
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{
    Ownership, open,
    plan::{Holding, Step, may_open, step},
    release,
    table::Held,
    upkeep::{self, LogConfigs},
};
use crate::metadata::live_owner;

/// How often the logs that are due get their maintenance, and failed steps are retried.
const TICK: Duration = Duration::from_secs(1);

/// All partitions are evaluated every so many ticks, in case an event was missed.
const FULL_SCAN_TICKS: u64 = 60;

/// Why [`run`] came back. Nothing is held any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The session is gone.
    SessionLost,
    /// Everything was handed over, or the deadline passed.
    Drained,
}

/// What a task of the manager brings back.
enum Done {
    Acquired(Vec<AcquireItem>, Result<Vec<Result<PartitionRecord, Rejection>>, MetaError>),
    Opened(PartitionId),
    Ended(PartitionId, Epoch),
    Released(Vec<Release>, Result<(), MetaError>),
}

struct Manager<'a> {
    ownership: &'a Arc<Ownership>,
    session: &'a Session,
    tasks: JoinSet<Done>,
    /// Partitions to be looked at.
    dirty: HashSet<PartitionId>,
    /// Partitions whose last try failed: looked at again with the next tick.
    later: HashSet<PartitionId>,
    /// Partitions that are assigned to this broker and still have another owner, whose session may end.
    blocked: HashSet<PartitionId>,
    to_acquire: HashMap<PartitionId, Epoch>,
    acquiring: HashSet<PartitionId>,
    wanted: HashSet<PartitionId>,
    to_open: VecDeque<(PartitionId, Epoch, Instant)>,
    opening: usize,
    ending: HashSet<PartitionId>,
    to_release: Vec<Release>,
    release_in_flight: bool,
    configs: LogConfigs,
    draining: bool,
    ticks: u64,
}

/// Owns partitions under `session` until it is lost or `drain` is cancelled. Before it returns every partition of the
/// session is dropped or handed over (metadata, Sessions).
pub async fn run(ownership: &Arc<Ownership>, session: &Session, drain: &CancellationToken) -> Ended {
    let mut events = ownership.metadata.mirror().events();
    let mut m = Manager::new(ownership, session);
    m.mark_all_dirty();
    let mut tick = interval(TICK);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut deadline: Option<Instant> = None;
    let mut last_valid = Instant::now();
    let ended = loop {
        m.work();
        if session.is_valid_now() {
            last_valid = Instant::now();
        }
        // A quorum that is silent for so long hears of no release; once it is back, the session ends by itself.
        if deadline.is_some() && (m.ownership.owned.len() == 0 || last_valid.elapsed() > SESSION_TTL) {
            break Ended::Drained;
        }
        tokio::select! {
            biased;
            _ = session.lost() => break Ended::SessionLost,
            () = drain.cancelled(), if deadline.is_none() => {
                // What is in flight has its time, also when the quorum was gone before.
                last_valid = Instant::now();
                deadline = Some(last_valid + ownership.node.config().drain_deadline());
                m.draining = true;
                session.leave();
                m.mark_all_dirty();
            }
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => break Ended::Drained,
            Some(done) = m.tasks.join_next(), if !m.tasks.is_empty() => match done {
                Ok(done) => m.finished(done),
                Err(e) => tracing::error!(error = %e, "a task of the ownership manager failed"),
            },
            event = events.next() => match event {
                Some(event) => m.event(&event),
                None => break Ended::Drained,
            },
            _ = tick.tick() => m.tick(),
        }
    };
    // Tasks first: none may put a partition back.
    m.tasks.shutdown().await;
    let left = ownership.owned.abandon_all();
    ownership.node.metrics().partitions_dropped.inc_by(left as u64);
    ownership.node.metrics().partitions_owned.set(0);
    ownership.node.metrics().partitions_opening.set(0);
    if left > 0 {
        tracing::warn!(partitions = left, ?ended, "partitions were dropped without a handover");
    }
    ended
}

impl<'a> Manager<'a> {
    fn new(ownership: &'a Arc<Ownership>, session: &'a Session) -> Self {
        Self {
            ownership,
            session,
            tasks: JoinSet::new(),
            dirty: HashSet::new(),
            later: HashSet::new(),
            blocked: HashSet::new(),
            to_acquire: HashMap::new(),
            acquiring: HashSet::new(),
            wanted: HashSet::new(),
            to_open: VecDeque::new(),
            opening: 0,
            ending: HashSet::new(),
            to_release: Vec::new(),
            release_in_flight: false,
            configs: LogConfigs::default(),
            draining: false,
            ticks: 0,
        }
    }

    /// Marks every partition that can concern this broker.
    fn mark_all_dirty(&mut self) {
        let me = self.ownership.node.member();
        let table = self.ownership.metadata.mirror().table();
        let mine = |p: &PartitionRecord| p.assigned == Some(me) || p.owner.is_some_and(|o| o.broker == me);
        self.dirty.extend(table.partitions().filter(|p| mine(p)).map(|p| p.id));
        drop(table);
        self.dirty.extend(self.ownership.owned.ids());
    }

    fn tick(&mut self) {
        self.ticks += 1;
        self.dirty.extend(self.later.drain());
        if self.ticks.is_multiple_of(FULL_SCAN_TICKS) {
            self.mark_all_dirty();
        }
        if !self.wanted.is_empty() {
            // A deleted partition is never opened, which is what removes the others.
            let table = self.ownership.metadata.mirror().table();
            self.wanted.retain(|id| table.partition(*id).is_some());
        }
        // A log that lost its epoch or failed is released, so that it can be acquired again.
        for id in upkeep::maintain_logs(self.ownership) {
            self.end(id);
        }
    }

    fn event(&mut self, event: &ViewEvent) {
        let ViewEvent::Changes(w) = event else {
            self.configs.forget_deleted(self.ownership);
            self.configs.refresh_logs(self.ownership, &self.ownership.owned.ids());
            return self.mark_all_dirty();
        };
        for change in &w.changes {
            match change {
                Change::Partition(p) => {
                    self.dirty.insert(p.id);
                }
                Change::PartitionRemoved(id) => {
                    self.dirty.insert(*id);
                }
                // A broker's session began or ended: what it held may be free.
                Change::Member(m) if m.role == MemberRole::Broker => self.dirty.extend(self.blocked.drain()),
                Change::MemberRemoved(_) => self.dirty.extend(self.blocked.drain()),
                Change::Topic(t) => self.configs.refresh(self.ownership, t.id),
                Change::TopicRemoved(id) => self.configs.refresh(self.ownership, *id),
                Change::TopicControl(c) => self.configs.refresh(self.ownership, c.topic),
                _ => {}
            }
        }
    }

    /// Does all that can be done without waiting.
    fn work(&mut self) {
        let wanted = self.ownership.owned.take_wanted();
        let reprioritize = wanted.iter().any(|id| !self.wanted.contains(id));
        self.wanted.extend(wanted);
        let steps: Vec<(PartitionId, Step)> = {
            let table = self.ownership.metadata.mirror().table();
            let me = (self.ownership.node.member(), self.session.id());
            let evaluate = |id: PartitionId| {
                let record = table.partition(id);
                let live = record.is_some_and(|r| live_owner(r, &table).is_some());
                let holding = self.ownership.owned.holding(id);
                if live && holding == Holding::Nothing && record.is_some_and(|r| r.assigned == Some(me.0)) {
                    self.blocked.insert(id);
                } else {
                    self.blocked.remove(&id);
                }
                match step(record.map(AsRef::as_ref), live, me, holding) {
                    Step::Stay if self.draining && matches!(holding, Holding::Serving(_)) => {
                        (id, Step::Release)
                    }
                    step => (id, step),
                }
            };
            // Draining would keep the capacity of a full scan, and clear all of it for each change.
            std::mem::take(&mut self.dirty).into_iter().map(evaluate).collect()
        };
        for (id, step) in steps {
            self.apply(id, step);
        }
        if self.draining {
            self.to_acquire.clear();
            self.forget_unopened();
        } else {
            self.send_acquire();
        }
        if reprioritize {
            let (first, rest): (VecDeque<_>, VecDeque<_>) =
                self.to_open.drain(..).partition(|(id, ..)| self.wanted.contains(id));
            self.to_open = first;
            self.to_open.extend(rest);
        }
        self.start_opening();
        self.send_release();
        self.ownership
            .node
            .metrics()
            .partitions_owned
            .set(i64::try_from(self.ownership.owned.len()).unwrap_or(i64::MAX));
        let waiting = self.opening + self.to_open.len();
        self.ownership.node.metrics().partitions_opening.set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }

    fn apply(&mut self, id: PartitionId, step: Step) {
        match step {
            Step::Stay => {}
            // The answer to a command under way decides.
            Step::Acquire(_) | Step::Adopt(_) if self.acquiring.contains(&id) => {}
            Step::Acquire(seen) => {
                self.to_acquire.insert(id, seen);
            }
            Step::Adopt(epoch) => self.acquired(id, epoch),
            Step::Release => self.end(id),
            Step::Drop => {
                if let Some(held) = self.ownership.owned.remove(id) {
                    if let Held::Log(log) = held {
                        log.abandon();
                    }
                    self.ownership.node.metrics().partitions_dropped.inc();
                }
                // It may be free for this broker again.
                self.later.insert(id);
            }
        }
    }

    fn send_acquire(&mut self) {
        if !self.acquiring.is_empty() || self.to_acquire.is_empty() {
            return;
        }
        let mut ids: Vec<PartitionId> = self.to_acquire.keys().copied().collect();
        // Partitions with waiting clients first, then in order, so that all brokers' logs read alike.
        ids.sort_unstable_by_key(|id| (!self.wanted.contains(id), *id));
        ids.truncate(MAX_BATCH);
        let items: Vec<AcquireItem> = ids
            .into_iter()
            .filter_map(|partition| {
                self.to_acquire.remove(&partition).map(|seen| AcquireItem { partition, seen })
            })
            .collect();
        self.acquiring.extend(items.iter().map(|i| i.partition));
        let session = self.session.clone();
        self.tasks.spawn(async move {
            let outcome = match session.acquire(items.clone()).await {
                Ok(Ok(each)) => Ok(each),
                Ok(Err(r)) => Err(MetaError::Unavailable { why: r.to_string() }),
                Err(e) => Err(e),
            };
            Done::Acquired(items, outcome)
        });
    }

    fn acquired(&mut self, id: PartitionId, epoch: Epoch) {
        self.ownership.owned.put(id, Held::Opening(epoch));
        let job = (id, epoch, Instant::now());
        if self.wanted.contains(&id) { self.to_open.push_front(job) } else { self.to_open.push_back(job) }
    }

    fn start_opening(&mut self) {
        while self.opening < self.ownership.node.config().takeover_concurrency {
            let Some(&(id, epoch, since)) = self.to_open.front() else { return };
            // The change of the partition wakes this loop.
            let seen = self.ownership.metadata.mirror().table().partition(id).map(|p| p.epoch);
            if !may_open(seen, epoch) {
                return;
            }
            self.to_open.pop_front();
            self.wanted.remove(&id);
            if self.ownership.owned.holding(id) != Holding::Serving(epoch) {
                continue;
            }
            let config = self.configs.get(self.ownership, id.topic);
            self.opening += 1;
            let opened = open::open(self.ownership.clone(), self.session.clone(), (id, epoch), since, config);
            self.tasks.spawn(opened.map(move |()| Done::Opened(id)));
        }
    }

    /// Ends a partition in order; the `Release` follows when its log has ended.
    fn end(&mut self, id: PartitionId) {
        let Some(log) = self.ownership.owned.log(id) else {
            // It is ended once it has a log. No event reports that, and a takeover without bookies never ends.
            self.later.insert(id);
            return;
        };
        if self.ending.insert(id) {
            let can_write = self.ownership.can_write();
            self.tasks.spawn(async move {
                release::end(&log, can_write).await;
                Done::Ended(id, log.epoch())
            });
        }
    }

    /// Nothing was opened yet: nothing has to be finished.
    fn forget_unopened(&mut self) {
        for (id, epoch, _) in self.to_open.drain(..) {
            self.ownership.owned.put(id, Held::Released(epoch));
            self.to_release.push(Release { partition: id, epoch });
        }
    }

    fn send_release(&mut self) {
        if self.release_in_flight || self.to_release.is_empty() {
            return;
        }
        let rest = self.to_release.split_off(self.to_release.len().min(MAX_BATCH));
        let items = std::mem::replace(&mut self.to_release, rest);
        self.release_in_flight = true;
        let session = self.session.clone();
        self.tasks.spawn(async move {
            let outcome = release::send(&session, &items).await;
            Done::Released(items, outcome)
        });
    }

    fn finished(&mut self, done: Done) {
        match done {
            Done::Acquired(items, Ok(each)) => {
                self.acquiring.clear();
                for (item, result) in items.iter().zip(each) {
                    match result {
                        Ok(record) => self.acquired(item.partition, record.epoch),
                        Err(why) => {
                            tracing::debug!(partition = %item.partition, %why, "not acquired");
                            self.later.insert(item.partition);
                        }
                    }
                    // The assignment may have moved on meanwhile.
                    self.dirty.insert(item.partition);
                }
            }
            Done::Acquired(items, Err(error)) => {
                tracing::warn!(%error, partitions = items.len(), "cannot acquire partitions; retrying");
                self.acquiring.clear();
                self.later.extend(items.iter().map(|i| i.partition));
            }
            Done::Opened(id) => {
                self.opening -= 1;
                self.configs.refresh_logs(self.ownership, &[id]);
                self.dirty.insert(id);
            }
            Done::Ended(id, epoch) => {
                self.ending.remove(&id);
                self.dirty.insert(id);
                // From here on the log is out of reach, then the `Release` is sent (M27).
                if self.ownership.owned.holding(id) == Holding::Releasing(epoch) {
                    self.ownership.owned.put(id, Held::Released(epoch));
                    self.to_release.push(Release { partition: id, epoch });
                }
            }
            Done::Released(items, Ok(())) => {
                self.release_in_flight = false;
                for r in items {
                    self.ownership.owned.remove_epoch(r.partition, r.epoch);
                    self.ownership.node.metrics().releases.inc();
                    self.later.insert(r.partition);
                }
            }
            // Sent again, the very same: it changes nothing when the first one was applied.
            Done::Released(items, Err(error)) => {
                tracing::warn!(%error, partitions = items.len(), "cannot release partitions; retrying");
                self.release_in_flight = false;
                self.to_release.extend(items);
            }
        }
    }
}
