//! Counts a queue's messages. `docs/safety.md` states how the counts add up.

use std::sync::Arc;

use tidemill_broker_base::{
    access::RequestContext,
    api::{DeleteConditions, Isolation, QueueAccounts, QueueStats},
    error::RequestError,
};
use tidemill_partition_log::OffsetSpec;
use tidemill_queue::{PartitionQueue, Queue};
use tidemill_types::{ErrorCode, GroupName, PartitionId, Subcode};

use super::{Coordinator, catch_up::FAR_BEHIND};
use crate::{
    calls::wire::Inspected,
    catalog::{
        definition::{Definition, unknown_queue},
        start,
    },
    machines::activity::Activity,
    records::unsigned,
};

/// Adds up the partitions of a queue. `ends` has the last stable offsets of those that it should read.
pub(crate) fn accounts(
    queue: Option<&Queue>,
    ends: impl Iterator<Item = (PartitionId, u64)>,
) -> QueueAccounts {
    let QueueAccounts { mut stats, mut tally, blocked, mut overflowed } = QueueAccounts::default();
    for (id, end) in ends {
        let partition = queue.and_then(|queue| queue.partitions.get(&id));
        stats.unread += partition.map_or(end, |p| p.unread_before(end));
    }
    for counts in queue.iter().flat_map(|queue| queue.partitions.values()).map(|p| p.counts()) {
        stats.available += counts.available;
        stats.in_flight += counts.in_flight;
        stats.delayed += counts.delayed;
        stats.moving += counts.moving;
        stats.oldest_ms = stats.oldest_ms.into_iter().chain(counts.oldest_ms).min();
        stats.acknowledged += counts.totals.acknowledged;
        stats.dead_lettered += counts.totals.dead_lettered;
        stats.dropped += counts.totals.dropped;
        tally += counts.tally;
        overflowed += counts.overflowed;
    }
    QueueAccounts { stats, tally, blocked, overflowed }
}

pub(crate) fn waiting_messages(stats: &QueueStats) -> u64 {
    stats.available + stats.unread + stats.delayed
}

/// Returns the number of messages that wait, unless a condition does not hold.
pub(crate) fn check_deletion(
    name: &GroupName,
    conditions: DeleteConditions,
    stats: &QueueStats,
    consumers: u64,
) -> Result<u64, RequestError> {
    let waiting = waiting_messages(stats);
    let (what, subcode) = if conditions.if_unused && consumers > 0 {
        (format!("{consumers} consumers"), Subcode::QUEUE_IN_USE)
    } else if conditions.if_empty && waiting + stats.moving > 0 {
        (format!("{} messages", waiting + stats.moving), Subcode::QUEUE_NOT_EMPTY)
    } else {
        return Ok(waiting);
    };
    Err(RequestError::new(ErrorCode::WrongState, format!("cannot delete queue {name}: it has {what}"))
        .with_subcode(subcode))
}

impl Coordinator {
    /// Counts at the coordinator. With `with_blocked`, it includes what open transactions keep the queue from reading.
    pub(crate) async fn count_messages(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        with_blocked: bool,
    ) -> Result<QueueAccounts, RequestError> {
        // Before the last stable offsets, so that a write in between does not look like an open transaction.
        let mut watermarks = Vec::new();
        if with_blocked {
            let queries: Vec<_> = self
                .catalog
                .definition(&activity.name)?
                .log_partitions()
                .map(|id| (id, OffsetSpec::Latest))
                .collect();
            let found = self.reads.partition_offsets_with(ctx, &queries, Isolation::ReadUncommitted).await;
            for (&(id, _), end) in queries.iter().zip(found) {
                watermarks.push((id, unsigned(end?)));
            }
            self.machines.ends().note(watermarks.iter().copied());
        }
        let (Definition { options, record, .. }, ends) = self.caught_up(ctx, activity, FAR_BEHIND).await?;
        let start_known = !start::is_relative(record.config.start_at);
        let counted = activity.observe(ctx.deadline, move |store, name, now| {
            if let Some(queue) = store.queue_mut(name) {
                queue.advance(&options, now);
            }
            if !start_known && ends.iter().any(|(id, _)| store.partition(name, *id).is_none()) {
                return None;
            }
            let mut all = accounts(store.queue(name), ends.iter().copied());
            // Both lists are in the same order, unless the queue's topics have just changed.
            for (&(id, watermark), &(stable_id, stable)) in watermarks.iter().zip(&ends) {
                if id == stable_id {
                    let cursor = store.partition(name, id).map_or(0, PartitionQueue::cursor);
                    all.blocked += watermark.saturating_sub(stable.max(cursor));
                }
            }
            all.stats.delayed += all.blocked;
            Some(all)
        });
        counted.await?.ok_or_else(|| RequestError::not_ready("the queue is being opened"))
    }

    /// Runs an `Inspect` at the coordinator.
    pub(crate) async fn inspect_here(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        renew: bool,
    ) -> Result<Inspected, RequestError> {
        let activity = self.machines.activity(name, ctx.deadline).await?;
        let Definition { record, options, .. } = self.machines.definition_for(&activity)?;
        let accounts = self.count_messages(ctx, &activity, false).await?;
        let consumers = activity.observe(ctx.deadline, move |store, name, now| {
            let Some(queue) = store.queue_mut(name) else { return Some(0) };
            // A queue that is about to be deleted must not be reported as declared.
            (!renew || queue.renew(&options, now)).then(|| queue.consumer_count() as u64)
        });
        let consumers = consumers.await?.ok_or_else(|| unknown_queue(name))?;
        // A temporary queue that has ended meanwhile has no state.
        self.machines.definition_for(&activity)?;
        Ok(Inspected { settings: record.config.settings.clone(), accounts, consumers })
    }
}
