//! Runs one case: it uses the queue while faults occur, reaches its limit, gets a dead letter stuck, and applies the remedy.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use rand::{RngExt, rngs::StdRng};
use tidemill_client::{ClientError, Settlement, v1::QueueCounts};
use tokio::time::sleep;

use super::{
    Progress, SPARE,
    case::{Case, Limit, Obstacle, Remedy, cycle},
    check::{History, Message},
    held, within,
};
use crate::load::mixed::{PAUSE, history::Violation};

const KEYS: [&str; 2] = ["a", "b"];
/// Dead letters count as stuck if none has moved for this long, and their target refuses writes.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// The sender, the worker and the operator of one queue. They take turns.
pub(super) struct Driver {
    pub(super) progress: Arc<Progress>,
    pub(super) case: Case,
    pub(super) history: History,
    /// The remedy has succeeded since the obstacle was last placed.
    pub(super) is_remedied: bool,
    /// A late attempt to place the obstacle can undo the remedy, which may therefore be repeated.
    pub(super) obstacle_may_return: bool,
    /// The positions that a deletion or purge has reported as removed.
    pub(super) removed: BTreeSet<String>,
    rng: StdRng,
    /// The queue's latest counts.
    counts: QueueCounts,
    /// For each key, the offset of its latest delivery.
    delivered: BTreeMap<&'static str, i64>,
}

impl Driver {
    pub(super) fn new(progress: Arc<Progress>, case: Case, rng: StdRng) -> Self {
        Self {
            progress,
            case,
            history: History::default(),
            is_remedied: false,
            obstacle_may_return: false,
            removed: BTreeSet::new(),
            rng,
            counts: QueueCounts::default(),
            delivered: BTreeMap::new(),
        }
    }

    pub(super) async fn run(mut self) {
        self.progress.run.trace.line(format_args!("mixed: {:?}", self.case));
        Box::pin(self.work_during_faults()).await;
        let violations = match Box::pin(self.recover()).await {
            Ok(()) => self.history.check(&self.case, &self.counts),
            Err(error) => vec![(Violation::Stuck, format!("{error}: {:?}", self.counts))],
        };
        for (violation, detail) in violations {
            self.progress.run.report(violation, format!("{:?}: {detail}", self.case));
        }
    }

    async fn work_during_faults(&mut self) {
        let (healed, mut is_obstructed) = (self.progress.healed.clone(), false);
        loop {
            let pause = Duration::from_millis(self.rng.random_range(400..1_200));
            if healed.run_until_cancelled(sleep(pause)).await.is_none() {
                return;
            }
            let (key, is_poison) = (cycle(&KEYS, self.rng.random()), self.rng.random_bool(0.4));
            self.send(key, is_poison).await;
            self.work().await;
            if !self.rng.random_bool(0.3) {
                continue;
            }
            if !is_obstructed {
                self.obstruct().await;
            } else if self.is_remedy_reversible() {
                self.apply_remedy().await;
            }
            is_obstructed = !is_obstructed;
            self.is_remedied = false;
        }
    }

    async fn recover(&mut self) -> Result<()> {
        let progress = self.progress.clone();
        let Case { fifo, route, obstacle, remedy, limit, .. } = self.case;
        if limit != Limit::None {
            within("the limit has no effect", Box::pin(self.reach_limit())).await?;
            progress.note(format_args!("limit {limit:?} was reached"));
        }
        within("no dead letter waits for its target", Box::pin(self.get_stuck())).await?;
        progress.note(format_args!("obstacle {obstacle:?} on route {route:?} holds dead letters"));
        let is_key_blocked = fifo && self.counts.available + self.counts.delayed > 0;
        within("messages are stuck after the remedy", Box::pin(self.continue_after_remedy())).await?;
        progress.note(format_args!("remedy {remedy:?} worked"));
        if is_key_blocked {
            progress.note(format_args!("a blocked FIFO key continued"));
        }
        within("the dead letters cannot be read", Box::pin(self.read_dead_letters())).await
    }

    /// Sends without receiving until the limit acts. Only a tenant's limit is raised: the others end as the queue drains.
    async fn reach_limit(&mut self) {
        let given_up = |counts: &QueueCounts| counts.moving + counts.dead_lettered + counts.purged;
        self.refresh_counts().await;
        let before = given_up(&self.counts);
        loop {
            let error = self.send(KEYS[0], false).await;
            let is_refused = |subcode| error.as_ref().is_some_and(|error| error.message.contains(subcode));
            self.refresh_counts().await;
            match self.case.limit {
                Limit::RejectPublish if is_refused("QUEUE_FULL") => return,
                Limit::DropHead | Limit::RejectPublishDlx if given_up(&self.counts) > before => return,
                Limit::Tenant if is_refused("TENANT_LIMIT") => break,
                _ => sleep(PAUSE / 4).await,
            }
        }
        let users = self.progress.run.client.users();
        self.progress.insist(|| users.apply_tenant(self.case.tenant(1 << 30))).await;
    }

    async fn get_stuck(&mut self) {
        loop {
            self.obstruct().await;
            while self.work().await {}
            self.send(KEYS[0], true).await;
            self.send(KEYS[0], false).await;
            while self.work().await {}
            self.refresh_counts().await;
            let before = self.counts.dead_lettered;
            sleep(STUCK_AFTER).await;
            self.refresh_counts().await;
            if self.counts.moving > 0 && self.counts.dead_lettered == before && self.target_refuses().await {
                return;
            }
        }
    }

    /// Works until the queue is empty, and a message that was sent afterwards is acknowledged for every key.
    async fn continue_after_remedy(&mut self) {
        let mut probes: Vec<usize> = Vec::new();
        loop {
            if self.counts.moving > 0 {
                self.apply_remedy().await;
            }
            while self.work().await {}
            self.refresh_counts().await;
            if held(&self.counts) == 0 {
                let history = &self.history;
                let continued = |key: &str| {
                    let mut acknowledged = probes.iter().filter(|index| history.acknowledged.contains(index));
                    acknowledged.any(|index| history.messages[*index].key == key)
                };
                let waiting: Vec<_> = KEYS.into_iter().filter(|key| !continued(key)).collect();
                if waiting.is_empty() {
                    return;
                }
                for key in waiting {
                    probes.push(self.history.messages.len());
                    self.send(key, false).await;
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn read_dead_letters(&mut self) {
        let target = self.case.target();
        let exists = self.case.obstacle != Obstacle::Missing || self.case.remedy == Remedy::FixTarget;
        for queue in [Some(SPARE), exists.then_some(target.as_str())].into_iter().flatten() {
            let peeked = self.progress.insist(|| self.peek(queue)).await;
            for message in peeked.into_iter().filter_map(|peeked| peeked.message) {
                self.history.add_dead_letter(&self.case, queue, &message);
            }
        }
    }

    async fn apply_remedy(&mut self) {
        if let Err(error) = Box::pin(self.remedy_once()).await {
            self.progress.run.trace.line(format_args!("mixed: a remedy failed: {error}"));
        }
    }

    async fn refresh_counts(&mut self) {
        let queues = &self.progress.run.queues;
        let queue = self.progress.insist(|| queues.describe(&self.case.name)).await;
        self.counts = queue.counts.unwrap_or_default();
    }

    /// Sends a message, and returns the error if that fails. Workers fail at a poison message.
    async fn send(&mut self, key: &'static str, is_poison: bool) -> Option<ClientError> {
        let (index, sent_at) = (self.history.messages.len(), crate::now());
        let error = self.progress.send(&self.case.name, key, self.case.body(index)).await.err();
        self.history.messages.push(Message { key, is_poison, sent_at, is_stored: error.is_none() });
        if let Some(error) = &error {
            self.progress.run.trace.line(format_args!("mixed: {error}"));
        }
        error
    }

    /// Receives and settles one message. Returns whether there was one.
    async fn work(&mut self) -> bool {
        let (run, name) = (&self.progress.run, &self.case.name);
        let received = run.attempt(run.queues.receive(name, 1, Duration::ZERO)).await;
        let Some(leased) = received.and_then(|mut response| response.messages.pop()) else { return false };
        let index = self.case.index_of(&leased.body);
        let Some((index, message)) = index.and_then(|i| Some((i, self.history.messages.get(i)?))) else {
            run.report(Violation::Phantom, format!("{name} delivered {} that nobody sent", leased.id));
            return false;
        };
        let previous = self.delivered.insert(message.key, leased.offset);
        if self.case.fifo && previous.is_some_and(|previous| previous > leased.offset) {
            run.report(Violation::Overtook, format!("{name} delivered {} after {previous:?}", leased.offset));
        }
        let settlement = match (message.is_poison, self.rng.random_bool(0.5)) {
            (false, _) => Settlement::Acknowledge,
            (true, false) => Settlement::Reject { error: "poison".into() },
            (true, true) => Settlement::Release { delay: None, error: "failed".into() },
        };
        if settlement == Settlement::Acknowledge {
            self.history.acknowledged.insert(index);
        }
        run.trace.line(format_args!("mixed: {name} delivers {index} at {}: {settlement:?}", leased.offset));
        run.attempt(run.queues.settle(name, &leased.receipt, settlement)).await;
        true
    }
}
