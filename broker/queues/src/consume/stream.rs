//! A consumer of a stream. Its task reads only what the prefetch allows, and settling a delivery only makes room for another.

use std::{
    collections::VecDeque,
    convert::Infallible,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::{Permission, Receiving, RequestContext, Resource, authorize},
    api::{Record, StreamConsumerSpec},
    deadline::Deadline,
    error::RequestError,
    memory::{Charge, Holder, Pool},
    metadata::UsagePath,
    metrics::usage::{Direction, Place, UsageMeter},
    names::group_name,
};
use tidemill_broker_topics::messages::Cursor;
use tidemill_types::{Offset, PartitionId};
use tokio::{
    sync::Notify,
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{Consumers, inbox::Inbox};
use crate::catalog::definition::unknown_queue;

/// The memory of the task and its running fetch.
const TASK_BYTES: usize = 16 << 10;
/// The memory of an unsettled delivery on its channel.
const TAG_BYTES: usize = 40;
/// The unsettled deliveries that a new consumer has memory for.
const FIRST_WINDOW: usize = 128;

/// A record that waits for the front.
pub(super) type Ready = (Offset, Record, Charge);

/// Dropping it stops the task.
pub(super) struct StreamConsumer {
    pub(super) feed: Arc<Feed>,
    task: JoinHandle<()>,
    _listed: Receiving,
}

impl Drop for StreamConsumer {
    fn drop(&mut self) {
        self.task.abort();
        self.feed.state.lock().ready = None;
    }
}

/// What a consumer's task and its channel share. The consumer's unsettled deliveries keep it, and so its memory.
pub(super) struct Feed {
    pub(super) id: u64,
    inbox: Arc<Inbox>,
    prefetch: usize,
    state: Mutex<FeedState>,
    /// Wakes the task.
    room: Notify,
}

struct FeedState {
    /// `None` once the consumer is cancelled.
    ready: Option<VecDeque<Ready>>,
    unsettled: usize,
    /// The part of the prefetch that `memory` covers.
    window: usize,
    memory: Charge,
    ended: Option<RequestError>,
    /// That of the records in `ready`. Each read replaces it, because the partition can move to another zone.
    meter: UsageMeter,
}

fn consumer_bytes(window: usize) -> usize {
    TASK_BYTES + window * TAG_BYTES
}

/// Copies a record's contents, so that it does not keep a whole fetch in memory.
fn detach(record: &mut Record) {
    let headers = record.headers.iter_mut().map(|header| &mut header.value);
    for bytes in headers.chain([&mut record.key, &mut record.value]).flatten() {
        *bytes = Bytes::copy_from_slice(bytes);
    }
}

impl Feed {
    /// The next record, which is then unsettled, or why the consumer has ended.
    pub(super) fn take(&self) -> Result<Option<Ready>, RequestError> {
        let mut state = self.state.lock();
        let Some(next) = state.ready.as_mut().and_then(VecDeque::pop_front) else {
            self.room.notify_one();
            return state.ended.clone().map_or(Ok(None), Err);
        };
        state.unsettled += 1;
        state.meter.count_records([&next.1]);
        Ok(Some(next))
    }

    pub(super) fn settle_one(&self) {
        self.state.lock().unsettled -= 1;
        self.room.notify_one();
    }

    /// How many records the task may add now.
    fn credit(&self) -> usize {
        let mut state = self.state.lock();
        let Some(ready) = state.ready.as_mut().filter(|ready| ready.is_empty()) else { return 0 };
        ready.shrink_to_fit();
        let wider = (2 * state.window).min(self.prefetch);
        if state.unsettled == state.window && state.memory.try_resize_spare(consumer_bytes(wider)) {
            state.window = wider;
        }
        state.window - state.unsettled
    }

    async fn fill(
        &self,
        mut cursor: Cursor,
        pool: &Pool,
        holder: Option<&Holder>,
        new_meter: impl Fn() -> UsageMeter,
    ) -> Result<Infallible, RequestError> {
        // Memory for a number of records that are to be read again.
        let mut reserved: Option<(usize, Charge)> = None;
        loop {
            let (has_memory, credit) = (cursor.yield_memory(), self.credit());
            if credit == 0 {
                tokio::select! {
                    biased;
                    () = self.room.notified() => {}
                    () = sleep(Cursor::YIELD_AFTER), if has_memory => {}
                }
                continue;
            }
            let (count, mut charge) = reserved.take().unwrap_or_else(|| (credit, Charge::default()));
            let mut records = cursor.read(count).await?;
            let Some(&(first, _)) = records.first() else { continue };
            let bytes = records.iter().map(|(_, record)| record.memory()).sum();
            if charge.bytes() < bytes {
                drop(charge);
                let mut charging = Box::pin(pool.charge(holder, bytes));
                let Ok(granted) = timeout(Cursor::YIELD_AFTER, &mut charging).await else {
                    // A client that does not read must not keep the memory with which others fetch.
                    let count = records.len();
                    drop(records);
                    cursor.seek(first);
                    reserved = Some((count, charging.await));
                    continue;
                };
                charge = granted;
            }
            records.iter_mut().for_each(|(_, record)| detach(record));
            let meter = new_meter();
            self.state.lock().meter = meter;
            if let Some(ready) = &mut self.state.lock().ready {
                for (offset, record) in records {
                    let own = charge.split(record.memory());
                    ready.push_back((offset, record, own));
                }
            }
            self.inbox.signal(self.id);
        }
    }
}

impl Consumers {
    /// Finds the start of a consumer, and spawns its task. It ends with `UNKNOWN_QUEUE` when the stream is deleted.
    pub(super) async fn start_stream(
        self: &Arc<Self>,
        ctx: &RequestContext,
        spec: StreamConsumerSpec,
        inbox: Arc<Inbox>,
    ) -> Result<StreamConsumer, RequestError> {
        ctx.require_queue(Permission::Read, &spec.stream)?;
        authorize(ctx, Permission::Read, Resource::Topic(&spec.stream))?;
        let (name, prefetch) = (group_name(&spec.stream)?, usize::from(spec.prefetch.get()));
        let (topic, window) = (self.catalog.stream(&name)?.id, prefetch.min(FIRST_WINDOW));
        let memory = self.node.pools().channels.try_charge(ctx.holder.as_ref(), consumer_bytes(window));
        let memory = memory
            .ok_or_else(|| RequestError::overloaded("there is no memory for another consumer of a stream"))?;
        let partition = (PartitionId { topic, index: 0 }, spec.stream.into());
        let cursor = Cursor::open(self.messages.clone(), ctx, partition, spec.start).await?;
        let state = Mutex::new(FeedState {
            ready: Some(VecDeque::new()),
            unsettled: 0,
            window,
            memory,
            ended: None,
            meter: UsageMeter::default(),
        });
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let feed = Arc::new(Feed { id, inbox, prefetch, state, room: Notify::new() });
        let listed = ctx.subscribes_to_queue(&name, topic.0);
        let (consumers, fed, holder) = (self.clone(), feed.clone(), ctx.holder.clone());
        let ctx = ctx.clone();
        let task = tokio::spawn(async move {
            let new_meter = || {
                let path = UsagePath::Owner(PartitionId { topic, index: 0 });
                consumers.metadata.usage_meter(&ctx, Place::Topic(name.as_str()), Direction::Read, path)
            };
            let is_gone = || !consumers.catalog.stream(&name).is_ok_and(|current| current.id == topic);
            let why = tokio::select! {
                biased;
                true = consumers.metadata.wait_until(Deadline::NONE, is_gone) => unknown_queue(&name),
                Err(error) = fed.fill(cursor, &consumers.node.pools().responses, holder.as_ref(), new_meter) => {
                    tracing::warn!(stream = %name, %error, "cancelling a consumer that cannot read its stream");
                    error
                }
            };
            fed.state.lock().ended = Some(why);
            fed.inbox.signal(id);
        });
        Ok(StreamConsumer { feed, task, _listed: listed })
    }
}
