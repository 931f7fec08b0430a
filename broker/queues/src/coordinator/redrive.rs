//! Redrives all waiting messages of a queue at its coordinator.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use tidemill_broker_base::{
    access::RequestContext, api::Redriven, error::RequestError, routing::leaves_doubt,
};
use tidemill_queue::Reason;
use tidemill_record::Record;
use tidemill_types::{ErrorCode, GroupName, PartitionId};

use super::{
    Coordinator,
    redrive_group::Letters,
    redrive_room::{RedriveRoom, RedriveTarget},
};
use crate::{
    catalog::{definition::Definition, grants::authorize_redrive_target},
    headers,
    machines::activity::Activity,
};

/// Messages that a redrive marks at once.
const REDRIVE_STEP: u64 = 1_000;

/// Why a group's dead letter stays after it was marked.
const NOT_STORED: &str = "their topic has refused them, because it is full";

/// Where a redrive moves messages.
pub(crate) enum Destination {
    /// To this queue, or else each to the queue that gave it up.
    Queue(Option<GroupName>),
    /// Only the dead letters of this consumer group, which reads these partitions.
    Group(GroupName, BTreeSet<PartitionId>),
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

impl Coordinator {
    /// Marks the waiting messages to be moved, a step at a time, and counts those that have moved. Those for which
    /// their queue has no room stay.
    pub(crate) async fn redrive(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        destination: &Destination,
        max: u64,
    ) -> Result<Redriven, RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        // No step begins in the second half of the time, so that the last one can end.
        let last_step = ctx.deadline.at_most(ctx.deadline.remaining().unwrap_or(Duration::from_secs(20)) / 2);
        self.wait_for_transactions(ctx, name, "redrive").await?;
        let (queue, ends) = self.caught_up(ctx, activity, u64::MAX).await?;
        let (mut result, mut room) = (Redriven::default(), RedriveRoom::default());
        let mut letters = Letters::default();
        for (id, end) in ends {
            let mut from = Some(0);
            while let Some(start) = from.filter(|_| result.moved < max) {
                let has_result = result.moved > 0 || room.has_full_queue();
                result.unfinished = has_result && last_step.passed();
                if result.unfinished
                    || matches!(destination, Destination::Queue(Some(_))) && room.has_full_queue()
                {
                    return Ok(result);
                }
                let range = (id, start..end);
                let step = self
                    .redrive_step(
                        ctx,
                        activity,
                        &queue,
                        range,
                        (destination, max - result.moved),
                        (&mut room, &mut letters, &mut result),
                    )
                    .await;
                from = step.map_err(|e| stopped_redrive(e, result.moved))?;
            }
        }
        Ok(result)
    }

    /// Adds to `result`, and returns where to continue. Only after an error that leaves doubt can any be marked.
    async fn redrive_step(
        &self,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        queue: &Definition,
        (id, range): (PartitionId, std::ops::Range<u64>),
        (destination, max): (&Destination, u64),
        (room, letters, result): (&mut RedriveRoom, &mut Letters, &mut Redriven),
    ) -> Result<Option<u64>, RequestError> {
        let Some(topic) = queue.topic(id.topic) else { return Ok(None) };
        let max = usize::try_from(max.min(REDRIVE_STEP)).unwrap_or(1);
        let idle =
            activity.update_partition(ctx.deadline, id, move |p, _| p.idle(range.start, range.end, max));
        let idle = idle.await?.unwrap_or_default();
        let mut targets = Vec::new();
        for &offset in &idle {
            let Some(record) = self.bodies.body(ctx, activity, (topic, id), offset).await? else { continue };
            let target = match destination {
                Destination::Queue(name) => self.redrive_target(&record, name.as_ref()),
                Destination::Group(group, partitions) => {
                    let origin = headers::dead_letter(&record).filter(|o| o.queue == group.as_str());
                    let Some(origin) = origin else { continue };
                    match self.group_target(&origin, group, partitions) {
                        Ok((to, target)) => letters.is_first(offset, (to, origin.offset.0)).then_some(target),
                        Err(why) => {
                            result.refuse(1, why);
                            None
                        }
                    }
                }
            };
            let Some(target) = target else { continue };
            // The target can come from the message's headers, which its writer chose.
            authorize_redrive_target(ctx, queue.name(), &target.topic)?;
            targets.push((offset, target));
        }
        let _turns = self.measure_room(ctx, room, targets.iter().map(|(_, target)| target).collect()).await?;
        let fitting = targets.into_iter().filter(|(_, target)| room.take(target));
        let marks: Vec<_> = fitting.map(|(offset, target)| (offset, target.reason)).collect();
        let redrive = activity.redrives.begin();
        let marking = redrive.clone();
        let marked = activity.update_partition(ctx.deadline, id, move |partition, now| {
            let mut marked = Vec::new();
            for (offset, reason) in marks {
                if partition.mark(offset, reason, now) {
                    marking.note_marked((id, offset));
                    marked.push(offset);
                }
            }
            marked
        });
        let (marked, name) = (marked.await?.unwrap_or_default(), activity.name.clone());
        let next = idle.last().map(|last| last + 1);
        let marked_count = marked.len() as u64;
        if marked_count > 0 {
            self.mover.start_mover(activity);
            let moved = activity.handle.park(activity.name.clone(), move |machine| {
                let partition = machine.store.partition(&name, id);
                partition
                    .is_none_or(|p| marked.iter().all(|offset| p.reason(*offset).is_none()))
                    .then_some(())
            });
            let moved = ctx.deadline.bound(moved).await.map_err(|_| RequestError::deadline_unknown())?;
            moved.map_err(|e| RequestError::outcome_unknown(e.to_string()))?;
        }
        let count = redrive.count_moved();
        result.moved += count;
        if let Destination::Group(group, _) = destination {
            if count < marked_count {
                result.refuse(marked_count - count, NOT_STORED.to_owned());
            }
            let ended = letters.end_step(|offset| redrive.has_moved((id, offset)));
            self.finish_group_step(ctx, (activity, queue, id), group, ended).await?;
        }
        Ok(next)
    }

    /// `None` leaves the message where it is, because it is no dead letter or its queue is gone. It also stays if the
    /// target is compacted: there it would replace a later record with its key for all readers. And it stays if the target
    /// would remove it before the queue's delay ends.
    pub(super) fn redrive_target(
        &self,
        record: &Record,
        destination: Option<&GroupName>,
    ) -> Option<RedriveTarget> {
        let origin = headers::dead_letter(record);
        let name = destination.cloned().or_else(|| GroupName::new(&origin.as_ref()?.queue).ok())?;
        let queue = self.catalog.stored_definition(&name).ok()?;
        let same = queue.topics.iter().find(|topic| origin.as_ref().is_some_and(|o| o.topic == *topic.name));
        let topic = same.or(queue.topics.first()).filter(|topic| !topic.compacted)?;
        queue.options.check_timing(None, None, topic.retention_for(&queue.record)).ok()?;
        let reason = Reason::Redrive { topic: topic.id, queue: headers::recipient(&name, &queue.options) };
        let bytes = record.value.as_ref().map_or(0, |body| body.len() as u64);
        let limit = queue.options.has_length_limit().then(|| queue.options.length_limit());
        Some(RedriveTarget { queue: name, topic: topic.name.clone(), reason, limit, bytes })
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
