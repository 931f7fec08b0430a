//! The loop that keeps a request in flight for each lane of one mirror.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemill_broker_core::api::MirrorWork;
use tidemill_types::PartitionId;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    Context,
    lanes::{self, Candidate, IDLE_AFTER, Lane},
    partition::{Partition, store_starts},
    round::{self, Finished},
    routes,
};

/// How often the lag of partitions without a response is reported, and their chores are looked for.
const TICK: Duration = Duration::from_secs(1);
/// The end of a round does both for its partitions, so a tick visits them only if it takes longer than an idle long poll.
const LATE_ROUND: Duration = Duration::from_millis(1_500);
/// The minimum time between two requests for metadata.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_millis(100);
/// The minimum time between two commands that store the starts of empty partitions, so that each covers many.
const MIN_STARTS_INTERVAL: Duration = Duration::from_millis(200);
/// Requests to the quorum that run together.
const MAX_CHORES: usize = 64;

/// What has finished in the background.
enum Event {
    Refreshed,
    /// Whether its partition was waiting for that.
    Durable(bool),
    Chore,
    /// Whether all the starts were stored.
    Starts(bool),
}

struct Copier {
    context: Arc<Context>,
    partitions: BTreeMap<PartitionId, Arc<Partition>>,
    /// The partitions that are in no round, in the order of their next turn.
    free: Vec<Arc<Partition>>,
    /// The lanes that have a round, and when it began.
    lanes: BTreeMap<Lane, Instant>,
    /// They are tasks, so that the checksums of different lanes use different cores.
    rounds: JoinSet<Finished>,
    background: FuturesUnordered<BoxFuture<'static, Event>>,
    chores: usize,
    /// Whether a partition may have a chore that had to wait for others.
    has_waiting_chores: bool,
    /// When metadata may next be requested. `None` while it is.
    next_refresh: Option<Instant>,
    next_periodic_refresh: Instant,
    next_tick: Instant,
    /// Whether a round has left an empty partition whose start is not stored.
    has_new_starts: bool,
    /// When starts may next be stored. `None` while they are.
    next_starts: Option<Instant>,
}

/// Copies the partitions in `work` until it is dropped.
pub(super) async fn run(context: Arc<Context>, mut work: watch::Receiver<MirrorWork>) {
    let now = Instant::now();
    let mut copier = Copier {
        next_periodic_refresh: now + context.timing.topics,
        context,
        partitions: BTreeMap::new(),
        free: Vec::new(),
        lanes: BTreeMap::new(),
        rounds: JoinSet::new(),
        background: FuturesUnordered::new(),
        chores: 0,
        has_waiting_chores: false,
        next_refresh: Some(now),
        next_tick: now,
        has_new_starts: false,
        next_starts: Some(now),
    };
    work.mark_changed();
    let mut wake = now;
    loop {
        let has_changed = tokio::select! {
            biased;
            changed = work.changed() => {
                if changed.is_err() {
                    return;
                }
                let latest = work.borrow_and_update().clone();
                copier.update(latest);
                true
            }
            () = sleep_until(wake) => true,
            Some(event) = copier.background.next() => copier.on_event(&event),
            Some(joined) = copier.rounds.join_next() => {
                // A round fails only when the runtime ends, because a panic ends the process.
                let Ok(finished) = joined else { return };
                copier.on_round(finished);
                true
            }
        };
        if has_changed {
            wake = copier.schedule(Instant::now());
        }
    }
}

impl Copier {
    fn update(&mut self, work: MirrorWork) {
        let now = Instant::now();
        self.context.rate.lock().set(work.record.spec.bytes_per_second, now);
        let mut before = std::mem::take(&mut self.partitions);
        let mut added = Vec::new();
        for local in work.partitions {
            let id = local.log.id();
            let is_same = before.get(&id).is_some_and(|known| {
                Arc::ptr_eq(&known.log, &local.log) && known.source_id == local.copy.source_topic
            });
            let partition = match is_same.then(|| before.remove(&id)).flatten() {
                Some(known) => {
                    known.state().set_local(local);
                    known
                }
                None => {
                    let new = Arc::new(Partition::new(local, now));
                    added.push(new.clone());
                    new
                }
            };
            self.partitions.insert(id, partition);
        }
        for removed in before.values() {
            removed.state().is_removed = true;
        }
        for partition in &added {
            partition.report(&self.context, now);
        }
        self.free.extend(added);
    }

    /// Returns whether a round may have become possible.
    fn on_event(&mut self, event: &Event) -> bool {
        match event {
            Event::Refreshed => self.next_refresh = Some(Instant::now() + MIN_REFRESH_INTERVAL),
            Event::Durable(was_waiting) => return *was_waiting,
            Event::Chore => self.chores -= 1,
            Event::Starts(is_done) => {
                self.has_new_starts |= !is_done;
                self.next_starts = Some(Instant::now() + if *is_done { MIN_STARTS_INTERVAL } else { TICK });
            }
        }
        true
    }

    fn on_round(&mut self, Finished { lane, partitions, submitted }: Finished) {
        self.lanes.remove(&lane);
        for write in submitted {
            let finished = write.finish(self.context.clone());
            self.background.push(Box::pin(async move { Event::Durable(finished.await) }));
        }
        let now = Instant::now();
        for partition in &partitions {
            self.has_new_starts |= partition.must_store_start();
            self.start_chore(partition, now);
        }
        self.free.extend(partitions);
    }

    fn start_chore(&mut self, partition: &Arc<Partition>, now: Instant) {
        let on_broker = u32::try_from(self.partitions.len()).unwrap_or(u32::MAX);
        self.has_waiting_chores |= self.chores >= MAX_CHORES;
        if self.chores < MAX_CHORES
            && let Some(chore) = partition.chore(&self.context, on_broker, now)
        {
            self.chores += 1;
            self.background.push(Box::pin(async move {
                chore.await;
                Event::Chore
            }));
        }
    }

    /// Starts what is due, and returns when to look again.
    fn schedule(&mut self, now: Instant) -> Instant {
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            let is_late = self.lanes.values().any(|began| now - *began >= LATE_ROUND);
            let visits_all = std::mem::take(&mut self.has_waiting_chores) || is_late;
            let due = if visits_all { self.all() } else { self.free.clone() };
            for partition in &due {
                partition.report(&self.context, now);
                self.start_chore(partition, now);
            }
        }
        self.free.retain(|partition| !partition.state().is_removed);
        let (mut wake, mut candidates, mut unrouted) = (self.next_tick, Vec::new(), Vec::new());
        for (place, partition) in self.free.iter().enumerate() {
            let state = partition.state();
            match state.follower.route() {
                _ if state.follower.verdict().is_some() => {}
                _ if state.follower.retry_at() > now => wake = wake.min(state.follower.retry_at()),
                None => unrouted.push(partition.clone()),
                Some(route) => {
                    let lane = Lane { leader: route.leader, is_idle: now - state.last_data >= IDLE_AFTER };
                    if !self.lanes.contains_key(&lane) {
                        let (limit, is_backlogged) = (state.fetch_limit, state.is_backlogged());
                        candidates.push(Candidate { place, lane, limit, is_backlogged });
                    }
                }
            }
        }
        self.start_rounds(&candidates);
        wake = self.note_starts(now).map_or(wake, |at| wake.min(at));
        self.start_refresh(unrouted, now).map_or(wake, |at| wake.min(at))
    }

    /// Returns when to try again, if it is too early.
    fn note_starts(&mut self, now: Instant) -> Option<Instant> {
        let earliest = self.next_starts.filter(|_| self.has_new_starts)?;
        if now < earliest {
            return Some(earliest);
        }
        self.has_new_starts = false;
        let due: Vec<Arc<Partition>> =
            self.partitions.values().filter(|partition| partition.must_store_start()).cloned().collect();
        if !due.is_empty() {
            self.next_starts = None;
            let context = self.context.clone();
            self.background.push(Box::pin(async move { Event::Starts(store_starts(&context, &due).await) }));
        }
        None
    }

    fn all(&self) -> Vec<Arc<Partition>> {
        self.partitions.values().cloned().collect()
    }

    fn start_rounds(&mut self, candidates: &[Candidate]) {
        let mut slots: Vec<_> = self.free.drain(..).map(Some).collect();
        for plan in lanes::plan(candidates) {
            let partitions = plan.places.iter().filter_map(|place| slots.get_mut(*place)?.take()).collect();
            self.lanes.insert(plan.lane, Instant::now());
            self.rounds.spawn(round::run(self.context.clone(), plan.lane, partitions, plan.max_wait));
        }
        self.free.extend(slots.into_iter().flatten());
    }

    /// Returns when to try again, if it is too early.
    fn start_refresh(&mut self, unrouted: Vec<Arc<Partition>>, now: Instant) -> Option<Instant> {
        let is_periodic = now >= self.next_periodic_refresh;
        let earliest = self.next_refresh.filter(|_| is_periodic || !unrouted.is_empty())?;
        if now < earliest {
            return Some(earliest);
        }
        self.next_refresh = None;
        let partitions = if is_periodic { self.all() } else { unrouted };
        if is_periodic {
            self.next_periodic_refresh = now + self.context.timing.topics;
        }
        let context = self.context.clone();
        self.background.push(Box::pin(async move {
            routes::refresh(&context, &partitions, is_periodic).await;
            Event::Refreshed
        }));
        None
    }
}
