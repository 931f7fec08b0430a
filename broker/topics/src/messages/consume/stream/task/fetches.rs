//! Finds where a stream's partitions start, and fetches them from their owners.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::future::{AbortHandle, Abortable};
use tidemill_broker_base::{
    access::RequestContext,
    api::{Isolation, OffsetSpec},
    error::RequestError,
    memory::Charge,
};
use tidemill_group::{Assignment, Crashes};
use tidemill_types::{Offset, PartitionId, TopicId};
use tokio::time::Instant;

use super::{Event, StreamTask};
use crate::messages::{
    Messages,
    consume::{
        chunk::Chunk,
        fetch::{FetchTerms, Fetched, Wanted, fetch},
        positions::Grant,
        start,
        stream::{
            options::StreamOptions,
            schedule::{Candidate, FetchLane, MAX_FETCH_BYTES, Window},
        },
    },
};

/// A fetch reads less while the window has little room, but may always read this much.
const MIN_FETCH_BYTES: u32 = 16 << 10;
const MAX_PARTITION_BYTES: u32 = 1 << 20;

/// A grant with the offset at which reading starts, and the one before which it ends.
pub(super) type Start = (Grant, Offset, Option<Offset>);

/// Fetched records that wait for a response.
pub(super) struct Undelivered {
    pub(super) chunk: Chunk,
    pub(super) charge: Arc<Charge>,
    lane: FetchLane,
}

impl StreamTask {
    pub(super) fn find_starts(&mut self) {
        if self.is_starting || (self.options.consume.join.is_some() && self.membership.assignment.is_none()) {
            return;
        }
        let grants = self.assignments.unstarted();
        if grants.is_empty() {
            // Dropping the sender is the signal.
            self.started = None;
            return;
        }
        self.is_starting = true;
        let (messages, ctx, options) = (self.messages.clone(), self.ctx.clone(), self.options.clone());
        let (generation, assignment) = (self.membership.generation, self.membership.assignment.clone());
        self.events.push(Box::pin(async move {
            let starts = find(&messages, &ctx, &options, assignment.as_ref(), grants).await;
            let starts = starts.inspect_err(|error| tracing::debug!(%error, "cannot find start offsets yet"));
            Event::Started(generation, starts.unwrap_or_default())
        }));
    }

    pub(super) fn on_started(&mut self, generation: u64, starts: Vec<Start>) {
        self.is_starting = false;
        if generation == self.membership.generation && !starts.is_empty() {
            let known =
                self.membership.assignment.as_ref().filter(|_| self.options.dead_letter_topic.is_some());
            let crashes: BTreeMap<PartitionId, &Crashes> =
                known.iter().flat_map(|a| &a.crashes).map(|c| (c.partition, c)).collect();
            for (grant, offset, end) in starts {
                if let Some(target) = self.backlog.as_mut().and_then(|backlog| backlog.get_mut(&grant.0)) {
                    *target = end;
                }
                self.assignments.start(grant, offset, end.filter(|_| self.options.until_end));
                if let Some(crashes) = crashes.get(&grant.0) {
                    self.assignments.suspect(crashes);
                }
            }
            self.marks.learn(&self.messages.metadata, self.assignments.slots().map(|(id, _)| id));
            self.marks.restart();
            if self.transform.is_some() {
                self.assignments.commit_by(Instant::now());
            }
            self.adopt_failing();
            self.find_starts();
        }
    }

    /// Plans fetches if one may have become possible, and the client is ready for more.
    pub(super) fn start_fetches(&mut self) {
        let now = Instant::now();
        self.needs_plan |= std::mem::take(&mut self.assignments.changes.room);
        let window = Window { size: self.options.window as usize, free: self.assignments.free_bytes() };
        self.needs_plan |= self.schedule.take_due(window, now);
        if !self.needs_plan || self.demand.is_none() || window.free == 0 {
            return;
        }
        self.needs_plan = false;
        let full_lanes: BTreeSet<&FetchLane> = self.undelivered.iter().map(|u| &u.lane).collect();
        let fetched: BTreeSet<PartitionId> = self.undelivered.iter().map(|u| u.chunk.id).collect();
        let mut names: BTreeMap<TopicId, Option<Arc<str>>> = BTreeMap::new();
        let mut lanes: BTreeMap<FetchLane, Vec<Candidate>> = BTreeMap::new();
        for (id, slot) in self.assignments.slots() {
            if !self.assignments.wants_fetch(slot)
                || fetched.contains(&id)
                || self.failed.contains(&id)
                || self.marks.holds(id, slot.next)
            {
                continue;
            }
            let name = names
                .entry(id.topic)
                .or_insert_with(|| self.messages.metadata.live_topic_name(id.topic).map(Into::into));
            let Some(owner) = self.messages.router.owner_of(id).filter(|_| name.is_some()) else { continue };
            let lane = FetchLane { owner, is_backlog: slot.is_behind };
            if !full_lanes.contains(&lane) {
                let candidate = Candidate { bytes: slot.bytes(), served: slot.served, id, offset: slot.next };
                lanes.entry(lane).or_default().push(candidate);
            }
        }
        drop(full_lanes);
        for (lane, candidates) in self.schedule.plan(lanes, window, now) {
            let named = |c: &Candidate| Some((c.id, names.get(&c.id.topic)?.clone()?, c.offset));
            self.start_fetch(lane, candidates.iter().filter_map(named).collect());
        }
    }

    fn start_fetch(&mut self, lane: FetchLane, wanted: Vec<Wanted>) {
        let free = u32::try_from(self.assignments.free_bytes()).unwrap_or(u32::MAX);
        let usual = FetchTerms::new(self.options.consume.isolation);
        let terms = FetchTerms {
            group: self.options.consume.join.as_ref().map(|join| join.group.clone()),
            stored_codecs: if self.assignments.is_isolating() {
                Vec::new()
            } else {
                self.options.codecs.clone()
            },
            max_bytes: free.clamp(MIN_FETCH_BYTES, MAX_FETCH_BYTES),
            // A partition is fetched only while it has room for this much.
            partition_bytes: MAX_PARTITION_BYTES.min(self.options.window / 16),
            max_wait_ms: if lane.is_backlog { 0 } else { usual.max_wait_ms },
            ..usual
        };
        let (handle, registration) = AbortHandle::new_pair();
        if let Some(replaced) = self.fetching.insert(lane.clone(), handle) {
            replaced.abort();
        }
        let (messages, ctx) = (self.messages.clone(), self.ctx.clone());
        let read = async move {
            let fetched = fetch(&messages, &ctx, &lane.owner, &wanted, &terms).await;
            Event::Fetched(lane, wanted, fetched)
        };
        let read = Abortable::new(read, registration);
        self.events.push(Box::pin(async move { read.await.unwrap_or(Event::Replaced) }));
    }

    pub(super) fn on_fetched(&mut self, lane: &FetchLane, wanted: &[Wanted], fetched: Fetched) {
        self.fetching.remove(lane);
        self.schedule.finished(lane);
        self.needs_plan = true;
        let Fetched { chunks, charge, failed, behind, hidden } = fetched;
        // A fetch that does not wait must find something, or it would spin. And a partition that a long poll has not reached may be
        // waiting for the bucket, which would hold up the backlogs of the others.
        let read: BTreeSet<PartitionId> = chunks.iter().map(|chunk| chunk.id).collect();
        for (id, ..) in wanted {
            let is_readable = if lane.is_backlog { !read.is_empty() } else { read.contains(id) };
            self.assignments.set_behind(*id, is_readable && behind.contains(id));
        }
        self.marks.learn(&self.messages.metadata, read.iter().copied());
        for chunk in chunks {
            self.undelivered.push(Undelivered { chunk, charge: charge.clone(), lane: lane.clone() });
        }
        self.failed.extend(failed.iter().map(|(id, _)| *id));
        if self.options.consume.report_failures {
            let waits = hidden.into_iter().filter_map(|(id, at)| Some((id, self.hidden_records(id, at)?)));
            let waits = waits.collect();
            self.failures.fetched_or_waits(wanted, failed, waits, Instant::now());
        }
    }
}

/// Returns the starts that can be determined now. The caller asks again for the others.
async fn find(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    options: &StreamOptions,
    assignment: Option<&Assignment>,
    grants: Vec<Grant>,
) -> Result<Vec<Start>, RequestError> {
    let (mut starts, mut open, mut queries) = (Vec::new(), Vec::new(), Vec::new());
    for (grant, offset) in start::find(messages, ctx, &options.consume, assignment, grants).await? {
        let end = options.ends.get(&grant.0).copied();
        if (options.until_end || options.report_caught_up) && end.is_none() {
            open.push((grant, offset));
            queries.push((grant.0, options.until_ms.map_or(OffsetSpec::Latest, OffsetSpec::Timestamp)));
        } else {
            starts.push((grant, offset, end));
        }
    }
    // An open transaction can precede records that are confirmed already, so the end does not depend on the isolation.
    let ends = messages.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
    for ((grant, offset), end) in open.into_iter().zip(ends) {
        match end {
            Ok(end) => starts.push((grant, offset, Some(end))),
            Err(error) => tracing::debug!(partition = %grant.0, %error, "cannot find the end offset yet"),
        }
    }
    Ok(starts)
}
