//! The task of a consumer: finds owners, resolves starts, keeps one fetch per line on its way.

mod results;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use parking_lot::Mutex;
use tidemill_proto::v1;
use tidemill_types::{ErrorCode, user::Permission};
use tokio::{
    sync::Notify,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use super::{
    ConsumerConfig, Start, TopicPartition,
    budget::{Budget, Share},
    fetch::{self, Asked, Fetched},
    marks::HELD_INTERVAL,
    start,
    state::{Line, Part, State},
    tail::Tail,
};
use crate::{At, Client, ClientError, call::rpc, offsets::MAX_PER_CALL, topology::TopicFacts};

/// Partitions in one fetch, the protocol's ceiling.
const MAX_PARTITIONS: usize = 10_000;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) client: Client,
    pub(super) config: ConsumerConfig,
    /// The consumer group whose redriven records are fetched too. Empty without one.
    pub(super) group: String,
    pub(super) budget: Budget,
    pub(super) state: Mutex<State>,
    /// For the driver: something changed.
    pub(super) changed: Notify,
    /// For the poll: something came.
    pub(super) came: Notify,
    pub(super) stop: CancellationToken,
}

enum Done {
    Fetched(Line, u64, Vec<Asked>, Result<(Vec<Fetched>, Share, Tail), ClientError>),
    Started(Asked, Result<i64, ClientError>),
    StartedTogether(Vec<(Asked, Option<i64>)>),
    Topic(Arc<str>, Result<TopicFacts, ClientError>),
    Checked(Vec<(Arc<str>, TopicFacts)>),
    Marks(String, u64, Result<v1::CheckMarksResponse, ClientError>),
}

/// The work that one look at all partitions found.
#[derive(Default)]
struct Plan {
    /// Partitions to fetch, each with its turn.
    fetches: HashMap<Line, Vec<(u64, Asked)>>,
    /// Topics to describe again, each with the newest generation that proved wrong.
    stale: HashMap<Arc<str>, u64>,
    /// Starts that can share a request, by owner.
    starts: BTreeMap<Arc<str>, Vec<(Asked, At)>>,
    /// Partitions whose topic was re-created.
    recreated: Vec<TopicPartition>,
    /// When the first waiting partition can continue.
    wake: Option<Instant>,
}

impl Plan {
    fn wake_by(&mut self, at: Instant) {
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }
}

pub(super) struct Driver {
    shared: Arc<Shared>,
    tasks: JoinSet<Done>,
    /// The fetch of each line, with its number and the partitions in it.
    fetching: HashMap<Line, (u64, AbortHandle, Vec<Asked>)>,
    fetches: u64,
    /// Of the lines that have no fetch on its way.
    tails: HashMap<Line, Tail>,
    refreshing: HashSet<Arc<str>>,
    /// When the topics were last checked for changes; `None` while a check runs.
    checked_at: Option<Instant>,
}

impl Driver {
    pub(super) fn start(shared: Arc<Shared>) {
        let driver = Self {
            shared,
            tasks: JoinSet::new(),
            fetching: HashMap::new(),
            fetches: 0,
            tails: HashMap::new(),
            refreshing: HashSet::new(),
            checked_at: Some(Instant::now()),
        };
        tokio::spawn(driver.run());
    }

    async fn run(mut self) {
        let shared = self.shared.clone();
        loop {
            let wake = self.plan();
            tokio::select! {
                () = shared.stop.cancelled() => return,
                () = shared.changed.notified() => self.drop_outdated(),
                Some(done) = self.tasks.join_next() => {
                    // All that have ended: a plan looks at every partition, and each partition may have a task.
                    let more: Vec<_> = std::iter::from_fn(|| self.tasks.try_join_next()).collect();
                    for done in [done].into_iter().chain(more).flatten() {
                        self.done(done);
                    }
                }
                () = sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {}
            }
        }
    }

    /// Fetches whose partitions were all moved or paused are of no use; one that waits long would also hold up a
    /// partition that was added or sought.
    fn drop_outdated(&mut self) {
        let now = Instant::now();
        let mut state = self.shared.state.lock();
        let mut waiting: HashSet<Line> = HashSet::new();
        let topology = &self.shared.client.inner.topology;
        for (source, _) in state.partitions.iter().filter(|(source, p)| {
            p.wants(now) && p.start.is_none() && p.stale.is_none() && !state.marks.holds(source, p)
        }) {
            if let Some(owner) = topology.route(&source.topic, source.partition).and_then(|(r, _)| r.owner) {
                waiting.insert(Line::of(owner, source));
            }
        }
        self.fetching.retain(|line, (_, task, asked)| {
            if !waiting.contains(line) {
                return true;
            }
            task.abort();
            for a in asked.iter() {
                if let Some(part) = state.current(&a.source, a.generation) {
                    part.busy = false;
                }
            }
            false
        });
    }

    /// Starts what can be started; says when to look again.
    fn plan(&mut self) -> Option<Instant> {
        let now = Instant::now();
        let shared = self.shared.clone();
        let mut state = shared.state.lock();
        let mut plan = Plan::default();
        let State { partitions, marks, .. } = &mut *state;
        for (source, part) in partitions {
            if !marks.holds(source, part) {
                self.plan_partition(&mut plan, source, part, now);
            }
        }
        for source in std::mem::take(&mut plan.recreated) {
            self.restart(&mut state, source);
            plan.wake_by(now);
        }
        self.resolve_starts(plan.starts);
        self.refresh_topics(plan.stale);
        for (line, wanted) in plan.fetches {
            self.start_fetch(&mut state, line, wanted);
        }
        // A stream that nobody reads would fill the window of the connection, which others share.
        self.tails.values_mut().for_each(Tail::close);
        let next_check = self.check_topics(&mut state, now);
        let next_report = self.check_marks(&mut state, now);
        plan.wake.into_iter().chain(next_check).chain(next_report).min()
    }

    /// Decides what a partition needs next: to wait, its start offset, or records.
    fn plan_partition(&mut self, plan: &mut Plan, source: &TopicPartition, part: &mut Part, now: Instant) {
        if !part.wants(now) {
            if let Some(t) = part.not_before.filter(|_| !part.busy && !part.paused && !part.stopped) {
                plan.wake_by(t);
            }
            return;
        }
        part.not_before = None;
        match part.start {
            Some(from) => self.plan_start(plan, source, part, from),
            None => self.plan_fetch(plan, source, part, now),
        }
    }

    /// Adds a start to its owner's shared request if possible, and otherwise resolves it in a task of its own.
    fn plan_start(&mut self, plan: &mut Plan, source: &TopicPartition, part: &mut Part, from: Start) {
        let known = self.shared.client.inner.topology.route(&source.topic, source.partition);
        part.busy = true;
        let asked = Asked::new(source, part, 0, 0);
        let owner = known.and_then(|(route, _)| route.owner).filter(|_| part.attempt == 0);
        if let Some((owner, at)) = owner.zip(start::at_hand(from)) {
            plan.starts.entry(owner).or_default().push((asked, at));
        } else {
            let client = self.shared.client.clone();
            self.tasks.spawn(async move {
                let found = start::resolve(&client, &asked.source, from).await;
                Done::Started(asked, found)
            });
        }
    }

    /// Adds a partition to its owner's fetch, unless its route is outdated, has no owner or leads to a re-created topic.
    fn plan_fetch(&self, plan: &mut Plan, source: &TopicPartition, part: &mut Part, now: Instant) {
        let known = self.shared.client.inner.topology.route(&source.topic, source.partition);
        let Some((route, generation)) = known.filter(|(_, g)| part.stale.is_none_or(|s| *g > s)) else {
            let seen = plan.stale.entry(source.topic.clone()).or_default();
            *seen = (*seen).max(part.stale.unwrap_or(0));
            return;
        };
        if !part.in_group && (1..route.topic_id).contains(&part.topic_id) {
            plan.recreated.push(source.clone());
            return;
        }
        // The owner of another topic of this name is no owner: either the cache or the group's assignment is behind.
        let Some(owner) = route.owner.filter(|_| same_topic(part.topic_id, route.topic_id)) else {
            part.stale = Some(generation);
            let pause = self.shared.client.backoff().delay(part.attempt);
            part.attempt += 1;
            part.not_before = Some(now + pause);
            part.failing_since.get_or_insert(now);
            if same_topic(part.topic_id, route.topic_id) {
                let why = format!("fetch {source}: the partition has no owner");
                part.last_error = Some(Box::new(ClientError::new(ErrorCode::NoOwner, why)));
            }
            plan.wake_by(now + pause);
            return;
        };
        part.topic_id = part.topic_id.max(route.topic_id);
        part.stale = None;
        let asked = Asked::new(source, part, part.fetch_at, route.epoch);
        plan.fetches.entry(Line::of(owner, source)).or_default().push((part.turn, asked));
    }

    fn resolve_starts(&mut self, starts: BTreeMap<Arc<str>, Vec<(Asked, At)>>) {
        for (owner, all) in starts {
            for some in all.chunks(MAX_PER_CALL) {
                let (client, owner, some) = (self.shared.client.clone(), owner.clone(), some.to_vec());
                self.tasks
                    .spawn(async move { Done::StartedTogether(start::together(&client, owner, some).await) });
            }
        }
    }

    fn refresh_topics(&mut self, stale: HashMap<Arc<str>, u64>) {
        for (topic, seen) in stale {
            if self.refreshing.insert(topic.clone()) {
                let client = self.shared.client.clone();
                self.tasks.spawn(async move {
                    let answer = client.inner.topology.refresh(&client, &topic, seen).await;
                    Done::Topic(topic, answer)
                });
            }
        }
    }

    /// Starts a line's next fetch, unless one is running or the line's buffer is full.
    fn start_fetch(&mut self, state: &mut State, line: Line, mut wanted: Vec<(u64, Asked)>) {
        if self.fetching.contains_key(&line) || !state.has_room(&line) {
            return;
        }
        // Those that were served longest ago come first.
        wanted.sort_by_key(|(turn, _)| *turn);
        wanted.truncate(MAX_PARTITIONS);
        let asked: Vec<Asked> = wanted.into_iter().map(|(_, a)| a).collect();
        for a in &asked {
            if let Some(part) = state.current(&a.source, a.generation) {
                part.busy = true;
            }
        }
        let (task, list) = (self.shared.clone(), asked.clone());
        let to = line.clone();
        self.fetches += 1;
        let number = self.fetches;
        let mut tail = self.tails.remove(&line).unwrap_or_default();
        let handle = self.tasks.spawn(async move {
            let answer = fetch::fetch(&task, &to.broker, &list, &mut tail).await;
            Done::Fetched(to, number, list, answer.map(|(fetched, share)| (fetched, share, tail)))
        });
        self.fetching.insert(line, (number, handle, asked));
    }

    /// Checks the assigned topics for changes if that is due. Otherwise returns when it will be.
    fn check_topics(&mut self, state: &mut State, now: Instant) -> Option<Instant> {
        let every = self.shared.config.follow_every;
        let max_age = if state.marks.is_pending() { every.min(HELD_INTERVAL) } else { every };
        let at = self.checked_at.filter(|_| !state.partitions.is_empty())? + max_age;
        if at > now {
            return Some(at);
        }
        self.checked_at = None;
        let topics: BTreeSet<_> = state.partitions.keys().map(|p| p.topic.clone()).collect();
        state.marks.retain(&topics);
        let client = self.shared.client.clone();
        self.tasks.spawn(async move {
            Done::Checked(client.inner.topology.check(&client, Vec::from_iter(topics), max_age).await)
        });
        None
    }

    /// Tells the group's coordinator how far this member has come, if that is due. Returns when it is next.
    fn check_marks(&mut self, state: &mut State, now: Instant) -> Option<Instant> {
        let (due, next) = state.marks.due_checks(&state.partitions, now);
        for (restart, request) in due {
            let client = self.shared.client.clone();
            self.tasks.spawn(async move {
                let (group, topic) = (request.group.clone(), request.topic.clone());
                let what = format!("check the marks of topic {topic} for group {group}");
                let check = rpc!(groups.check_marks(request));
                let response = client.call_coordinator(&group, Permission::Read, &what, check).await;
                Done::Marks(topic, restart, response)
            });
        }
        next
    }

    /// The partition's topic was re-created, so its offsets mean nothing any more: reads the new one from the start.
    fn restart(&self, state: &mut State, source: TopicPartition) {
        let generation = state.generation();
        let message = format!("topic {} was deleted and re-created; reading it from the start", source.topic);
        let error = ClientError { retryable: true, ..ClientError::new(ErrorCode::UnknownTopic, message) };
        state.report(&source, generation, error);
        state.marks.restart(&source.topic);
        state.partitions.insert(source, Part::new(generation, Start::Earliest));
        self.shared.came.notify_one();
    }
}

/// Whether two topic ids can be the same topic; 0 is unknown.
fn same_topic(a: u64, b: u64) -> bool {
    a == b || a == 0 || b == 0
}
