//! Passes each request about queues to the part that runs it on this broker.

use tidemill_broker_base::routing::handle_requests;
use tidemill_partition_log::producers::Sequenced;
use tidemill_queue::{Queue, Runs};

use super::{
    abandoned::discard_if_abandoned,
    calls::changes::HOLD,
    calls::requests::{
        Account, AcquireShare, Admit, Append, AwaitChange, Browse, CatchUp, CloseMove, CopyProgress,
        CopyStarts, CountDeadLetter, CountRefused, DeleteChosen, DeleteTemporary, Describe, FindKeys, Forget,
        GiveBack, GiveUpChosen, GroupReach, GroupUsage, Inspect, LocalHandler, Measure, Needed, NoteRedriven,
        NoteStream, OpenShare, OtherHandlers, Peek, PollLink, Purge, PurgeWaiting, Put, QueueHandlers,
        ReadSettled, ReadShare, ReadWork, Receive, Redrive, RedriveChosen, RedriveToGroup, ReleaseShare,
        ResetShare, Settle, SettleAndReceive, SettleShare, StoreRecord, TakeNotices, TopicOffsets,
        UpdateLink, WriteMove,
    },
    coordinator::{maintain::PurgeScope, redrive::Destination},
    machines::reports::Report,
    parts::Queues,
};

impl LocalHandler for Queues {}
impl QueueHandlers for Queues {}
impl OtherHandlers for Queues {}

handle_requests! {
    (queues: &Queues, ctx, queue);

    Receive => |receive| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        queues.coordinator().deliver(ctx, &activity, receive).await
    }

    Settle => |settle| { queues.coordinator().settle(ctx, &queue, settle).await }

    SettleAndReceive => |request| { queues.coordinator().settle_and_receive(ctx, &queue, request).await }

    ReadWork => |_| { queues.coordinator().work_report(ctx, &queue).await }

    NoteStream => |note| { queues.coordinator().note_stream(ctx, &queue, note).await }

    GiveBack => |GiveBack(attempt)| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        let undone = activity.update(ctx.deadline, move |store, name, now| {
            for partition in store.queue_mut(name).into_iter().flat_map(|state| state.partitions.values_mut()) {
                partition.give_back_attempt(attempt, now);
            }
        });
        undone.await
    }

    Describe => |_| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        Ok(queues.coordinator().count_messages(ctx, &activity, false).await?.stats)
    }

    Purge => |_| { queues.coordinator().purge(ctx, &queue, PurgeScope::All).await }

    Redrive => |Redrive { destination, max }| {
        Ok(queues.coordinator().redrive(ctx, &queue, &Destination::Queue(destination), max).await?.moved)
    }

    RedriveToGroup => |RedriveToGroup { group, partitions, max }| {
        queues.coordinator().redrive(ctx, &queue, &Destination::Group(group, partitions), max).await
    }

    Needed => |Needed(id)| { queues.machines().activity(&queue, ctx.deadline).await?.needed(ctx, id).await }

    Forget => |_| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        activity.handle.apply(ctx.deadline, |machine, _| (machine.reconcile(), ())).await
    }

    Peek => |Peek(max)| { queues.coordinator().peek(ctx, &queue, max as usize).await }

    OpenShare => |_| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        queues.coordinator().open_partitions(ctx, &activity).await
    }

    AcquireShare => |AcquireShare(request)| { queues.coordinator().lease_records(ctx, &queue, request).await }

    SettleShare => |SettleShare(holder, items)| {
        queues.coordinator().settle_records(ctx, &queue, holder, items).await
    }

    ReleaseShare => |ReleaseShare(holder)| { queues.coordinator().release_records(ctx, &queue, holder).await }

    ReadShare => |_| { queues.coordinator().read_progress(ctx, &queue).await }

    ResetShare => |ResetShare(starts)| { queues.coordinator().reopen_partitions(ctx, &queue, starts).await }

    Account => |_| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        queues.coordinator().count_messages(ctx, &activity, true).await
    }

    Admit => |Admit(topic)| { queues.coordinator().admission(ctx, &queue, topic).await }

    Put => |put| { queues.temporary().put_here(ctx, &queue, put).await }

    StoreRecord => |_| { queues.temporary().record_here(ctx, &queue).await }

    Inspect => |Inspect { renew }| { queues.coordinator().inspect_here(ctx, &queue, renew).await }

    DeleteTemporary => |delete| { queues.temporary().delete_here(ctx, &queue, delete).await }

    UpdateLink => |UpdateLink { id, update }| {
        let updated = queues.coordinator().update_link(ctx, (&queue, id), update).await?;
        if updated.abandoned {
            // The client whose consumer was the last expects the queue to be gone when it gets its response.
            discard_if_abandoned(queues, &queue).await;
        }
        Ok(updated)
    }

    PollLink => |PollLink { id, poll }| { queues.coordinator().poll_link(ctx, (&queue, id), poll).await }

    Measure => |_| { queues.coordinator().measure(ctx, &queue).await }

    PurgeWaiting => |_| { queues.coordinator().purge(ctx, &queue, PurgeScope::Waiting).await }

    Browse => |browse| { queues.coordinator().browse_here(ctx, &queue, browse).await }

    RedriveChosen => |chosen| { queues.coordinator().redrive_chosen(ctx, &queue, chosen).await }

    DeleteChosen => |DeleteChosen(positions)| {
        queues.coordinator().delete_chosen(ctx, &queue, positions).await
    }

    GiveUpChosen => |GiveUpChosen(positions)| {
        queues.coordinator().give_up_chosen(ctx, &queue, positions).await
    }

    CopyStarts => |CopyStarts(starts)| {
        let progress = starts.into_iter().map(|(id, start)| (id, start, Runs::default())).collect();
        queues.coordinator().store_progress(ctx, &queue, progress).await
    }

    CopyProgress => |CopyProgress(progress)| {
        queues.coordinator().store_progress(ctx, &queue, progress).await
    }

    ReadSettled => |ReadSettled(max_runs)| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        activity.settled(ctx, max_runs).await
    }

    CountRefused => |CountRefused(count)| { queues.coordinator().count_refused(ctx, &queue, count).await }

    AwaitChange => |AwaitChange(seen)| {
        let activity = queues.machines().activity(&queue, ctx.deadline).await?;
        let changed = activity.handle.park(queue.clone(), move |machine| {
            let current = machine.store.queue(&queue).map_or(0, Queue::fingerprint);
            (Some(current) != seen).then_some(current)
        });
        ctx.deadline.at_most(HOLD).bound(changed).await.map_or(Ok(seen), |current| current.map(Some))
    }
}

handle_requests! {
    (queues: &Queues, ctx, scope);

    Append => |Append { partition, window_ms, records, origin }| {
        Box::pin(queues.sends().append_new(ctx, partition, window_ms, records, origin.0)).await
    }

    FindKeys => |FindKeys { partition, window_ms, keys, is_implicit }| {
        Box::pin(queues.sends().find_in_window(ctx, partition, (window_ms, is_implicit.0), keys)).await
    }

    GroupUsage => |GroupUsage(group)| { queues.base().groups.group_usage(ctx, &group).await }

    GroupReach => |GroupReach(group)| { queues.base().groups.dead_letters().reach(ctx, &group).await }

    TopicOffsets => |TopicOffsets { partition, topics }| {
        queues.base().groups.offsets_in_topics(ctx, partition, topics).await
    }

    NoteRedriven => |NoteRedriven { group, partitions }| {
        queues.base().groups.dead_letters().note_redriven(ctx, &group, partitions).await
    }

    CountDeadLetter => |CountDeadLetter { group, topic }| {
        queues.base().groups.dead_letters().count(ctx, &group, &topic).await
    }

    CatchUp => |CatchUp(session)| {
        queues.temporary().follow_policies();
        queues.calls().check_session(session)
    }

    WriteMove => |WriteMove { partition, terms, batch }| {
        queues.base().writes.write_move(ctx, partition, terms, batch).await
    }

    CloseMove => |CloseMove { partition, producer, first, last }| {
        let batch = Sequenced { id: producer, epoch: 0, first, last };
        queues.base().writes.close_move(ctx, partition, batch).await
    }

    TakeNotices => |TakeNotices { notices, .. }| {
        queues.calls().check_notices(&notices)?;
        for (partition, queue) in notices {
            match queue {
                Some(queue) => queues.machines().reports().add(&queue, Report::Changed),
                None => queues.sends().trim_soon(std::iter::once(partition)),
            }
        }
        Ok(())
    }
}
