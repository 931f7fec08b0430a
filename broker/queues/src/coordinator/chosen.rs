//! Redrives, deletes or gives up chosen messages. A position never names a second message, so these requests can be repeated.

use std::sync::Arc;

use tidemill_broker_base::{access::RequestContext, api::position::Position, error::RequestError};
use tidemill_queue::{Now, PartitionQueue, Reason, SkipReason};
use tidemill_types::GroupName;

use super::{
    Coordinator,
    catch_up::FAR_BEHIND,
    redrive_room::{RedriveRoom, RedriveTarget},
};
use crate::{
    calls::{requests::RedriveChosen, wire::Outcomes},
    catalog::{definition::Definition, grants::authorize_redrive_target},
    machines::activity::{Activity, disk_full},
};

/// What to do with the message at a position. The number is its index in the request.
type Step = Box<dyn Fn(&mut PartitionQueue, usize, Position, Now) -> Result<(), SkipReason> + Send>;

/// Applies `step` to all positions in one operation, after the leases that are over have ended.
async fn apply_to_each(
    ctx: &RequestContext,
    (activity, queue): (&Activity, &Definition),
    positions: Vec<Position>,
    step: Step,
) -> Result<Outcomes, RequestError> {
    let options = queue.options.clone();
    let applied = activity.update(ctx.deadline, move |store, name, now| {
        if let Some(state) = store.queue_mut(name) {
            state.advance(&options, now);
        }
        let apply = |(i, position): (usize, Position)| {
            let partition = store.partition_mut(name, position.partition).ok_or(SkipReason::Gone)?;
            step(partition, i, position, now)
        };
        positions.into_iter().enumerate().map(apply).collect::<Outcomes>()
    });
    applied.await
}

impl Coordinator {
    /// A queue that this broker coordinates, once it has read its recent messages.
    async fn open_for_chosen(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<(Arc<Activity>, Definition), RequestError> {
        let activity = self.machines.activity(name, ctx.deadline).await?;
        if activity.handle.disks_are_full() {
            return Err(disk_full(name));
        }
        let (queue, _) = self.caught_up(ctx, &activity, FAR_BEHIND).await?;
        Ok((activity, queue))
    }

    /// Runs a `DeleteChosen` at the coordinator.
    pub(crate) async fn delete_chosen(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        positions: Vec<Position>,
    ) -> Result<Outcomes, RequestError> {
        let (activity, queue) = self.open_for_chosen(ctx, name).await?;
        let options = queue.options.clone();
        let permit = self.metadata.current_permit_on_queue(ctx, "delete messages of", name).await?;
        let deleted = self.mover.update_between_moves(ctx, &activity, move |store, name, now| {
            if let Some(state) = store.queue_mut(name) {
                state.advance(&options, now);
            }
            let delete = |position: Position| {
                let partition = store.partition_mut(name, position.partition).ok_or(SkipReason::Gone)?;
                if partition.delete_from_move(position.offset, now, permit) {
                    return Ok(());
                }
                partition.delete(position.offset, now, permit)
            };
            positions.into_iter().map(delete).collect::<Outcomes>()
        });
        deleted.await
    }

    /// Runs a `GiveUpChosen` at the coordinator.
    pub(crate) async fn give_up_chosen(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        positions: Vec<Position>,
    ) -> Result<Outcomes, RequestError> {
        self.catalog.check_not_mirrored(name, "make dead letters in")?;
        let (activity, queue) = self.open_for_chosen(ctx, name).await?;
        let options = queue.options.clone();
        let give_up: Step = Box::new(move |partition, _, position, now| match options.keeps_given_up() {
            true => partition.give_up_now(position.offset, &options, now),
            false => Err(SkipReason::NoDestination),
        });
        let outcomes = apply_to_each(ctx, (&*activity, &queue), positions, give_up).await?;
        self.mover.start_mover(&activity);
        Ok(outcomes)
    }

    /// Runs a [`RedriveChosen`] at the coordinator. It marks no message before all destinations are authorized.
    pub(crate) async fn redrive_chosen(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        RedriveChosen { positions, destination }: RedriveChosen,
    ) -> Result<Outcomes, RequestError> {
        let (activity, queue) = self.open_for_chosen(ctx, name).await?;
        let check: Step = Box::new(|partition, _, position, _| partition.check_waiting(position.offset));
        let waiting = apply_to_each(ctx, (&*activity, &queue), positions.clone(), check).await?;
        let mut targets: Vec<Result<RedriveTarget, SkipReason>> = Vec::new();
        for (position, waits) in positions.iter().zip(waiting) {
            let id = position.partition;
            let topic = match waits.and(queue.topic(id.topic).ok_or(SkipReason::Gone)) {
                Ok(topic) => topic,
                Err(why) => {
                    targets.push(Err(why));
                    continue;
                }
            };
            let record = Box::pin(self.bodies.body(ctx, &activity, (topic, id), position.offset)).await?;
            targets.push(match record.map(|record| self.redrive_target(&record, destination.as_ref())) {
                Some(Some(target)) => {
                    // The target can come from the message's headers, which its writer chose.
                    authorize_redrive_target(ctx, name, &target.topic)?;
                    Ok(target)
                }
                Some(None) => Err(SkipReason::NoDestination),
                None => Err(SkipReason::Gone),
            });
        }
        let mut room = RedriveRoom::default();
        let _turns = self.measure_room(ctx, &mut room, targets.iter().flatten().collect()).await?;
        let mut fitting = |target: RedriveTarget| room.take(&target).then_some(target.reason);
        let reasons: Vec<Result<Reason, SkipReason>> =
            targets.into_iter().map(|target| fitting(target?).ok_or(SkipReason::NoDestination)).collect();
        let redrive = activity.redrives.begin();
        let marking = redrive.clone();
        let mark: Step = Box::new(move |partition, i, Position { partition: id, offset }, now| {
            let reason = reasons.get(i).copied().unwrap_or(Err(SkipReason::Gone))?;
            partition.check_waiting(offset)?;
            partition.mark(offset, reason, now);
            marking.note_marked((id, offset));
            Ok(())
        });
        let marked = apply_to_each(ctx, (&*activity, &queue), positions.clone(), mark).await?;
        self.mover.start_mover(&activity);
        let source = name.clone();
        let moved = activity.handle.park(name.clone(), move |machine| {
            let outcome = |(position, marked): (&Position, &Result<(), SkipReason>)| {
                if marked.is_err() || redrive.has_moved((position.partition, position.offset)) {
                    return Some(*marked);
                }
                let partition = machine.store.partition(&source, position.partition);
                match partition.filter(|p| p.contains(position.offset)).map(|p| p.reason(position.offset)) {
                    None => Some(Err(SkipReason::Gone)),
                    Some(Some(Reason::Redrive { .. })) => None,
                    // The mover has returned it to the queue.
                    Some(_) => Some(Err(SkipReason::NoDestination)),
                }
            };
            positions.iter().zip(&marked).map(outcome).collect::<Option<Outcomes>>()
        });
        let moved = ctx.deadline.bound(moved).await.map_err(|_| RequestError::deadline_unknown())?;
        moved.map_err(|error| RequestError::outcome_unknown(format!("the messages may still move: {error}")))
    }
}
