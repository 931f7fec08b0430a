//! Describes how a queue's workers are doing.

use tidemill_broker_base::{
    access::RequestContext,
    api::{PartitionWork, WorkReport},
    error::RequestError,
};
use tidemill_types::GroupName;

use super::Coordinator;
use crate::calls::requests::NoteStream;

/// The most partitions in a report.
const MAX_PARTITIONS: usize = 100;

impl Coordinator {
    /// Lists or removes a stream of a named worker.
    pub(crate) async fn note_stream(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        NoteStream { worker, stream, is_open }: NoteStream,
    ) -> Result<(), RequestError> {
        let activity = self.machines.activity(name, ctx.deadline).await?;
        self.workers.lock().note_stream((name.clone(), activity.queue_id), (worker, stream), is_open);
        Ok(())
    }

    /// Runs a `ReadWork`. The requesting broker applies its caller's grants.
    pub(crate) async fn work_report(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<WorkReport, RequestError> {
        let activity = self.machines.activity(name, ctx.deadline).await?;
        let definition = self.machines.definition_for(&activity)?;
        let read = activity.observe(ctx.deadline, move |store, name, now| {
            let Some(queue) = store.queue(name) else { return WorkReport::default() };
            let mut partitions = Vec::new();
            for (id, partition) in queue.partitions.iter().filter(|(_, partition)| partition.has_work()) {
                let Some(topic) = definition.topic(id.topic) else { continue };
                let since_ms = partition.stalled_since_ms().unwrap_or(now.wall_ms);
                partitions.push(PartitionWork {
                    topic: topic.name.to_string(),
                    partition: id.index,
                    stalled_ms: now.wall_ms.max(since_ms).abs_diff(since_ms),
                    worst_message: partition.worst_message(),
                });
            }
            partitions.sort_by_key(|partition| std::cmp::Reverse(partition.stalled_ms));
            partitions.truncate(MAX_PARTITIONS);
            WorkReport { failures: queue.failures(), workers: Vec::new(), partitions }
        });
        let report = read.await?;
        Ok(WorkReport { workers: self.workers.lock().list(&(name.clone(), activity.queue_id)), ..report })
    }
}
