//! The event loop of one stream.

mod commits;
mod dead_letters;
mod ends;
mod fetches;
mod marks;
mod respond;
mod resumable;
mod transform;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{
    StreamExt,
    future::{AbortHandle, BoxFuture},
    stream::FuturesUnordered,
};
use tidemill_broker_base::{
    access::RequestContext, api::ConsumeProgress, error::RequestError, memory::Charge,
};
use tidemill_group::HandlerReport;
use tidemill_types::{ErrorCode, PartitionId, TopicName};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};

use self::{
    ends::Backlog,
    fetches::{Start, Undelivered},
    transform::Transform,
};
use super::{
    Connection, DeadLetterWriter, Demand, End, Terms,
    assignments::{Assignments, CommitOutcome, Uncommitted},
    options::StreamOptions,
    outputs::{Admitted, Committer},
    schedule::{FetchLane, FetchSchedule},
};
use crate::messages::{
    Messages,
    consume::{
        MAX_PARTITIONS, TICK,
        demand::check_stall,
        failures::Failures,
        fetch::{Fetched, Wanted},
        marks::{Checked, Marks},
        member::{Held, Membership},
        positions::Grant,
        renewal::Renewal,
        topics::{FollowedTopics, all_partitions},
    },
};

/// How long a broker that stops waits for the client to release its partitions.
const STOP_WAIT: Duration = Duration::from_secs(2);

enum Event {
    /// The generation of the membership, and the starts that were found for it.
    Started(u64, Vec<Start>),
    Fetched(FetchLane, Vec<Wanted>, Result<Fetched, RequestError>),
    Checked(Checked),
    /// A long poll has made way for another.
    Replaced,
    /// Each offset with its error, if it has one.
    Committed(Vec<(Uncommitted, Option<RequestError>)>),
    /// The assignment whose record it was for, and the result.
    DeadLetter(u64, Result<(), RequestError>),
    /// A request, and the outputs that were taken out of each of its updates.
    Admitted(ConsumeProgress, Result<Vec<Admitted>, RequestError>),
    /// The result of a transform's commit.
    Transacted(Vec<Uncommitted>, Result<(Vec<CommitOutcome>, Option<RequestError>), RequestError>),
}

pub(super) struct StreamTask {
    messages: Arc<Messages>,
    ctx: RequestContext,
    options: Arc<StreamOptions>,
    dead_letters: Arc<dyn DeadLetterWriter>,
    assignments: Assignments,
    topics: FollowedTopics,
    marks: Marks,
    membership: Membership,
    holding: watch::Sender<Held>,
    reporting: watch::Sender<Option<HandlerReport>>,
    started: Option<oneshot::Sender<()>>,
    /// Set once the connection has been renewed, if the client allows that.
    renewal: Option<Renewal>,
    /// Set once the broker stops: when the stream ends at the latest.
    stop_at: Option<Instant>,

    demand: Option<Demand>,
    /// At most the result of one fetch for each lane.
    undelivered: Vec<Undelivered>,
    /// The memory of the latest response.
    sent: Vec<Arc<Charge>>,
    sent_at: Instant,
    /// The key in the client's resume token.
    sent_token: Option<u64>,

    events: FuturesUnordered<BoxFuture<'static, Event>>,
    schedule: FetchSchedule,
    /// Ends the fetch that runs in each lane.
    fetching: BTreeMap<FetchLane, AbortHandle>,
    /// Whether a fetch may have become possible since they were last planned.
    needs_plan: bool,
    /// Partitions that are not fetched again before the next tick.
    failed: BTreeSet<PartitionId>,
    /// It stays empty unless the client has asked for reports.
    failures: Failures,
    is_starting: bool,
    is_committing: bool,
    /// The number of the latest commit.
    commits: u64,
    transform: Option<Transform>,
    /// Set until the stream has reported that it has caught up, if its client has asked for that.
    backlog: Option<Backlog>,
    /// When the stream has last delivered something, or waited for its client.
    advanced_at: Instant,
}

impl StreamTask {
    pub(super) fn new(
        messages: Arc<Messages>,
        ctx: RequestContext,
        Terms { options, resumed, dead_letters }: Terms,
        holding: watch::Sender<Held>,
        reporting: watch::Sender<Option<HandlerReport>>,
        started: oneshot::Sender<()>,
    ) -> Self {
        let revoke_timeout = options.consume.join.is_some().then_some(options.consume.revoke_timeout);
        let mut assignments = Assignments::new(options.window as usize, revoke_timeout);
        assignments.changes.report = options.dead_letter_topic.is_some();
        assignments.rule = options.dead_letter_topic.is_some().then_some(options.give_up);
        assignments.transforms = options.consume.transforms;
        let transform = options.consume.transforms.then(|| {
            let topic = options.dead_letter_topic.clone();
            let committer = Committer::new(messages.clone(), ctx.clone(), dead_letters.clone(), topic);
            Transform { committer, is_admitting: false, failing_since: None }
        });
        let backlog = options.report_caught_up.then(|| {
            let initial = options.chosen(all_partitions(&options.consume.initial));
            initial.into_iter().map(|(id, _)| (id, None)).collect()
        });
        if let Some(resumed) = resumed {
            assignments.resume(resumed, Instant::now());
        }
        if options.until_end {
            assignments.assign(
                &options.chosen(all_partitions(&options.consume.initial)),
                &[],
                Instant::now(),
            );
        }
        Self {
            topics: FollowedTopics::new(&messages.metadata, &options.consume),
            marks: Marks::new(
                options.consume.join.as_ref().map(|join| join.group.clone()),
                options.names_partitions(),
            ),
            messages,
            ctx,
            options: Arc::new(options),
            dead_letters,
            assignments,
            membership: Membership::default(),
            holding,
            reporting,
            started: Some(started),
            renewal: None,
            stop_at: None,
            demand: None,
            undelivered: Vec::new(),
            sent: Vec::new(),
            sent_at: Instant::now(),
            sent_token: None,
            events: FuturesUnordered::new(),
            schedule: FetchSchedule::default(),
            fetching: BTreeMap::new(),
            needs_plan: false,
            failed: BTreeSet::new(),
            failures: Failures::default(),
            is_starting: false,
            is_committing: false,
            commits: 0,
            transform,
            backlog,
            advanced_at: Instant::now(),
        }
    }

    /// Runs until the client closes its side, everything is read, or the stream must end with an error.
    pub(super) async fn run(
        &mut self,
        Connection { requests, demands }: &mut Connection,
        mut memberships: watch::Receiver<Membership>,
    ) -> Result<End, RequestError> {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut stopping = Box::pin(self.messages.streams_stopping.clone().cancelled_owned());
        let mut renewed = Box::pin(self.ctx.connection_renewed().cancelled_owned());
        loop {
            let wake_at = self.wake_at();
            tokio::select! {
                biased;
                Ok(()) = memberships.changed() => {
                    let membership = memberships.borrow_and_update().clone();
                    self.on_membership(membership)?;
                }
                () = &mut stopping, if self.stop_at.is_none() => self.stop_at = Some(Instant::now() + STOP_WAIT),
                () = &mut renewed, if self.options.consume.allow_renewal && self.renewal.is_none() => {
                    self.renewal = Some(Renewal::new(self.options.consume.revoke_timeout, Instant::now()));
                }
                _ = tick.tick() => self.on_tick()?,
                () = sleep_until(wake_at.unwrap_or(self.sent_at)), if wake_at.is_some() => {}
                Some(event) = self.events.next() => self.on_event(event)?,
                request = requests.next(), if self.takes_requests() => match request {
                    Some(Ok(request)) => self.on_request(request)?,
                    // The front reports a broken connection like this.
                    Some(Err(error)) if error.code() == ErrorCode::NotReady => return Ok(End::Disconnected),
                    Some(Err(error)) => return Err(error),
                    None => return Ok(self.end_of_requests(demands).await),
                },
                demand = demands.recv() => {
                    self.sent.clear();
                    let Some(demand) = demand else { return Ok(End::Disconnected) };
                    self.demand = Some(demand);
                }
            }
            self.hand_over()?;
            if self.is_resuming() {
                continue;
            }
            self.start_commit();
            self.report_held();
            self.pass_marks();
            self.respond()?;
            if self.options.until_end && self.assignments.is_complete() {
                return Ok(End::Closed);
            }
            self.start_fetches();
        }
    }

    fn wake_at(&self) -> Option<Instant> {
        let commit_at = self.assignments.commit_at().filter(|_| !self.is_committing && !self.is_resuming());
        [commit_at, self.schedule.wake_at(), self.stop_at].into_iter().flatten().min()
    }

    fn on_membership(&mut self, membership: Membership) -> Result<(), RequestError> {
        if (membership.generation, &membership.assignment)
            == (self.membership.generation, &self.membership.assignment)
        {
            self.membership.confirmed_at = membership.confirmed_at;
            return Ok(());
        }
        if membership.generation != self.membership.generation {
            self.assignments.leave(Instant::now());
        }
        if let Some(a) = &membership.assignment {
            self.options.consume.selection.check_partitions(a.assigned.len() + a.revoking.len())?;
        }
        self.membership = membership;
        self.apply_assignment();
        self.adopt_failing();
        self.find_starts();
        Ok(())
    }

    /// The coordinator revokes the partitions of a deleted topic too. They are lost at once, because no commit can succeed.
    fn apply_assignment(&mut self) {
        if let Some(a) = &self.membership.assignment {
            let revoking: Vec<Grant> =
                a.revoking.iter().copied().filter(|(id, _)| self.exists(*id)).collect();
            self.assignments.assign(&a.assigned, &revoking, Instant::now());
        }
    }

    fn exists(&self, partition: PartitionId) -> bool {
        self.messages.metadata.live_topic_name(partition.topic).is_some()
    }

    fn on_request(&mut self, request: ConsumeProgress) -> Result<(), RequestError> {
        RequestError::check_count("updates", request.updates.len(), 0, MAX_PARTITIONS)?;
        if request.updates.iter().any(|update| !update.outputs.is_empty() || !update.dead_letters.is_empty())
        {
            return self.start_admission(request);
        }
        let (now, now_ms) = (Instant::now(), self.messages.node.now_ms());
        for (i, update) in request.updates.iter().enumerate() {
            self.assignments.update(i, update, now, now_ms)?;
            if update.seek.is_some() {
                self.marks.restart();
            }
        }
        self.after_request(request.commit_now);
        Ok(())
    }

    fn after_request(&mut self, commit_now: bool) {
        if commit_now {
            self.assignments.commit_by(Instant::now());
        }
        // Before the records that wait for the window take its room again, so that they cannot shut other partitions out.
        self.start_fetches();
    }

    fn on_event(&mut self, event: Event) -> Result<(), RequestError> {
        match event {
            Event::Started(generation, starts) => self.on_started(generation, starts),
            Event::Fetched(lane, wanted, fetched) => self.on_fetched(&lane, &wanted, fetched?),
            Event::Checked(checked) => {
                self.marks.on_checked(checked);
                self.needs_plan = true;
            }
            Event::Replaced => {}
            Event::Committed(results) => self.on_committed(results)?,
            Event::DeadLetter(assignment, written) => self.on_dead_letter(assignment, written),
            Event::Admitted(request, admitted) => self.on_admitted(request, admitted?)?,
            Event::Transacted(commits, outcomes) => self.on_transacted(commits, outcomes?)?,
        }
        Ok(())
    }

    fn on_tick(&mut self) -> Result<(), RequestError> {
        let now = Instant::now();
        self.failed.clear();
        self.needs_plan = true;
        self.follow_topics()?;
        self.marks.learn(&self.messages.metadata, self.assignments.slots().map(|(id, _)| id));
        self.check_end_is_reachable(now)?;
        self.assignments.expire(now);
        self.find_starts();
        self.start_dead_letters();
        if self.options.consume.report_failures {
            self.failures.retain(|id| {
                self.assignments.slot(id).is_some_and(|slot| self.assignments.wants_fetch(slot))
            });
            for (id, slot) in self.assignments.slots() {
                if self.assignments.wants_fetch(slot) {
                    self.failures.check_owner(&self.messages, id, now);
                }
            }
        }
        if std::mem::take(&mut self.assignments.changes.report) {
            let dead_letter_topic =
                self.options.dead_letter_topic.as_deref().and_then(|name| TopicName::new(name).ok());
            self.reporting
                .send_replace(Some(HandlerReport { dead_letter_topic, ..self.assignments.report() }));
        }
        let pressure = self.messages.consume_budget.is_exhausted();
        if pressure && self.sent_at.elapsed() > TICK {
            // They are fetched again when the client is ready for them.
            self.undelivered.clear();
        }
        if self.demand.is_none() {
            check_stall(self.sent_at.elapsed(), pressure)?;
        }
        Ok(())
    }

    /// A stream that reads to the end keeps the partitions of its start, and cannot finish if one of them is deleted.
    fn follow_topics(&mut self) -> Result<(), RequestError> {
        let (metadata, options) = (&self.messages.metadata, &self.options);
        if options.until_end {
            for topic in options.consume.initial.keys().copied() {
                let is_deleted = metadata.live_topic_name(topic).is_none()
                    || metadata.mirror().table().is_tombstone(topic);
                let is_unread = |id: &PartitionId| {
                    id.topic == topic && self.assignments.slot(*id).is_none_or(|slot| !slot.is_at_end())
                };
                if is_deleted && self.assignments.held().iter().any(is_unread) {
                    let why = "a topic was deleted before the stream had read it to its end";
                    return Err(RequestError::new(ErrorCode::UnknownTopic, why));
                }
            }
        } else if options.consume.join.is_none()
            && let Some(grants) = self.topics.follow(metadata, &self.ctx, &options.consume)?
        {
            self.assignments.assign(&options.chosen(grants), &[], Instant::now());
        } else if let Some(a) = &self.membership.assignment
            && a.revoking.iter().any(|(id, _)| self.assignments.slot(*id).is_some() && !self.exists(*id))
        {
            // The coordinator has learned of the deletion before this broker.
            self.apply_assignment();
        }
        Ok(())
    }

    /// Revokes every partition while the broker stops or the connection is renewed. Fails once the stream can end.
    fn hand_over(&mut self) -> Result<(), RequestError> {
        let (now, has_advanced) = (Instant::now(), std::mem::take(&mut self.assignments.changes.progress));
        if let Some(stop_at) = self.stop_at {
            self.assignments.hand_over(true);
            if self.assignments.is_handed_over() || now >= stop_at || self.options.consume.join.is_none() {
                return Err(RequestError::stopping());
            }
        } else if let Some(renewal) = &mut self.renewal {
            if has_advanced {
                renewal.committed(now);
            }
            // If a handler takes too long, the partitions that were released are read again until the next attempt.
            renewal.alternate(now);
            self.assignments.hand_over(renewal.is_pausing());
            if renewal.is_pausing() && self.assignments.is_handed_over() {
                return Err(RequestError::connection_renewed());
            }
        }
        Ok(())
    }

    /// Tells the coordinator what the stream still holds, which confirms revocations.
    fn report_held(&mut self) {
        if std::mem::take(&mut self.assignments.changes.held)
            && let Some(a) = &self.membership.assignment
        {
            let (generation, revision) = (self.membership.generation, a.revision);
            self.holding.send_replace(Held { generation, revision, partitions: self.assignments.held() });
        }
    }
}
