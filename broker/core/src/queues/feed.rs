//! Feeds new records of a partition into a queue. A feed runs while the queue is used or behind, so an idle queue has no task.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use tidemill_partition_log::{LogState, OffsetSpec};
use tidemill_queue::{Message, Now, Options, PartitionQueue};
use tidemill_types::{PartitionId, StartAt};
use tokio::{sync::watch, time::Instant};

use super::{
    Queues,
    activity::{Activity, step_context},
    bodies::{Chunk, Read, signed, unsigned},
    definition::Definition,
    headers,
    machine::{Changes, queue_time},
    start,
};
use crate::{access::RequestContext, api::Isolation, error::RequestError, routing::BACKOFF};

/// Bytes in one read.
const READ_BYTES: u32 = 1 << 20;
/// How long one read waits for records.
const POLL: Duration = Duration::from_secs(5);
/// Feeds keep waiting for records this long after a request.
const LINGER: Duration = Duration::from_secs(30);
/// The longest that a request waits for the feeds to catch up.
const CATCH_UP: Duration = Duration::from_secs(10);
/// A receive does not wait for a feed that is more records behind than this.
pub(super) const FAR_BEHIND: u64 = 20_000;

/// A partition with the offsets from its log start to its end.
pub(super) type Extent = (PartitionId, Range<u64>);

/// The running feeds of a queue.
#[derive(Default)]
pub(super) struct Feeds {
    /// The offset that each has reached, once its partition is open.
    cursors: BTreeMap<PartitionId, watch::Receiver<Option<u64>>>,
    /// The log start that the queue was last trimmed to.
    log_starts: BTreeMap<PartitionId, u64>,
    wanted_until: Option<Instant>,
}

impl Feeds {
    fn is_wanted(&self) -> bool {
        self.wanted_until.is_some_and(|until| Instant::now() < until)
    }
}

impl Activity {
    /// Removes the messages before `log_start` ahead of every later operation. A feed would notice only at its next read.
    pub(super) fn trim(&self, id: PartitionId, log_start: u64) -> Result<(), RequestError> {
        let mut feeds = self.feeds.lock();
        if log_start <= feeds.log_starts.get(&id).copied().unwrap_or(0) {
            return Ok(());
        }
        let name = self.name.clone();
        self.handle.submit(move |machine, now| {
            if let Some(partition) = machine.store.partition_mut(&name, id) {
                partition.trim(log_start, queue_time(now));
            }
            Changes { records: Vec::new(), touched: vec![name] }
        })?;
        feeds.log_starts.insert(id, log_start);
        Ok(())
    }
}

impl Queues {
    /// The current extent of each partition of a queue.
    pub(super) async fn extents(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
    ) -> Vec<Result<Extent, RequestError>> {
        let queries: Vec<_> = queue
            .partitions()
            .flat_map(|id| [(id, OffsetSpec::Earliest), (id, OffsetSpec::Latest)])
            .collect();
        let found = self.reads.partition_offsets(ctx, &queries).await;
        let extents = queue.partitions().zip(found.as_chunks().0);
        extents.map(|(id, [start, end])| Ok((id, unsigned(start.clone()?)..unsigned(end.clone()?)))).collect()
    }

    /// Starts the feed of a partition unless it runs. If no request wants it, it ends once it has caught up.
    pub(super) fn feed(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        id: PartitionId,
    ) -> watch::Receiver<Option<u64>> {
        let mut feeds = activity.feeds.lock();
        if let Some(cursor) = feeds.cursors.get(&id) {
            return cursor.clone();
        }
        let (reached, cursor) = watch::channel(None);
        feeds.cursors.insert(id, cursor.clone());
        self.spawn_for(
            activity,
            Feed { queues: self.clone(), activity: activity.clone(), id, reached }.run(),
        );
        cursor
    }

    /// Keeps all feeds of a queue running for a while.
    pub(super) fn follow(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        queue: &Definition,
    ) -> Vec<watch::Receiver<Option<u64>>> {
        activity.feeds.lock().wanted_until = Some(Instant::now() + LINGER);
        queue.partitions().map(|id| self.feed(activity, id)).collect()
    }

    /// Waits for a while until the queue has read everything that was appended before the call, except from partitions in
    /// which it is more than `max_lag` records behind. Messages whose records were deleted leave the queue. Returns the end
    /// of each partition.
    pub(super) async fn catch_up(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        queue: &Definition,
        max_lag: u64,
    ) -> Vec<Result<(PartitionId, u64), RequestError>> {
        let cursors = self.follow(activity, queue);
        let extents = self.extents(ctx, queue).await;
        let deadline =
            ctx.deadline.at_most(ctx.deadline.remaining().map_or(CATCH_UP, |left| CATCH_UP.min(left / 2)));
        let mut results = Vec::with_capacity(extents.len());
        for (extent, mut cursor) in extents.into_iter().zip(cursors) {
            let end =
                extent.and_then(|(id, offsets)| activity.trim(id, offsets.start).map(|()| (id, offsets.end)));
            if let Ok((_, end)) = end {
                // A feed that is far behind is awaited only for its next read.
                let mut first = None;
                let done = move |at: &Option<u64>| {
                    at.is_some_and(|at| at >= end || (*first.get_or_insert(at) != at && end - at > max_lag))
                };
                let _reached = deadline.bound(async { cursor.wait_for(done).await.is_ok() }).await;
            }
            results.push(end);
        }
        results
    }
}

/// What a queue takes from one chunk.
struct Selection {
    messages: Vec<Message>,
    /// The offsets that its filter skips. Those that were redriven to another queue are not its messages.
    filtered: Vec<u64>,
    append_ms: i64,
    end: u64,
    unreadable_from: Option<u64>,
}

impl Selection {
    fn of(chunk: &Chunk, recipient: u64, options: &Options) -> Self {
        let (mut messages, mut filtered) = (Vec::new(), Vec::new());
        for (offset, record) in &chunk.records {
            match headers::message(record, *offset, recipient, options) {
                Some(message) => messages.push(message),
                None if headers::is_redriven(record) => {}
                None => filtered.push(*offset),
            }
        }
        Self {
            messages,
            filtered,
            append_ms: chunk.append_ms,
            end: chunk.end,
            unreadable_from: chunk.unreadable_from,
        }
    }

    fn add_to(&self, partition: &mut PartitionQueue, options: &Options, now: Now) {
        match self.unreadable_from {
            Some(from) => partition.skip_unreadable(from..self.end, now),
            None => partition.index_filtered(
                &self.messages,
                &self.filtered,
                self.append_ms,
                self.end,
                options,
                now,
            ),
        }
    }
}

struct Feed {
    queues: Arc<Queues>,
    activity: Arc<Activity>,
    id: PartitionId,
    reached: watch::Sender<Option<u64>>,
}

impl Feed {
    async fn run(self) {
        let (mut retry, mut cursor) = (BACKOFF.start(), None);
        loop {
            let wait = match cursor {
                Some(from) => self.wait_locally(from).await,
                None => Duration::ZERO,
            };
            let queue = self.queues.definition_for(&self.activity).ok();
            let Some(queue) = queue.filter(|queue| queue.topic(self.id.topic).is_some()) else {
                self.activity.feeds.lock().cursors.remove(&self.id);
                return;
            };
            let step = match cursor {
                None => Box::pin(self.open(&queue)).await,
                Some(from) => Box::pin(self.read(&queue, from, wait)).await,
            };
            match step {
                Ok(next) if next != cursor => {
                    cursor = next;
                    retry.reset();
                    self.reached.send_replace(cursor);
                    continue;
                }
                Ok(_) => {}
                Err(error) => {
                    let (queue, partition) = (&self.activity.name, self.id);
                    if error.code().retryable() {
                        tracing::debug!(%queue, %partition, %error, "a queue cannot read its partition; retrying");
                    } else {
                        tracing::warn!(%queue, %partition, %error, "a queue cannot read its partition; retrying");
                        tokio::time::sleep(POLL).await;
                    }
                    tokio::time::sleep(retry.next_delay()).await;
                }
            }
            let mut feeds = self.activity.feeds.lock();
            if !feeds.is_wanted() {
                feeds.cursors.remove(&self.id);
                return;
            }
        }
    }

    /// Waits for records if this broker serves the partition, because a waiting fetch takes several times the memory.
    /// Returns how long the next read may wait.
    async fn wait_locally(&self, from: u64) -> Duration {
        if !self.activity.feeds.lock().is_wanted() {
            return Duration::ZERO;
        }
        let Some(log) =
            self.queues.ownership.owned().log(self.id).filter(|log| log.state() == LogState::Serving)
        else {
            return POLL;
        };
        let visible = log.wait_for_visible(signed(from), Isolation::ReadCommitted);
        let _nothing_arrived = tokio::time::timeout(POLL, visible).await;
        Duration::ZERO
    }

    /// Returns the queue's cursor, and first opens the partition if it is new to the queue.
    async fn open(&self, queue: &Definition) -> Result<Option<u64>, RequestError> {
        let (ctx, id) = (step_context(), self.id);
        let found = self.activity.apply(ctx.deadline, move |machine, name, _| {
            let found = machine.store.queue(&name).map(|state| {
                let knows_topic = state.partitions.keys().any(|p| p.topic == id.topic);
                (state.partitions.get(&id).map(|p| p.cursor()), knows_topic)
            });
            (Changes::default(), found)
        });
        let (cursor, knows_topic) = found.await?.unwrap_or_default();
        if cursor.is_some() {
            return Ok(cursor);
        }
        // The partitions of a topic are opened together. One that is added later is read from its start.
        let spec = match queue.record.config.start_at.filter(|_| !knows_topic) {
            Some(StartAt::Latest) => OffsetSpec::Latest,
            Some(StartAt::Timestamp(ms)) => OffsetSpec::Timestamp(ms),
            Some(StartAt::Earliest) | None => OffsetSpec::Earliest,
        };
        let mut starts = vec![(id, 0)];
        // From offset 0, everything that was deleted before this moment is counted. That is right if the topic was whole
        // when the queue got it.
        if spec != OffsetSpec::Earliest || !(knows_topic || start::has_whole_topics(queue)) {
            let queries: Vec<_> =
                queue.partitions().filter(|p| p.topic == id.topic).map(|p| (p, spec)).collect();
            let found = self.queues.reads.partition_offsets(&ctx, &queries).await.into_iter().zip(queries);
            starts = found
                .map(|(start, (p, _))| Ok((p, unsigned(start?))))
                .collect::<Result<_, RequestError>>()?;
        }
        let opening = self.activity.opening(queue);
        let opened = self.activity.apply(ctx.deadline, move |machine, name, now| {
            for start in starts {
                machine.open(&name, start, opening, now);
            }
            let cursor = machine.store.partition(&name, id).map(PartitionQueue::cursor);
            (Changes { records: machine.store.drain(&name), touched: vec![name] }, cursor)
        });
        opened.await
    }

    /// Reads from `from` on. Returns the queue's cursor, or `None` if the partition is not open.
    async fn read(&self, queue: &Definition, from: u64, wait: Duration) -> Result<Option<u64>, RequestError> {
        let (ctx, id) = (step_context(), self.id);
        let Some(topic) = queue.topic(id.topic) else { return Ok(None) };
        let Read { chunks, next, log_start } =
            self.queues.read_records(&ctx, (topic, id), from, READ_BYTES, wait).await?;
        // The options may have changed during the wait.
        let options = self
            .queues
            .definition_for(&self.activity)
            .map_or_else(|_| queue.options.clone(), |now| now.options);
        let recipient = headers::recipient(queue.name(), &queue.options);
        let selections: Vec<Selection> =
            chunks.iter().map(|chunk| Selection::of(chunk, recipient, &options)).collect();
        // The events stay in the journal until the next grant or tick, which saves a write before each delivery.
        let indexed = self.activity.apply(ctx.deadline, move |machine, name, now| {
            let cursor = machine.store.partition_mut(&name, id).map(|partition| {
                if partition.cursor() >= from {
                    // First, because reading on would pass the deleted offsets without counting them.
                    partition.trim(log_start, now);
                    for selection in &selections {
                        selection.add_to(partition, &options, now);
                    }
                    partition.index(&[], now.wall_ms, next, &options, now);
                }
                partition.cursor()
            });
            (Changes { records: Vec::new(), touched: vec![name] }, cursor)
        });
        indexed.await
    }
}
