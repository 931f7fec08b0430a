//! Purging and redriving at the queue's coordinator.

use std::{sync::Arc, time::Duration};

use tidemill_queue::{Now, PartitionQueue, Reason, Runs};
use tidemill_record::Record;
use tidemill_types::{ErrorCode, GroupName, PartitionId};

use super::{Coordinator, catch_up::FAR_BEHIND};
use crate::{
    access::RequestContext,
    error::RequestError,
    queues::{
        catalog::{definition::Definition, grants::authorize_redrive_target},
        headers,
        machines::activity::Activity,
    },
    routing::leaves_doubt,
};

/// Messages that a redrive marks at once.
const REDRIVE_STEP: u64 = 1_000;
/// The most runs of needed offsets in a response. Everything after them counts as needed.
const MAX_NEEDED_RUNS: usize = 100_000;

/// The messages in any state, and the unread records before `end`.
pub(super) fn messages_before(partition: &PartitionQueue, end: u64) -> u64 {
    let counts = partition.counts();
    counts.available
        + counts.in_flight
        + counts.delayed
        + counts.moving
        + end.saturating_sub(partition.cursor())
}

/// The error of a redrive whose step failed with `error` after `moved` messages. If nothing was done, it is the step's own,
/// so that the request follows a coordinator that has moved.
fn stopped_redrive(error: RequestError, moved: u64) -> RequestError {
    let why = format!("the redrive stopped after {moved} messages: {error}");
    match error.code() {
        ErrorCode::PermissionDenied => RequestError::new(ErrorCode::PermissionDenied, why),
        _ if moved == 0 && !leaves_doubt(&error) => error,
        // Part of the work may be done, so the caller must not repeat it blindly.
        _ => RequestError::outcome_unknown(why),
    }
}

impl Activity {
    pub(in crate::queues) async fn needed(
        &self,
        ctx: &RequestContext,
        id: PartitionId,
    ) -> Result<(Runs, u64), RequestError> {
        let needed = self.observe(ctx.deadline, move |store, name, _| {
            store.partition(name, id).map(|partition| partition.needed(MAX_NEEDED_RUNS))
        });
        let (runs, from) = needed.await?.unwrap_or((Runs::default(), 0));
        Ok((runs, from))
    }
}

impl Coordinator {
    /// The queue and the ends of its partitions, once it has caught up with them.
    pub(super) async fn caught_up(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        max_lag: u64,
    ) -> Result<(Definition, Vec<(PartitionId, u64)>), RequestError> {
        let queue = self.catalog.definition(&activity.name)?;
        let ends =
            self.catch_up(ctx, activity, &queue, max_lag).await.into_iter().collect::<Result<_, _>>()?;
        Ok((queue, ends))
    }

    /// Makes sure that no open transaction hides a message that was sent before the call from `command`. A queue on a mirror
    /// topic refuses it.
    pub(in crate::queues) async fn wait_for_transactions(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        command: &str,
    ) -> Result<(), RequestError> {
        let queue = self.catalog.definition(name)?;
        self.catalog.check_not_mirrored(name, command)?;
        let ids: Vec<PartitionId> = queue.log_partitions().collect();
        self.reads.wait_for_transactions(ctx, &ids, &format!("{command} queue {name}")).await
    }

    /// `remove` purges one partition up to an offset, and returns the number of messages.
    pub(in crate::queues) async fn purge(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        remove: fn(&mut PartitionQueue, u64, Now) -> u64,
    ) -> Result<u64, RequestError> {
        let (_, ends) = self.caught_up(ctx, activity, FAR_BEHIND).await?;
        let purged = activity.update(ctx.deadline, move |store, name, now| {
            let all_open = ends.iter().all(|(id, _)| store.partition(name, *id).is_some());
            let purge = |(id, end)| Some(remove(store.partition_mut(name, id)?, end, now));
            all_open.then(|| ends.into_iter().filter_map(purge).sum())
        });
        purged.await?.ok_or_else(|| RequestError::not_ready("the queue is being opened"))
    }

    /// Marks the waiting messages to be moved, a step at a time, and counts those that have left.
    pub(in crate::queues) async fn redrive(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        destination: Option<GroupName>,
        max: u64,
    ) -> Result<u64, RequestError> {
        // No step begins in the second half of the time, so that the last one can end.
        let last_step = ctx.deadline.at_most(ctx.deadline.remaining().unwrap_or(Duration::from_secs(20)) / 2);
        self.wait_for_transactions(ctx, &activity.name, "redrive").await?;
        let (queue, ends) = self.caught_up(ctx, activity, u64::MAX).await?;
        let mut moved = 0;
        for (id, end) in ends {
            let mut from = Some(0);
            while let Some(start) = from.filter(|_| moved < max && (moved == 0 || !last_step.passed())) {
                let range = (id, start..end);
                let step = self
                    .redrive_step(ctx, activity, &queue, range, (destination.as_ref(), max - moved))
                    .await;
                let (count, next) = step.map_err(|e| stopped_redrive(e, moved))?;
                (moved, from) = (moved + count, next);
            }
        }
        Ok(moved)
    }

    /// Returns how many messages have moved, and where to continue. Only after an error that leaves doubt can any be marked.
    async fn redrive_step(
        &self,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        queue: &Definition,
        (id, range): (PartitionId, std::ops::Range<u64>),
        (destination, max): (Option<&GroupName>, u64),
    ) -> Result<(u64, Option<u64>), RequestError> {
        let Some(topic) = queue.topic(id.topic) else { return Ok((0, None)) };
        let max = usize::try_from(max.min(REDRIVE_STEP)).unwrap_or(1);
        let idle =
            activity.update_partition(ctx.deadline, id, move |p, _| p.idle(range.start, range.end, max));
        let idle = idle.await?.unwrap_or_default();
        let mut marks = Vec::new();
        for &offset in &idle {
            let record = self.bodies.body(ctx, activity, (topic, id), offset).await?;
            let Some((target, reason)) = record.and_then(|record| self.redrive_target(&record, destination))
            else {
                continue;
            };
            // The target can come from the message's headers, which its writer chose.
            authorize_redrive_target(ctx, queue.name(), &target)?;
            marks.push((offset, reason));
        }
        let marked = activity.update_partition(ctx.deadline, id, move |partition, now| {
            let marked = marks.into_iter().filter(|(offset, reason)| partition.mark(*offset, *reason, now));
            marked.map(|(offset, _)| offset).collect::<Vec<_>>()
        });
        let (marked, name) = (marked.await?.unwrap_or_default(), activity.name.clone());
        let next = idle.last().map(|last| last + 1);
        if marked.is_empty() {
            return Ok((0, next));
        }
        self.mover.start_mover(activity);
        let gone = activity.handle.park(activity.name.clone(), move |machine| {
            let Some(partition) = machine.store.partition(&name, id) else { return Some(0) };
            let done = marked.iter().all(|offset| partition.reason(*offset).is_none());
            done.then(|| marked.iter().filter(|offset| !partition.contains(**offset)).count() as u64)
        });
        let count = ctx.deadline.bound(gone).await.map_err(|_| RequestError::deadline_unknown())?;
        Ok((count.map_err(|e| RequestError::outcome_unknown(e.to_string()))?, next))
    }

    /// `None` leaves the message where it is, because it is no dead letter or its queue is gone. It also stays if the
    /// target is compacted: there it would replace a later record with its key for all readers. And it stays if the target
    /// would remove it before the queue's delay ends.
    pub(super) fn redrive_target(
        &self,
        record: &Record,
        destination: Option<&GroupName>,
    ) -> Option<(Arc<str>, Reason)> {
        let origin = headers::dead_letter(record);
        let name = destination.cloned().or_else(|| GroupName::new(&origin.as_ref()?.queue).ok())?;
        let queue = self.catalog.stored_definition(&name).ok()?;
        let same = queue.topics.iter().find(|topic| origin.as_ref().is_some_and(|o| o.topic == *topic.name));
        let topic = same.or(queue.topics.first()).filter(|topic| !topic.compacted)?;
        queue.options.check_timing(None, None, topic.retention_ms).ok()?;
        let reason = Reason::Redrive { topic: topic.id, queue: headers::recipient(&name, &queue.options) };
        Some((topic.name.clone(), reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_redrive_that_did_nothing_is_retried() {
        let loading = || RequestError::not_ready("the coordinator is loading");
        assert_eq!(stopped_redrive(loading(), 0).code(), ErrorCode::NotReady);
        assert_eq!(stopped_redrive(loading(), 1).code(), ErrorCode::OutcomeUnknown);
        assert_eq!(stopped_redrive(RequestError::deadline_unknown(), 0).code(), ErrorCode::OutcomeUnknown);
    }
}
