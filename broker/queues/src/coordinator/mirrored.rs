//! Reports a queue's progress to a mirror, and stores that of a source's queue.

use tidemill_broker_base::{
    access::RequestContext,
    api::{Isolation, SettledOffsets},
    error::RequestError,
};
use tidemill_partition_log::OffsetSpec;
use tidemill_queue::{MAX_SETTLED_RUNS, Runs};
use tidemill_types::{GroupName, PartitionId, mirror};

use super::Coordinator;
use crate::{
    machines::{activity::Activity, feeds::skip_to, machine::Changes},
    records::unsigned,
};

impl Activity {
    /// What the queue has settled after its first message in each partition. It is durable when this returns.
    pub(crate) async fn settled(
        &self,
        ctx: &RequestContext,
        max_runs: usize,
    ) -> Result<Vec<SettledOffsets>, RequestError> {
        let read = self.update(ctx.deadline, move |store, name, _| {
            let (mut room, mut all) = (max_runs.min(MAX_SETTLED_RUNS), Vec::new());
            for (id, partition) in store.queue(name).into_iter().flat_map(|queue| &queue.partitions) {
                let (runs, is_complete) = partition.settled(room);
                room -= runs.len();
                if !runs.is_empty() || !is_complete {
                    all.push(SettledOffsets { partition: *id, runs, is_complete });
                }
            }
            all
        });
        read.await
    }
}

impl Coordinator {
    /// At the coordinator. It checks the topics in the metadata that also ends the pause, so a late copy cannot move a queue
    /// that already delivers.
    pub(crate) async fn store_progress(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        mut progress: Vec<(PartitionId, u64, Runs)>,
    ) -> Result<(), RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        // After a forced promotion, new messages get the offsets that were not copied.
        let with_runs: Vec<_> = progress.iter_mut().filter(|(_, _, settled)| !settled.is_empty()).collect();
        let queries: Vec<_> = with_runs.iter().map(|(id, ..)| (*id, OffsetSpec::Latest)).collect();
        let ends = self.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
        for ((_, _, settled), end) in with_runs.into_iter().zip(ends) {
            *settled = settled.within(0..unsigned(end?));
        }
        let (opening, metadata) =
            (activity.opening(&self.machines.definition_for(activity)?), self.metadata.clone());
        let stored = activity.apply(ctx.deadline, move |machine, name, now| {
            let (mut records, mut is_complete) = (Vec::new(), true);
            for (id, start, settled) in progress {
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
                let continues = match machine.store.partition_mut(&name, id) {
                    Some(partition) if partition.is_empty() && partition.cursor() <= start => {
                        skip_to(partition, start, now);
                        partition.copy_settled(&settled, now)
                    }
                    // After a failback it still has the messages that were left when the other cluster took over.
                    _ => false,
                };
                if !continues {
                    records.extend(machine.store.retire(&name, id, false));
                    machine.open(&name, (id, start), opening, now);
                    is_complete &=
                        machine.store.partition_mut(&name, id).is_some_and(|p| p.copy_settled(&settled, now));
                }
            }
            records.extend(machine.store.drain(&name));
            (Changes::of(records, name), is_complete)
        });
        if stored.await? {
            Ok(())
        } else {
            Err(RequestError::not_ready("it does not know the topic as a mirror"))
        }
    }
}
