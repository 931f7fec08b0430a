//! Feeds new records of a partition into a queue. A feed runs while the queue is used or behind, so an idle queue has no task.
//! It pauses while the queue's index is full.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    api::Isolation, deadline::Deadline, error::RequestError, memory::Charge, routing::BACKOFF,
};
use tidemill_partition_log::{LogState, OffsetSpec};
use tidemill_queue::{Now, Options, PartitionQueue};
use tidemill_types::{PartitionId, StartAt};
use tokio::{sync::watch, time::Instant};

use super::{
    Coordinator,
    selection::{Selection, Selector},
};
use crate::{
    bodies::read::Read,
    bounds::LINK_WAIT,
    catalog::{definition::Definition, start},
    headers,
    machines::{activity::Activity, feeds::Progress, machine::Changes},
    records::{signed, unsigned},
    step::{step_context, waiting_context},
};

/// Bytes in a read that has reserved its memory.
const LARGE_READ_BYTES: u32 = 1 << 20;
/// Bytes in any other read. All feeds may run one at the same time.
const SMALL_READ_BYTES: u32 = 32 << 10;
/// A partition's events are stored at once when they exceed this size.
const MAX_JOURNAL_BYTES: usize = 256 << 10;
/// How long a feed waits for memory, for a promotion, or after an error that a retry does not cure.
const POLL: Duration = Duration::from_secs(5);
/// Feeds keep waiting for records this long after a request.
const LINGER: Duration = Duration::from_secs(30);
/// The longest that one read waits for records.
const MAX_WAIT: Duration = LINK_WAIT.saturating_add(LINGER);

impl Coordinator {
    /// Starts the feed of a partition unless it runs. If no request wants it, it ends once it has caught up.
    pub(super) fn feed(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        id: PartitionId,
    ) -> watch::Receiver<Progress> {
        let mut feeds = activity.feeds.lock();
        if let Some(cursor) = feeds.cursors.get(&id) {
            return cursor.clone();
        }
        let (reached, cursor) = watch::channel(Progress::default());
        feeds.cursors.insert(id, cursor.clone());
        self.machines.spawn_for(
            activity,
            Feed { coordinator: self.clone(), activity: activity.clone(), id, reached }.run(),
        );
        cursor
    }

    /// Keeps all feeds of a queue running for a while. A queue in memory has none.
    pub(super) fn follow(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        queue: &Definition,
    ) -> Vec<watch::Receiver<Progress>> {
        self.follow_for(activity, queue, Duration::ZERO)
    }

    /// The same for a request that waits up to `wait`.
    pub(super) fn follow_for(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        queue: &Definition,
        wait: Duration,
    ) -> Vec<watch::Receiver<Progress>> {
        let mut feeds = activity.feeds.lock();
        feeds.wanted_until = feeds.wanted_until.max(Some(Instant::now() + wait + LINGER));
        drop(feeds);
        queue.log_partitions().map(|id| self.feed(activity, id)).collect()
    }
}

/// What a feed does before its next read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    /// It waits for records.
    Wait,
    /// It has records to read, and waits only for the memory of the read.
    Read,
    /// It waits for room in the index.
    Pause,
    /// Its last read failed. The next one may wait long for the bucket, so it takes no memory from other feeds.
    Retry,
}

/// One part of a read, for the coordinator.
struct Step {
    /// The offset at which it begins.
    from: u64,
    log_start: u64,
    selections: Vec<Selection>,
    /// Where the next read continues, if this is the last part.
    next: Option<u64>,
}

impl Step {
    fn add_to(&self, partition: &mut PartitionQueue, options: &Options, now: Now) -> Next {
        if partition.cursor() < self.from {
            return Next::Wait;
        }
        // First, because reading on would pass the deleted offsets without counting them.
        partition.trim(self.log_start, now);
        if !self.selections.iter().all(|selection| selection.add_to(partition, options, now)) {
            return Next::Pause;
        }
        if let Some(next) = self.next {
            partition.index(&[], now.wall_ms, next, options, now);
        }
        Next::Read
    }
}

fn has_long_journal(partition: &PartitionQueue) -> bool {
    !partition.is_empty() && partition.journal_bytes() > MAX_JOURNAL_BYTES
}

struct Feed {
    coordinator: Arc<Coordinator>,
    activity: Arc<Activity>,
    id: PartitionId,
    reached: watch::Sender<Progress>,
}

impl Feed {
    async fn run(self) {
        let (mut retry, mut cursor, mut next) = (BACKOFF.start(), None, Next::Wait);
        let mut reopened = self.activity.reopened.subscribe();
        loop {
            if cursor.is_some() && self.coordinator.catalog.is_mirrored(self.id.topic) {
                if !Box::pin(self.wait_for_promotion(cursor)).await {
                    return;
                }
                // The mirror may have moved the queue's start meanwhile.
                (cursor, next) = (None, Next::Wait);
                continue;
            }
            if next == Next::Pause && Box::pin(self.wait_for_room()).await.is_err() {
                tokio::time::sleep(retry.next_delay()).await;
                continue;
            }
            let wait = match cursor {
                Some(from) if next == Next::Wait => self.wait_locally(from, &mut reopened).await,
                _ => Duration::ZERO,
            };
            let queue = self.coordinator.machines.definition_for(&self.activity).ok();
            let Some(queue) = queue.filter(|queue| queue.topic(self.id.topic).is_some()) else {
                self.activity.feeds.lock().cursors.remove(&self.id);
                return;
            };
            let step = match cursor {
                None => Box::pin(self.open(&queue)).await.map(|at| (at, Next::Wait)),
                Some(from) => Box::pin(self.read(&queue, from, wait, next, &mut reopened)).await,
            };
            self.activity.feeds.lock().note(self.id, step.as_ref().err());
            next = Next::Wait;
            match step {
                Ok((at, then)) if at != cursor || then == Next::Pause => {
                    (cursor, next) = (at, then);
                    retry.reset();
                    self.reached.send_replace(Progress { cursor, paused: false });
                    continue;
                }
                Ok(_) => {}
                Err(error) => {
                    next = Next::Retry;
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

    /// Reads nothing from a mirror topic, so that no message expires or moves before the queue can deliver it. Returns false,
    /// and ends the feed, once no request wants it.
    async fn wait_for_promotion(&self, cursor: Option<u64>) -> bool {
        let waiting = RequestError::read_only("deliver messages", "a topic is a mirror that is not promoted");
        self.activity.feeds.lock().note(self.id, Some(&waiting));
        self.reached.send_replace(Progress { cursor, paused: true });
        loop {
            {
                let mut feeds = self.activity.feeds.lock();
                if !feeds.is_wanted() || self.coordinator.node.stopping().is_cancelled() {
                    feeds.cursors.remove(&self.id);
                    return false;
                }
            }
            let is_promoted = || !self.coordinator.catalog.is_mirrored(self.id.topic);
            if self.coordinator.metadata.wait_until(Deadline::within(POLL), is_promoted).await {
                self.reached.send_replace(Progress::default());
                return true;
            }
        }
    }

    async fn wait_for_room(&self) -> Result<(), RequestError> {
        let (name, id, reached) = (self.activity.name.clone(), self.id, self.reached.clone());
        // The coordinator sets the flag, so a request that follows the settlement which made room waits for the read.
        let has_room = self.activity.handle.park(self.activity.name.clone(), move |machine| {
            let partition = machine.store.partition(&name, id);
            let paused = partition.is_some_and(|p| !p.should_resume() || has_long_journal(p));
            reached.send_if_modified(|progress| std::mem::replace(&mut progress.paused, paused) != paused);
            (!paused).then_some(())
        });
        has_room.await
    }

    /// The memory for a large read. A read that may have to wait for records, or for little room, gets none.
    async fn reserve(&self, wait: Duration, after: Next) -> Option<Charge> {
        let (budget, bytes) = (&self.coordinator.large_reads, LARGE_READ_BYTES as usize);
        match after {
            // The holders may be waiting for a broker that does not respond.
            Next::Read => tokio::time::timeout(POLL, budget.charge(None, bytes)).await.ok(),
            Next::Wait if wait.is_zero() => budget.try_charge(None, bytes),
            Next::Wait | Next::Pause | Next::Retry => None,
        }
    }

    /// Waits for records if this broker serves the partition, because a waiting fetch takes several times the memory.
    /// Returns how long the next read may wait.
    async fn wait_locally(&self, from: u64, reopened: &mut watch::Receiver<()>) -> Duration {
        let wait = self.activity.feeds.lock().wanted_for().min(MAX_WAIT);
        if wait.is_zero() {
            return wait;
        }
        let Some(log) =
            self.coordinator.ownership.owned().log(self.id).filter(|log| log.state() == LogState::Serving)
        else {
            return wait;
        };
        tokio::select! {
            biased;
            () = log.wait_for_visible(signed(from), Isolation::ReadCommitted) => {}
            _ = reopened.changed() => {}
            () = tokio::time::sleep(wait) => {}
        }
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
        // The partitions of a topic are opened together. A partition or topic that is created later is read from its start.
        let is_later = knows_topic || start::is_created_later(queue, id.topic);
        let spec = match queue.record.config.start_at.filter(|_| !is_later) {
            Some(StartAt::Latest) => OffsetSpec::Latest,
            Some(StartAt::Timestamp(ms)) => OffsetSpec::Timestamp(ms),
            Some(StartAt::Earliest) | None => OffsetSpec::Earliest,
        };
        let mut starts = vec![(id, 0)];
        // From offset 0, everything that was deleted before this moment is counted. That is right if the topic was whole
        // when the queue got it.
        let is_whole =
            !self.coordinator.catalog.is_mirrored(id.topic) && (is_later || start::has_whole_topics(queue));
        if spec != OffsetSpec::Earliest || !is_whole {
            let queries: Vec<_> =
                queue.partitions().filter(|p| p.topic == id.topic).map(|p| (p, spec)).collect();
            let found =
                self.coordinator.reads.partition_offsets(&ctx, &queries).await.into_iter().zip(queries);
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
            (Changes::of(machine.store.drain(&name), name), cursor)
        });
        opened.await
    }

    /// Reads from `from` on. Returns the queue's cursor, or `None` if the partition is not open.
    async fn read(
        &self,
        queue: &Definition,
        from: u64,
        wait: Duration,
        after: Next,
        reopened: &mut watch::Receiver<()>,
    ) -> Result<(Option<u64>, Next), RequestError> {
        let Some(topic) = queue.topic(self.id.topic) else { return Ok((None, Next::Wait)) };
        let charge = self.reserve(wait, after).await;
        let ctx = waiting_context(wait);
        let max_bytes = if charge.is_some() { LARGE_READ_BYTES } else { SMALL_READ_BYTES };
        let Read { chunks, next, log_start, has_more } = tokio::select! {
            biased;
            read = self.coordinator.bodies.read_records(&ctx, (topic, self.id), from, max_bytes, wait) => read?,
            _ = reopened.changed(), if !wait.is_zero() => return Ok((None, Next::Wait)),
        };
        if self.coordinator.catalog.is_mirrored(self.id.topic) {
            return Ok((Some(from), Next::Wait));
        }
        // The options may have changed during the wait.
        let options = self
            .coordinator
            .machines
            .definition_for(&self.activity)
            .map_or_else(|_| queue.options.clone(), |now| now.options);
        let recipient = headers::recipient(queue.name(), &queue.options);
        let mut selector = Selector { chunks: chunks.into(), from };
        loop {
            let (from, selections) = (selector.from, selector.step(recipient, &options));
            let is_last = selector.chunks.is_empty();
            let step = Step { from, log_start, selections, next: is_last.then_some(next) };
            match self.index(step, options.clone()).await? {
                Some((_, Next::Read)) if !is_last => {}
                Some((cursor, Next::Read)) if !has_more => return Ok((Some(cursor), Next::Wait)),
                Some((cursor, then)) => return Ok((Some(cursor), then)),
                None => return Ok((None, Next::Wait)),
            }
        }
    }

    /// Returns the queue's cursor afterwards, unless the partition is not open. It does not wait for the write, so that the next
    /// records can join the following one.
    async fn index(&self, step: Step, options: Arc<Options>) -> Result<Option<(u64, Next)>, RequestError> {
        let (id, can_store) = (self.id, !self.activity.handle.disks_are_full());
        let waiting = self.activity.waiting_receives.clone();
        let indexed = self.activity.apply_ahead(step_context().deadline, move |machine, name, now| {
            if let Some(queue) = machine.store.queue_mut(&name) {
                waiting.report(queue, &options);
            }
            let mut stores = false;
            let outcome = machine.with_memory(&name, id, |partition| {
                let next = step.add_to(partition, &options, now);
                let is_long = has_long_journal(partition);
                stores = is_long && can_store;
                (partition.cursor(), if is_long && !can_store { Next::Pause } else { next })
            });
            // The leases of consumers are stored in the same write as the messages that they are for.
            if let Some(queue) =
                machine.store.queue_mut(&name).filter(|queue| can_store && queue.needs_dispatch(&options))
            {
                stores |= queue.dispatch(&options, now);
            }
            // Few events stay in the journal until the next grant or tick, which saves a write before each delivery.
            let records = if stores { machine.store.drain(&name) } else { Vec::new() };
            (Changes::of(records, name), outcome)
        });
        indexed.await
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::BoxFuture};
    use tidemill_broker_base::{api::Received, coordinator::test_support::NOW, node::test_support::system};
    use tidemill_partition_log::StoredBatch;
    use tidemill_record::{BatchBuilder, Compression, Limits};
    use tidemill_types::Offset;

    use super::*;
    use crate::{
        bodies::chunk::Chunk,
        calls::{requests::Receive, wire::LastField},
        coordinator::test_support::SteppedQueue,
    };

    const BODY: &[u8] = b"job";

    /// A receive that has found the queue empty, and waits at the coordinator.
    fn waiting_receive(queue: &mut SteppedQueue) -> BoxFuture<'static, Result<Received, RequestError>> {
        let (coordinator, activity) = (queue.coordinator.clone(), queue.activity.clone());
        let request = Receive {
            topic: queue.hosted.partition().topic,
            max_messages: 1,
            max_bytes: 1 << 20,
            wait_ms: 60_000,
            lease_ms: None,
            attempt: 1,
            spread_groups: LastField(false),
        };
        let mut receive = async move { coordinator.deliver(&system(), &activity, request).await }.boxed();
        assert!(queue.runner.run(&mut queue.machine, &mut receive).0.is_none());
        receive
    }

    /// The feed has read the first message, and has queued the operation that indexes it.
    fn indexing(queue: &SteppedQueue) -> BoxFuture<'static, Result<Option<(u64, Next)>, RequestError>> {
        queue.store_body(BODY);
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        builder.append(NOW.wall_ms, None, Some(BODY), &[]).unwrap();
        let bytes = builder.finish(Compression::None, None).unwrap();
        let batch = StoredBatch { base_offset: Offset(0), append_time_ms: NOW.wall_ms, bytes };
        let mut selector = Selector { chunks: [Arc::new(Chunk::decode(&batch).unwrap())].into(), from: 0 };
        let options = queue.hosted.options();
        let step =
            Step { from: 0, log_start: 0, selections: selector.step(options.id, &options), next: Some(1) };
        let feed = Feed {
            coordinator: queue.coordinator.clone(),
            activity: queue.activity.clone(),
            id: queue.hosted.partition(),
            reached: watch::Sender::new(Progress::default()),
        };
        let mut indexed = async move { feed.index(step, options).await }.boxed();
        assert!((&mut indexed).now_or_never().is_none());
        indexed
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_receive_is_leased_in_the_write_that_indexes_the_message() {
        let mut queue = SteppedQueue::open();
        let mut receive = waiting_receive(&mut queue);
        let _indexed = indexing(&queue);

        let entry = queue.runner.apply(&mut queue.machine);
        assert!((&mut receive).now_or_never().is_none(), "the lease is not durable yet");
        assert_eq!(entry.finish(), 1, "one write has the message and its lease");
        let messages = receive.now_or_never().expect("the receive needs no second entry").unwrap().messages;
        let delivered: Vec<_> = messages.iter().map(|m| (m.offset, m.deliveries, &m.body[..])).collect();
        assert_eq!(delivered, [(Offset(0), 1, BODY)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_feed_continues_while_the_write_of_its_messages_is_in_flight() {
        let mut queue = SteppedQueue::open();
        let _receive = waiting_receive(&mut queue);
        let indexed = indexing(&queue);

        let entry = queue.runner.apply(&mut queue.machine);
        let position = indexed.now_or_never().expect("the feed does not wait for the write").unwrap();
        assert!(position == Some((1, Next::Read)));
        assert_eq!(entry.finish(), 1);
    }
}
