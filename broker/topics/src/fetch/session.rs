//! Remembers a consumer's partitions between fetches, so that a fetch reads only those that have changed.
//!
//! A partition whose consumer has reached its end is *idle*: it is not read again until its high watermark moves, its log stops,
//! or the consumer changes its position. A session is only a cache. All records pass through an ordinary fetch with its checks,
//! and every partition is read again if the metadata, the user's access or the proof of ownership has changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    future::{AbortHandle, BoxFuture, abortable},
    stream::FuturesUnordered,
};
use tidemill_broker_base::{
    access::RequestContext,
    api::{FetchPartition, FetchedPartition, Isolation},
    limits,
    memory::Charge,
};
use tidemill_partition_log::PartitionLog;
use tidemill_types::{Epoch, Offset, Revision, TopicId};
use tokio::time::Instant;

use super::{Reads, items::Item};

/// Idle partitions are read again after this time, because a log start can move without waking them.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The memory of a partition without its topic's name: its place in two maps, and the future that waits for it.
const PARTITION_BYTES: usize = 768;

/// How a client names a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SessionTopic {
    /// By its name.
    Name(Arc<str>),
    /// By its id, so that a re-created topic does not match.
    Id(TopicId),
}

/// A topic and the index of one of its partitions.
pub type SessionKey = (SessionTopic, u32);

/// Where a consumer reads in a partition. The fields are those of [`FetchPartition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPosition {
    /// The ownership epoch that the client knows, or 0.
    pub epoch: Epoch,
    /// The first offset to return.
    pub offset: Offset,
    /// Limit for this partition; 0 selects the default.
    pub max_bytes: u32,
}

/// The offsets of a partition that a fetch has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnds {
    /// The first offset.
    pub log_start: Offset,
    /// The first offset of the oldest open transaction, or else the high watermark.
    pub last_stable_offset: Offset,
    /// The offset after the last acknowledged record.
    pub high_watermark: Offset,
}

struct Partition {
    topic: Box<str>,
    position: ReadPosition,
    /// `None` until its first result, and after an error.
    ends: Option<LogEnds>,
    /// Set while it is idle. It cancels the wait.
    idle: Option<AbortHandle>,
    /// Whether it was set since the last [`FetchSession::remove_unlisted`].
    is_listed: bool,
}

/// The partitions of one consumer. See [`Reads::fetch_in_session`].
pub struct FetchSession {
    partitions: BTreeMap<SessionKey, Partition>,
    /// The partitions that are neither idle nor part of the running fetch.
    due: BTreeSet<SessionKey>,
    /// The partitions of the running fetch, in the order of its items.
    reading: Vec<SessionKey>,
    /// One for each idle partition. A cancelled one returns `None`.
    waits: FuturesUnordered<BoxFuture<'static, Option<SessionKey>>>,
    /// The log of an idle partition. They all share the broker's session with the quorum.
    witness: Option<Arc<PartitionLog>>,
    /// When all partitions were last read, and the metadata of that time.
    refreshed: Option<(Instant, Revision)>,
    bytes: usize,
    charge: Charge,
}

impl Reads {
    /// An empty session, which is charged to the caller's connection.
    #[must_use]
    pub fn new_session(&self, ctx: &RequestContext) -> FetchSession {
        FetchSession {
            partitions: BTreeMap::new(),
            due: BTreeSet::new(),
            reading: Vec::new(),
            waits: FuturesUnordered::new(),
            witness: None,
            refreshed: None,
            bytes: 0,
            charge: self.node.pools().fetch_sessions.empty(ctx.holder.as_ref()),
        }
    }
}

impl FetchSession {
    /// The number of its partitions.
    #[must_use]
    pub fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Adds a partition of the topic called `name`, or changes its position. Call [`Self::reserve`] before the next fetch.
    pub fn set(&mut self, key: SessionKey, name: &str, position: ReadPosition) {
        if let Some(partition) = self.partitions.get_mut(&key) {
            partition.is_listed = true;
            if std::mem::replace(&mut partition.position, position) == position {
                return;
            }
            partition.wake();
        } else {
            self.bytes += PARTITION_BYTES + name.len();
            let partition =
                Partition { topic: name.into(), position, ends: None, idle: None, is_listed: true };
            self.partitions.insert(key.clone(), partition);
        }
        self.due.insert(key);
    }

    /// Removes a partition, if it has it.
    pub fn remove(&mut self, key: &SessionKey) {
        if let Some(mut partition) = self.partitions.remove(key) {
            partition.wake();
            self.bytes -= PARTITION_BYTES + partition.topic.len();
            self.due.remove(key);
        }
    }

    /// Removes the partitions that were not set since the last call.
    pub fn remove_unlisted(&mut self) {
        let all = self.partitions.iter_mut();
        let unlisted: Vec<SessionKey> = all
            .filter_map(|(key, partition)| (!std::mem::take(&mut partition.is_listed)).then(|| key.clone()))
            .collect();
        for key in &unlisted {
            self.remove(key);
        }
    }

    /// Charges its partitions. If they do not fit, it returns false, and the session must be dropped.
    #[must_use]
    pub fn reserve(&mut self) -> bool {
        self.partitions.len() <= limits::MAX_FETCH_PARTITIONS
            && (self.bytes == self.charge.bytes() || self.charge.try_resize_spare(self.bytes))
    }

    /// The offset from which a partition is read.
    #[must_use]
    pub fn offset(&self, key: &SessionKey) -> Option<Offset> {
        Some(self.partitions.get(key)?.position.offset)
    }

    /// The offsets in the latest result of a partition.
    #[must_use]
    pub fn ends(&self, key: &SessionKey) -> Option<LogEnds> {
        self.partitions.get(key)?.ends
    }

    /// Prepares a fetch, and ends the idleness of all partitions unless their latest results still hold.
    pub(super) fn begin(&mut self, reads: &Reads, ctx: &RequestContext) {
        // A fetch that failed has left its partitions here.
        self.due.extend(self.reading.drain(..));
        let (now, revision) = (Instant::now(), reads.metadata.mirror().table().last_change());
        let is_current =
            self.refreshed.is_some_and(|(at, seen)| seen == revision && now < at + REFRESH_INTERVAL)
                && self.witness.as_ref().is_none_or(|log| log.has_valid_session())
                && !ctx.principal.is_revoked();
        if is_current {
            return;
        }
        (self.refreshed, self.witness) = (Some((now, revision)), None);
        self.waits.clear();
        for (key, partition) in &mut self.partitions {
            if partition.idle.take().is_some() {
                self.due.insert(key.clone());
            }
        }
    }

    /// Adds the partitions that have to be read to the running fetch.
    pub(super) fn take_due(&mut self, mut add: impl FnMut(FetchPartition)) {
        while let Some(Some(woken)) = self.waits.next().now_or_never() {
            self.mark_due(woken);
        }
        while let Some(key) = self.due.pop_first() {
            let Some(Partition { topic, position, .. }) = self.partitions.get(&key) else { continue };
            add(FetchPartition {
                topic: topic.to_string(),
                topic_id: if let SessionTopic::Id(id) = key.0 { Some(id) } else { None },
                partition: key.1,
                epoch: position.epoch,
                offset: position.offset,
                max_bytes: position.max_bytes,
            });
            self.reading.push(key);
        }
    }

    /// Whether [`Self::changed`] can resolve.
    pub(super) fn has_idle(&self) -> bool {
        !self.waits.is_empty()
    }

    /// Waits until an idle partition has changed. Returns `None` if there is none.
    pub(super) async fn changed(&mut self) -> Option<()> {
        let woken = self.waits.next().await?;
        self.mark_due(woken);
        Some(())
    }

    fn mark_due(&mut self, woken: Option<SessionKey>) {
        if let Some(key) = woken
            && let Some(partition) = self.partitions.get_mut(&key)
        {
            partition.idle = None;
            self.due.insert(key);
        }
    }

    /// Ends the running fetch. Returns the results that tell the client something new, in the order of their keys.
    pub(super) fn finish(&mut self, items: Vec<Item>) -> Vec<(SessionKey, FetchedPartition)> {
        let mut results = Vec::new();
        for (key, item) in std::mem::take(&mut self.reading).into_iter().zip(items) {
            let Some(partition) = self.partitions.get_mut(&key) else { continue };
            let offset = partition.position.offset;
            if let Some(log) = item.log_at_its_end().filter(|log| log.has_valid_session()).cloned() {
                self.witness = Some(log.clone());
                let (wait, handle) =
                    abortable(async move { log.wait_for_visible(offset, Isolation::ReadUncommitted).await });
                let key = key.clone();
                self.waits.push(Box::pin(wait.map(|woken| woken.ok().map(|()| key))));
                partition.idle = Some(handle);
            } else {
                self.due.insert(key.clone());
            }
            let found = item.into_response();
            let ends = found.error.is_none().then_some(LogEnds {
                log_start: found.log_start,
                last_stable_offset: found.last_stable_offset,
                high_watermark: found.high_watermark,
            });
            let has_moved = std::mem::replace(&mut partition.ends, ends) != ends;
            let has_content = !found.batches.is_empty() || found.gap.is_some() || found.next_offset > offset;
            if has_moved || has_content || found.error.is_some() {
                results.push((key, found));
            }
        }
        results.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        results
    }
}

impl Partition {
    fn wake(&mut self) {
        if let Some(wait) = self.idle.take() {
            wait.abort();
        }
    }
}
