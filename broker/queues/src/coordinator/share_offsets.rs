//! Opens, reads and resets the partitions of a share group.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::RequestContext,
    api::{Isolation, ShareOffset},
    error::RequestError,
};
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{GroupName, PartitionId};

use super::{Coordinator, catch_up::FAR_BEHIND};
use crate::{
    machines::{activity::Activity, machine::Changes},
    records::{signed, unsigned},
};

/// How long a new member waits for a partition that does not respond. The others are served meanwhile.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

impl Coordinator {
    pub(crate) async fn open_partitions(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
    ) -> Result<(), RequestError> {
        let deadline = ctx.deadline.at_most(OPEN_TIMEOUT);
        for mut cursor in self.follow(activity, &self.catalog.stored_definition(&activity.name)?) {
            let _opened =
                deadline.bound(async { cursor.wait_for(|at| at.cursor.is_some()).await.is_ok() }).await;
        }
        Ok(())
    }

    pub(crate) async fn read_progress(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<Vec<ShareOffset>, RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let queue = self.catalog.stored_definition(name)?;
        let ends = self.catch_up(ctx, activity, &queue, FAR_BEHIND).await;
        let ends: Vec<_> =
            queue.partitions().zip(ends).map(|(id, end)| (id, end.ok().map(|(_, end)| end))).collect();
        let read = activity.update(ctx.deadline, move |store, name, _| {
            let progress = |(id, end): (PartitionId, Option<u64>)| {
                let partition = store.partition(name, id)?;
                let (counts, cursor) = (partition.counts(), partition.cursor());
                let waiting = counts.available + counts.in_flight + counts.delayed + counts.moving;
                let lag = end.map(|end| waiting + partition.unread_before(end));
                Some(ShareOffset { partition: id, start: signed(partition.first().unwrap_or(cursor)), lag })
            };
            ends.into_iter().filter_map(progress).collect()
        });
        read.await
    }

    pub(crate) async fn reopen_partitions(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        mut starts: Vec<(PartitionId, u64)>,
    ) -> Result<(), RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        // Otherwise the other partitions of a new topic would count as added later, and start at their first record.
        self.open_partitions(ctx, activity).await?;
        let queue = self.catalog.stored_definition(name)?;
        starts.retain(|(id, _)| queue.topic(id.topic).is_some());
        let queries: Vec<_> = starts
            .iter()
            .flat_map(|(id, _)| [(*id, OffsetSpec::Earliest), (*id, OffsetSpec::Latest)])
            .collect();
        // An open transaction must not move the start back from the requested offset.
        let found = self.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
        for ((_, start), [first, end]) in starts.iter_mut().zip(found.as_chunks::<2>().0) {
            *start = (*start).min(unsigned(end.clone()?)).max(unsigned(first.clone()?));
        }
        let permit = self.metadata.current_permit_on_queue(ctx, "reset the offsets of", name).await?;
        let opening = activity.opening(&queue);
        let reopened = activity.apply(ctx.deadline, move |machine, name, now| {
            let mut records = Vec::new();
            for start in starts {
                records.extend(machine.reopen(&name, start, opening, now, permit));
            }
            records.extend(machine.store.drain(&name));
            (Changes::of(records, name), ())
        });
        reopened.await?;
        activity.reopened.send_replace(());
        Ok(())
    }
}
