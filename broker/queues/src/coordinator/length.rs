//! Reports the length of a queue, and which sends it has room for.

use std::sync::Arc;

use tidemill_broker_base::{access::RequestContext, error::RequestError};
use tidemill_broker_topics::produce::Measured;
use tidemill_queue::Admission;
use tidemill_types::{GroupName, TopicId};

use super::{Coordinator, catch_up::FAR_BEHIND, counts};
use crate::{
    catalog::definition::Definition,
    machines::{activity::disk_full, machine::Changes},
};

impl Coordinator {
    /// What a queue that this broker coordinates admits in all partitions of `topic`.
    pub(crate) async fn admission(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        topic: TopicId,
    ) -> Result<Admission, RequestError> {
        if !self.machines.reports().is_restricted(name) {
            return Ok(Admission::All);
        }
        let activity = self.machines.activity(name, ctx.deadline).await?;
        let found = activity.apply(ctx.deadline, move |machine, name, _| {
            let partitions = machine.store.queue(&name).into_iter().flat_map(|queue| &queue.partitions);
            let strictest = partitions.filter(|(id, _)| id.topic == topic).map(|(_, p)| p.admission()).max();
            (Changes::default(), strictest.unwrap_or_default())
        });
        found.await
    }

    /// Runs a `Measure` at the coordinator. It stores nothing. Records that are not read yet count, but not their bytes.
    pub(crate) async fn measure(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<Measured, RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let (Definition { options, .. }, ends) = self.caught_up(ctx, activity, FAR_BEHIND).await?;
        let waiting = activity.waiting_receives.clone();
        let measured = activity.apply(ctx.deadline, move |machine, name, now| {
            let unread = counts::accounts(machine.store.queue(&name), ends.into_iter()).stats.unread;
            let mut measured = machine.store.queue_mut(&name).map_or_else(Measured::default, |queue| {
                queue.advance(&options, now);
                waiting.report(queue, &options);
                Measured { length: queue.length(), consumers: queue.consumer_room(unread, &options, now) }
            });
            measured.length.messages += unread;
            (Changes::default(), measured)
        });
        measured.await
    }

    /// Counts messages as dropped that a queue, which this broker coordinates, has refused or missed.
    pub(crate) async fn count_refused(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        messages: u64,
    ) -> Result<(), RequestError> {
        let activity = self.machines.activity(name, ctx.deadline).await?;
        if activity.handle.disks_are_full() {
            return Err(disk_full(name));
        }
        let count = || {
            activity.apply(ctx.deadline, move |machine, name, _| {
                let records = machine.store.count_refused(&name, messages);
                let is_counted = !records.is_empty();
                (Changes { records, ..Changes::default() }, is_counted)
            })
        };
        if !count().await? {
            // A queue has no counts until it has opened a partition.
            Box::pin(self.caught_up(ctx, &activity, FAR_BEHIND)).await?;
            count().await?;
        }
        Ok(())
    }
}
