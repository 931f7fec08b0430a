//! What the queues of a partition still need. The default retention waits for them, and a topic's own retention does not.

use std::sync::Weak;

use futures::future::BoxFuture;
use tidemill_types::{Offset, PartitionId, TopicConfig};

use crate::LogContext;

/// Knows how far the queues of a partition have come.
///
/// # Contract
/// `first_unsettled` MUST count every queue that was created before the call, and MUST fail if it cannot ask one of them.
pub trait QueueProgress: Send + Sync + 'static {
    /// The first offset that a queue has not settled, or `None` if no queue keeps records of the partition.
    fn first_unsettled(&self, partition: PartitionId) -> BoxFuture<'_, Result<Option<Offset>, String>>;
}

impl LogContext {
    /// Call it before a log is opened. Until then, no partition has a queue. Only the first call has an effect.
    pub fn connect_queues(&self, queues: Weak<dyn QueueProgress>) {
        self.queues.get_or_init(|| queues);
    }

    /// The first offset that retention by time must keep for a queue. If that is unknown, it must keep everything.
    pub(crate) async fn needed_from(&self, partition: PartitionId, topic: &TopicConfig) -> Option<Offset> {
        if topic.retention_ms.is_some() {
            return None;
        }
        // The queues are gone only while the broker stops.
        let Some(queues) = self.queues.get()?.upgrade() else { return Some(Offset(0)) };
        queues.first_unsettled(partition).await.unwrap_or_else(|error| {
            tracing::warn!(%partition, error, "retention cannot ask the partition's queues; will retry");
            Some(Offset(0))
        })
    }
}
