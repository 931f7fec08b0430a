//! The event loop of one stream.

mod respond;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemill_broker_base::{
    access::RequestContext, api::Consumed, deadline::Deadline, error::RequestError, memory::Charge,
    routing::Target,
};
use tidemill_runtime::retry::{Backoff, Retry};
use tidemill_types::{Offset, PartitionId, TopicId};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};

use super::{
    TICK,
    chunk::Chunk,
    demand::{check_stall, closed},
    failures::Failures,
    fetch::{FetchTerms, Fetched, Wanted, fetch},
    marks::{Checked, Marks},
    member::{Held, Membership},
    options::Options,
    pace::Pace,
    positions::{Grant, Positions},
    renewal::Renewal,
    start,
    topics::FollowedTopics,
};
use crate::messages::{Messages, forward};

/// Commits go through any broker, so the stream polls the coordinator: this often while nothing waits for them. The interval grows
/// to a quarter of the time since the last response, so a consumer that leaves its last records uncommitted costs little.
const COMMIT_POLL: Duration = Duration::from_secs(1);
const MAX_COMMIT_POLL: Duration = Duration::from_secs(30);
/// The same while the stream is about to pause, or a revocation or renewal is waiting.
const URGENT_COMMIT_POLL: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(200));
const COMMIT_POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The front's request for the next response.
pub(super) type Demand = oneshot::Sender<Consumed>;

enum Event {
    Fetched(Target, Vec<Wanted>, Result<Fetched, RequestError>),
    Started(u64, Vec<(Grant, Offset)>),
    Committed(u64, Vec<(PartitionId, Offset)>),
    Checked(Checked),
}

pub(super) struct Reader {
    messages: Arc<Messages>,
    ctx: RequestContext,
    options: Arc<Options>,
    positions: Positions,
    pace: Pace,
    /// Set once the connection has been renewed, if the client allows that.
    renewal: Option<Renewal>,
    membership: Membership,
    holding: watch::Sender<Held>,
    topics: FollowedTopics,
    marks: Marks,
    /// When a commit was last seen to advance.
    committed_at: Instant,
    started: Option<oneshot::Sender<()>>,

    demand: Option<Demand>,
    chunks: VecDeque<(Chunk, Arc<Charge>)>,
    /// The memory of the latest response.
    sent: Vec<Arc<Charge>>,
    sent_at: Instant,
    /// With a filter and without a group: the partitions that have advanced since their position was sent. They move to
    /// `reporting` whenever that is empty, so that each gets its turn.
    advanced: BTreeSet<PartitionId>,
    reporting: BTreeSet<PartitionId>,

    requests: FuturesUnordered<BoxFuture<'static, Event>>,
    fetching: BTreeSet<Target>,
    fetches: usize,
    /// Partitions that are not fetched again before the next tick.
    failed: BTreeSet<PartitionId>,
    /// It stays empty unless the client has asked for reports.
    failures: Failures,
    starting: bool,
    polling: bool,
    polled_at: Instant,
    poll_delay: Duration,
    poll_backoff: Retry,
}

impl Reader {
    pub(super) fn new(
        messages: Arc<Messages>,
        ctx: RequestContext,
        options: Options,
        holding: watch::Sender<Held>,
        started: oneshot::Sender<()>,
    ) -> Self {
        Self {
            topics: FollowedTopics::new(&messages.metadata, &options),
            marks: Marks::new(options.join.as_ref().map(|join| join.group.clone()), false),
            committed_at: Instant::now(),
            messages,
            ctx,
            pace: options.pace(Instant::now()),
            renewal: None,
            options: Arc::new(options),
            positions: Positions::default(),
            membership: Membership::default(),
            holding,
            started: Some(started),
            demand: None,
            chunks: VecDeque::new(),
            sent: Vec::new(),
            sent_at: Instant::now(),
            advanced: BTreeSet::new(),
            reporting: BTreeSet::new(),
            requests: FuturesUnordered::new(),
            fetching: BTreeSet::new(),
            fetches: 0,
            failed: BTreeSet::new(),
            failures: Failures::default(),
            starting: false,
            polling: false,
            polled_at: Instant::now(),
            poll_delay: Duration::ZERO,
            poll_backoff: URGENT_COMMIT_POLL.start(),
        }
    }

    /// Runs until the stream must end, and returns the reason.
    pub(super) async fn run(
        mut self,
        mut demands: mpsc::Receiver<Demand>,
        mut assignments: watch::Receiver<Membership>,
    ) -> RequestError {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut renewed = pin!(self.ctx.connection_renewed().cancelled_owned());
        loop {
            let poll_at = self.next_commit_poll();
            let handled = tokio::select! {
                biased;
                Ok(()) = assignments.changed() => {
                    let membership = assignments.borrow_and_update().clone();
                    self.on_assignment(membership)
                }
                () = &mut renewed, if self.options.allow_renewal && self.renewal.is_none() => {
                    self.renewal = Some(Renewal::new(self.options.revoke_timeout, Instant::now()));
                    self.hurry_commit_poll();
                    Ok(())
                }
                _ = tick.tick() => self.on_tick(),
                () = sleep_until(poll_at.unwrap_or(self.polled_at)), if poll_at.is_some() => {
                    self.poll_commits();
                    Ok(())
                }
                Some(event) = self.requests.next() => self.on_event(event),
                demand = demands.recv() => {
                    self.sent.clear();
                    self.demand = demand;
                    self.demand.as_ref().map(drop).ok_or_else(closed)
                }
            };
            if let Err(error) = handled.and_then(|()| self.step_renewal()).and_then(|()| self.respond()) {
                return error;
            }
            self.pass_marks();
            if self.wants_records() {
                self.start_fetches();
            }
        }
    }

    fn on_assignment(&mut self, membership: Membership) -> Result<(), RequestError> {
        if membership.generation != self.membership.generation {
            self.positions.assign(&[], &[], Instant::now());
        }
        if let Some(a) = &membership.assignment {
            self.options.selection.check_partitions(a.assigned.len() + a.revoking.len())?;
            self.positions.assign(&a.assigned, &a.revoking, Instant::now() + self.options.revoke_timeout);
        }
        self.membership = membership;
        self.hurry_commit_poll();
        self.positions.release(Instant::now());
        self.report_held();
        self.find_starts();
        Ok(())
    }

    fn on_tick(&mut self) -> Result<(), RequestError> {
        self.failed.clear();
        if !self.is_renewing() {
            self.pace.tick(self.positions.uncommitted_records(), Instant::now());
        }
        if self.options.report_failures {
            self.failures.retain(|id| self.positions.next(id).is_some());
            for (id, _) in self.positions.readable() {
                self.failures.check_owner(&self.messages, id, Instant::now());
            }
        }
        if self.options.join.is_none()
            && let Some(grants) = self.topics.follow(&self.messages.metadata, &self.ctx, &self.options)?
        {
            self.positions.assign(&grants, &[], Instant::now());
        }
        self.positions
            .expire_deleted(Instant::now(), |id| self.messages.metadata.live_topic_name(id.topic).is_none());
        if self.positions.release(Instant::now()) {
            self.report_held();
        }
        self.find_starts();
        self.marks.learn(&self.messages.metadata, self.positions.readable().map(|(id, _)| id));
        // It may commit only after so many records, and get no more. A rebalance would not wait longer for it either.
        if self.marks.is_waiting()
            && self.sent_at.max(self.committed_at).elapsed() >= self.options.revoke_timeout
        {
            self.positions.assume_finished();
        }
        let pressure = self.messages.consume_budget.is_exhausted();
        if pressure && self.sent_at.elapsed() > TICK {
            // They are fetched again when the client is ready for them.
            self.chunks.clear();
        }
        if self.demand.is_none() {
            check_stall(self.sent_at.elapsed(), pressure)?;
        }
        Ok(())
    }

    /// The client handles its responses in order. So a stream that has all partitions of a topic need not wait for commits.
    fn pass_marks(&mut self) {
        let positions = &self.positions;
        self.marks.advance(|id, mark| positions.next(id) >= Some(mark));
        let check =
            self.marks.check(&self.messages, &self.ctx, |topic, count| positions.finished(topic, count));
        self.requests.extend(check.map(|check| check.map(Event::Checked).boxed()));
    }

    fn is_renewing(&self) -> bool {
        self.renewal.as_ref().is_some_and(Renewal::is_pausing)
    }

    fn step_renewal(&mut self) -> Result<(), RequestError> {
        let is_done = self.renewal.as_mut().is_some_and(|r| r.step(&self.positions, Instant::now()));
        if is_done { Err(RequestError::connection_renewed()) } else { Ok(()) }
    }

    fn on_event(&mut self, event: Event) -> Result<(), RequestError> {
        match event {
            Event::Fetched(target, wanted, fetched) => {
                self.fetching.remove(&target);
                let Fetched { chunks, charge, failed, .. } = fetched?;
                self.marks.learn(&self.messages.metadata, chunks.iter().map(|chunk| chunk.id));
                self.chunks.extend(chunks.into_iter().map(|chunk| (chunk, charge.clone())));
                self.failed.extend(failed.iter().map(|(id, _)| *id));
                if self.options.report_failures {
                    self.failures.fetched(&wanted, failed, Instant::now());
                }
            }
            Event::Started(generation, starts) => {
                self.starting = false;
                if generation == self.membership.generation && !starts.is_empty() {
                    starts.into_iter().for_each(|(grant, offset)| self.positions.start(grant, offset));
                    self.marks.learn(&self.messages.metadata, self.positions.readable().map(|(id, _)| id));
                    self.marks.restart();
                    self.find_starts();
                }
            }
            Event::Checked(checked) => self.marks.on_checked(checked),
            Event::Committed(generation, offsets) => {
                (self.polling, self.polled_at) = (false, Instant::now());
                self.poll_delay = self.poll_backoff.next_delay();
                let release_at = self.polled_at + self.options.revoke_timeout;
                if generation == self.membership.generation
                    && let Some(progress) = self.positions.committed(&offsets, release_at)
                {
                    self.committed_at = self.polled_at;
                    self.pace.committed(progress, self.positions.uncommitted_records(), self.polled_at);
                    if let Some(renewal) = &mut self.renewal {
                        renewal.committed(self.polled_at);
                    }
                    self.hurry_commit_poll();
                }
                if self.positions.release(Instant::now()) {
                    self.report_held();
                }
            }
        }
        Ok(())
    }

    /// Tells the coordinator what the stream still holds, which confirms revocations.
    fn report_held(&self) {
        let Some(a) = &self.membership.assignment else { return };
        let generation = self.membership.generation;
        self.holding.send_replace(Held {
            generation,
            revision: a.revision,
            partitions: self.positions.held(),
        });
    }

    fn find_starts(&mut self) {
        let assignment = self.membership.assignment.clone();
        if self.starting || (self.options.join.is_some() && assignment.is_none()) {
            return;
        }
        let grants = self.positions.unstarted();
        if grants.is_empty() {
            // Dropping the sender is the signal.
            self.started = None;
            return;
        }
        self.starting = true;
        let (messages, ctx, options) = (self.messages.clone(), self.ctx.clone(), self.options.clone());
        let generation = self.membership.generation;
        self.requests.push(Box::pin(async move {
            let starts = start::find(&messages, &ctx, &options, assignment.as_ref(), grants).await;
            let starts = starts.inspect_err(|error| tracing::debug!(%error, "cannot find start offsets yet"));
            Event::Started(generation, starts.unwrap_or_default())
        }));
    }

    fn wants_records(&self) -> bool {
        self.demand.is_some()
            && self.positions.uncommitted_bytes() < self.options.max_uncommitted_bytes
            && self.pace.admits(self.positions.uncommitted_records())
            && !self.is_renewing()
    }

    /// Starts one fetch from each owner that has none running.
    fn start_fetches(&mut self) {
        let mut names: BTreeMap<TopicId, Option<Arc<str>>> = BTreeMap::new();
        let mut by_owner: BTreeMap<Target, Vec<Wanted>> = BTreeMap::new();
        for (id, offset) in self
            .positions
            .readable()
            .filter(|(id, at)| !self.failed.contains(id) && !self.marks.holds(*id, *at))
        {
            let name = names
                .entry(id.topic)
                .or_insert_with(|| self.messages.metadata.live_topic_name(id.topic).map(Into::into));
            if let (Some(name), Some(target)) = (name, self.messages.router.owner_of(id))
                && !self.fetching.contains(&target)
            {
                by_owner.entry(target).or_default().push((id, name.clone(), offset));
            }
        }
        for (target, mut wanted) in by_owner {
            // Decompression favours the first partitions of a fetch, so they take turns.
            self.fetches += 1;
            let first = self.fetches % wanted.len();
            wanted.rotate_left(first);
            self.fetching.insert(target.clone());
            let (messages, ctx) = (self.messages.clone(), self.ctx.clone());
            let terms = FetchTerms {
                group: self.options.join.as_ref().map(|join| join.group.clone()),
                filter: self.options.filter.clone(),
                ..FetchTerms::new(self.options.isolation)
            };
            self.requests.push(Box::pin(async move {
                let fetched = fetch(&messages, &ctx, &target, &wanted, &terms).await;
                Event::Fetched(target, wanted, fetched)
            }));
        }
    }

    fn hurry_commit_poll(&mut self) {
        self.poll_backoff.reset();
        self.poll_delay = self.poll_backoff.next_delay();
    }

    fn is_about_to_pause(&self) -> bool {
        2 * self.positions.uncommitted_bytes() >= self.options.max_uncommitted_bytes
            || self.pace.is_nearly_full(self.positions.uncommitted_records(), Instant::now())
    }

    fn next_commit_poll(&self) -> Option<Instant> {
        if self.polling || !self.positions.has_uncommitted() {
            return None;
        }
        let urgent = self.is_about_to_pause() || self.positions.is_revoking() || self.is_renewing();
        let relaxed = ((self.polled_at - self.sent_at) / 4).clamp(COMMIT_POLL, MAX_COMMIT_POLL);
        Some(self.polled_at + if urgent { self.poll_delay } else { relaxed })
    }

    fn poll_commits(&mut self) {
        let Some(group) = self.options.join.as_ref().map(|join| join.group.clone()) else { return };
        self.polling = true;
        let ids: Vec<PartitionId> = self.positions.uncommitted().into_iter().map(|(id, _)| id).collect();
        let (messages, generation) = (self.messages.clone(), self.membership.generation);
        let ctx = self.ctx.with_deadline(Deadline::within(COMMIT_POLL_TIMEOUT));
        let poll = async move {
            let found = forward::committed(&messages, &ctx, &group, &ids).await;
            let found = found
                .inspect_err(|error| tracing::debug!(%group, %error, "cannot read committed offsets yet"));
            // A partition fails only if its topic was deleted, and then the coordinator revokes it.
            ids.into_iter()
                .zip(found.unwrap_or_default())
                .filter_map(|(id, offset)| Some((id, offset.ok()??)))
                .collect()
        };
        self.requests.push(poll.map(move |offsets| Event::Committed(generation, offsets)).boxed());
    }
}
