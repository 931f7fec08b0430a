//! Who still needs the records of a partition. A topic's own limits always apply, but these two deletions wait:
//!
//! ```text
//! the default retention     for the queues, until they have settled a record
//! delete on acknowledgement for the queues, and for the consumer groups until the default retention has passed
//! ```

use std::{ops::Range, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    access::RequestContext,
    api::Isolation,
    deadline::Deadline,
    error::RequestError,
    metadata::{is_awaited, retention_floors::queue_floor_ms},
};
use tidemill_partition_log::{FetchError, PartitionLog, QueueProgress};
use tidemill_types::{GroupName, Offset, PartitionId, gate::Cause};

use super::{Sends, window};
use crate::{calls::requests::Needed, records::signed};

/// Timeout for the queues of one partition. Retention in other partitions may be waiting.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A reader for which a topic keeps records. The order of the variants is the format between brokers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Keeper {
    /// A queue.
    Queue(GroupName),
    /// A consumer group.
    Group(GroupName),
}

/// The records that a queue has not settled: some runs, and all from an offset on.
pub(super) struct Unsettled {
    queue: GroupName,
    pub(super) runs: Vec<Range<Offset>>,
    pub(super) from: Offset,
}

impl Unsettled {
    fn first(&self) -> Offset {
        self.runs.first().map_or(self.from, |run| run.start)
    }
}

impl QueueProgress for Sends {
    fn first_unsettled(&self, id: PartitionId) -> BoxFuture<'_, Result<Option<Offset>, String>> {
        Box::pin(async move {
            let ctx = &RequestContext::system(Deadline::within(TIMEOUT));
            self.metadata.refresh_metadata(ctx).await.map_err(|error| error.to_string())?;
            let queues =
                self.unsettled(ctx, id, Cause::Retention).await.map_err(|error| error.to_string())?;
            let protected = self.first_above_floor(id).await.map_err(|error| error.to_string())?;
            Ok(queues.iter().map(Unsettled::first).chain(protected).min())
        })
    }
}

impl Sends {
    /// Asks each queue in the mirror for which a deletion with this `cause` waits.
    pub(super) async fn unsettled(
        &self,
        ctx: &RequestContext,
        id: PartitionId,
        cause: Cause,
    ) -> Result<Vec<Unsettled>, RequestError> {
        let Some(topic) = self.metadata.live_topic_name(id.topic) else { return Ok(Vec::new()) };
        let readers = self.metadata.readers(&topic).unwrap_or_default();
        let mut queues = Vec::new();
        for queue in readers.records() {
            if cause == Cause::Acknowledgement || is_awaited(queue, &topic) {
                queues.push(queue.name.clone());
            }
        }
        let mut all = Vec::new();
        for queue in queues {
            let (runs, from) = self.calls.call_queue(ctx, &queue, Needed(id)).await?;
            let runs = runs.ranges().map(|run| signed(run.start)..signed(run.end)).collect();
            all.push(Unsettled { queue, runs, from: signed(from) });
        }
        Ok(all)
    }

    /// The first record that a protected queue keeps, settled or not, because the brokers' default retention was lowered.
    async fn first_above_floor(&self, id: PartitionId) -> Result<Option<Offset>, FetchError> {
        let Some(topic) = self.metadata.live_topic_name(id.topic) else { return Ok(None) };
        let readers = self.metadata.readers(&topic).unwrap_or_default();
        let protectors =
            readers.records().filter(|queue| !tidemill_broker_base::metadata::is_read_only(queue, &topic));
        let floor_ms = protectors.filter_map(|queue| queue_floor_ms(&queue.config)).max();
        let Some(floor_ms) = floor_ms.filter(|ms| *ms > self.node.config().retention_ms) else {
            return Ok(None);
        };
        match (self.ownership.owned().log(id), self.ownership.logs().meta.confirmed_time_ms()) {
            (Some(log), Some(passed_ms)) => {
                window::appended_after(&log, passed_ms.saturating_sub_unsigned(floor_ms)).await.map(Some)
            }
            _ => Ok(Some(Offset(0))),
        }
    }

    /// The first record that is kept for a group which has read up to `committed`.
    pub(super) async fn kept_for_group(
        &self,
        log: &Arc<PartitionLog>,
        committed: Offset,
    ) -> Result<Offset, FetchError> {
        let first = committed.max(log.log_start());
        match self.default_expiry_ms(log.id()) {
            Some(expired_ms) if is_appended_by(log, first, expired_ms).await? => {
                Ok(window::appended_after(log, expired_ms).await?.max(first))
            }
            _ => Ok(first),
        }
    }

    /// The append time up to which records are surely older than the default retention.
    fn default_expiry_ms(&self, id: PartitionId) -> Option<i64> {
        let passed_ms = self.ownership.logs().meta.confirmed_time_ms()?;
        let topic = self.metadata.mirror().table().topic(id.topic)?.clone();
        Some(
            passed_ms
                .saturating_sub_unsigned(topic.config.default_retention_ms(self.node.config().retention_ms)),
        )
    }

    /// The reader without which the partition would be much smaller, if there is one.
    pub async fn main_keeper(
        &self,
        ctx: &RequestContext,
        log: &Arc<PartitionLog>,
    ) -> Result<Option<Keeper>, RequestError> {
        let id = log.id();
        let Some(name) = self.metadata.live_topic_name(id.topic) else { return Ok(None) };
        let topic = self.metadata.topic(&name)?;
        let deletes_on_ack = self.catalog.deletes_on_ack(id.topic);
        let cause = if deletes_on_ack { Cause::Acknowledgement } else { Cause::Retention };
        let queues = self.unsettled(ctx, id, cause).await?;
        let slowest = queues.into_iter().map(|queue| (queue.first(), Keeper::Queue(queue.queue))).min();
        let Some(mut slowest) = slowest.filter(|_| !log.write_mode().is_mirror()) else { return Ok(None) };
        let is_keeping = if deletes_on_ack {
            if let Some((offset, group)) = self.calls.slowest_groups(ctx, &[id]).await?.remove(&id) {
                slowest = slowest.min((offset.max(log.log_start()), Keeper::Group(group)));
            }
            slowest.0.0 <= log.log_start().0.midpoint(log.high_watermark().0)
        } else if let Some(expired_ms) = self.default_expiry_ms(log.id())
            && topic.deletes
            && topic.has_default_retention
        {
            let is_overdue = is_appended_by(log, slowest.0.max(log.log_start()), expired_ms).await;
            is_overdue.map_err(|e| self.ownership.read_error(&topic, id, &e))?
        } else {
            false
        };
        Ok(is_keeping.then_some(slowest.1))
    }
}

/// Whether the first record from `offset` on was appended at or before `time_ms`.
async fn is_appended_by(log: &Arc<PartitionLog>, offset: Offset, time_ms: i64) -> Result<bool, FetchError> {
    if offset >= log.high_watermark() {
        return Ok(false);
    }
    let read = log.read_with(offset, 1, Isolation::ReadUncommitted).await?;
    // A marker has no batch, and says nothing about the records after it.
    Ok(read.batches.first().is_none_or(|batch| batch.append_time_ms <= time_ms))
}
