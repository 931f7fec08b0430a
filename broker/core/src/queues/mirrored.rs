//! Queues on mirror topics. They deliver nothing and read nothing until promotion, and start where the source's queue does.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_queue::{Now, Options, PartitionQueue};
use tidemill_types::{GroupName, Offset, PartitionId, TopicId, mirror};

use super::{Queues, activity::Activity, bodies::unsigned, machine::Changes, requests::CopyStarts};
use crate::{access::RequestContext, error::RequestError};

/// The longest that a copy waits for a coordinator. The next round brings newer offsets anyway.
const COPY_TIMEOUT: Duration = Duration::from_secs(4);

/// Moves an empty queue forward without counting the offsets, which the source's queue has dealt with.
pub(super) fn skip_to(partition: &mut PartitionQueue, offset: u64, now: Now) {
    partition.index(&[], now.wall_ms, offset, &Options::default(), now);
}

impl Queues {
    /// Whether it is a mirror topic that is not promoted.
    pub(super) fn is_mirrored(&self, topic: TopicId) -> bool {
        self.metadata.mirror().table().topic(topic).is_some_and(|topic| mirror::is_mirrored(&topic.config))
    }

    /// Whether a stored queue reads such a topic.
    pub(super) fn reads_mirror(&self, name: &GroupName) -> bool {
        let table = self.metadata.mirror().table();
        let Some(queue) = table.group(name) else { return false };
        crate::metadata::listed_topics(queue).any(|topic| {
            let topic =
                tidemill_types::TopicName::new(topic).ok().and_then(|name| table.topic_by_name(&name));
            topic.is_some_and(|topic| mirror::is_mirrored(&topic.config))
        })
    }

    /// Fails with `TOPIC_READ_ONLY` if the queue reads such a topic. Its source decides which messages the queue has.
    pub(super) fn check_not_mirrored(&self, name: &GroupName, command: &str) -> Result<(), RequestError> {
        if !self.reads_mirror(name) {
            return Ok(());
        }
        Err(RequestError::read_only(
            &format!("{command} queue {name}"),
            "it reads a mirror topic that is not promoted",
        ))
    }

    /// Makes a queue start at these offsets in the topics that it reads, and returns those topics.
    pub(crate) fn copy_starts<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        name: &'a GroupName,
        starts: Vec<(PartitionId, Offset)>,
    ) -> BoxFuture<'a, Result<BTreeSet<TopicId>, RequestError>> {
        Box::pin(async move {
            let read: BTreeSet<TopicId> =
                self.stored_definition(name)?.topics.iter().map(|topic| topic.id).collect();
            let starts: Vec<(PartitionId, u64)> = starts
                .into_iter()
                .filter(|(id, _)| read.contains(&id.topic))
                .map(|(id, at)| (id, unsigned(at)))
                .collect();
            if !starts.is_empty() {
                let ctx = ctx.with_deadline(ctx.deadline.at_most(COPY_TIMEOUT));
                self.call_queue(&ctx, name, CopyStarts(starts)).await?;
            }
            Ok(read)
        })
    }

    /// At the coordinator. It checks the topics in the metadata that also ends the pause, so a late copy cannot move a queue
    /// that already delivers.
    pub(super) async fn store_starts(
        &self,
        ctx: &RequestContext,
        activity: &Activity,
        starts: Vec<(PartitionId, u64)>,
    ) -> Result<(), RequestError> {
        let (opening, metadata) = (activity.opening(&self.definition_for(activity)?), self.metadata.clone());
        let stored = activity.apply(ctx.deadline, move |machine, name, now| {
            let (mut records, mut is_complete) = (Vec::new(), true);
            for (id, start) in starts {
                let log_start = {
                    let table = metadata.mirror().table();
                    let follows =
                        table.topic(id.topic).is_some_and(|topic| mirror::is_mirroring(&topic.config));
                    table.partition(id).filter(|_| follows).map(|partition| unsigned(partition.log_start))
                };
                let Some(start) = log_start.map(|log_start| start.max(log_start)) else {
                    is_complete = false;
                    continue;
                };
                match machine.store.partition_mut(&name, id) {
                    Some(partition) if partition.is_empty() && partition.cursor() <= start => {
                        skip_to(partition, start, now);
                    }
                    // After a failback it still has the messages that were left when the other cluster took over.
                    _ => {
                        records.extend(machine.store.retire(&name, id, false));
                        machine.open(&name, (id, start), opening, now);
                    }
                }
            }
            records.extend(machine.store.drain(&name));
            (Changes { records, touched: vec![name] }, is_complete)
        });
        if stored.await? {
            Ok(())
        } else {
            Err(RequestError::not_ready("it does not know the topic as a mirror"))
        }
    }
}
