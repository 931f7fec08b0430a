//! Passes each request about queues to the part that runs it on this broker.

use tidemill_queue::PartitionQueue;

use super::{
    abandoned::discard_if_abandoned,
    calls::{
        requests::{
            Account, Admit, Append, CatchUp, CopyStarts, CountRefused, DeleteChosen, DeleteTemporary,
            Describe, Forget, GroupUsage, Handles, Inspect, LocalHandler, Measure, Needed, OpenShare, Peek,
            PollLink, Purge, PurgeWaiting, Put, ReadShare, Redrive, RedriveChosen, ReleaseShare, Reply,
            ResetShare, Settle, SettleShare, StoreRecord, ToQueue, UpdateLink,
        },
        wire::{Browse, Receive},
    },
    parts::Queues,
};
use crate::{access::RequestContext, api::AcquireRequest};

impl LocalHandler for Queues {}

impl Handles<ToQueue<Receive>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Receive>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Receive>> {
        let ToQueue(queue, receive) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().deliver(ctx, &activity, receive).await
        })
    }
}

impl Handles<ToQueue<Settle>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Settle>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Settle>> {
        let ToQueue(queue, Settle { items, visibility_rules }) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().settle(ctx, &activity, items, visibility_rules).await
        })
    }
}

impl Handles<ToQueue<Describe>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<Describe>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<Describe>> {
        let ToQueue(queue, Describe) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            Ok(self.coordinator().count_messages(ctx, &activity, false).await?.stats)
        })
    }
}

impl Handles<ToQueue<Account>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Account>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Account>> {
        let ToQueue(queue, Account) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().count_messages(ctx, &activity, true).await
        })
    }
}

impl Handles<ToQueue<Admit>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Admit>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Admit>> {
        let ToQueue(queue, Admit(topic)) = request;
        Box::pin(async move { self.coordinator().admission(ctx, &queue, topic).await })
    }
}

impl Handles<ToQueue<Purge>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Purge>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Purge>> {
        let ToQueue(queue, Purge) = request;
        Box::pin(async move {
            self.coordinator().wait_for_transactions(ctx, &queue, "purge").await?;
            if self.coordinator().needs_truncation(ctx, &queue).await? {
                return self.coordinator().purge_by_truncation(ctx, &queue).await;
            }
            self.coordinator()
                .purge(ctx, &self.machines().activity(&queue, ctx.deadline).await?, PartitionQueue::purge)
                .await
        })
    }
}

impl Handles<ToQueue<Redrive>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Redrive>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Redrive>> {
        let ToQueue(queue, Redrive { destination, max }) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().redrive(ctx, &activity, destination, max).await
        })
    }
}

impl Handles<ToQueue<Needed>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Needed>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Needed>> {
        let ToQueue(queue, Needed(id)) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            activity.needed(ctx, id).await
        })
    }
}

impl Handles<ToQueue<Forget>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Forget>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Forget>> {
        let ToQueue(queue, Forget) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            activity.handle.apply(ctx.deadline, |machine, _| (machine.reconcile(), ())).await
        })
    }
}

impl Handles<ToQueue<Peek>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Peek>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Peek>> {
        let ToQueue(queue, Peek(max)) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().peek(ctx, &activity, max as usize).await
        })
    }
}

impl Handles<ToQueue<Put>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Put>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Put>> {
        Box::pin(async move { self.temporary().put_here(ctx, &request.0, request.1).await })
    }
}

impl Handles<ToQueue<StoreRecord>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<StoreRecord>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<StoreRecord>> {
        Box::pin(async move { self.temporary().record_here(ctx, &request.0).await })
    }
}

impl Handles<ToQueue<Inspect>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Inspect>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Inspect>> {
        Box::pin(async move { self.coordinator().inspect_here(ctx, &request.0, request.1.renew).await })
    }
}

impl Handles<ToQueue<DeleteTemporary>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<DeleteTemporary>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<DeleteTemporary>> {
        Box::pin(async move { self.temporary().delete_here(ctx, &request.0, request.1).await })
    }
}

impl Handles<ToQueue<UpdateLink>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<UpdateLink>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<UpdateLink>> {
        let ToQueue(queue, UpdateLink { id, update }) = request;
        Box::pin(async move {
            let updated = self.coordinator().update_link(ctx, (&queue, id), update).await?;
            if updated.abandoned {
                // The client whose consumer was the last expects the queue to be gone when it gets its response.
                discard_if_abandoned(self, &queue).await;
            }
            Ok(updated)
        })
    }
}

impl Handles<ToQueue<PollLink>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<PollLink>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<PollLink>> {
        let ToQueue(queue, PollLink { id, poll }) = request;
        Box::pin(async move { self.coordinator().poll_link(ctx, (&queue, id), poll).await })
    }
}

impl Handles<ToQueue<CountRefused>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<CountRefused>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<CountRefused>> {
        let ToQueue(queue, CountRefused(messages)) = request;
        Box::pin(async move { self.coordinator().count_refused(ctx, &queue, messages).await })
    }
}

impl Handles<ToQueue<Measure>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Measure>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Measure>> {
        let ToQueue(queue, Measure) = request;
        Box::pin(async move {
            self.coordinator().measure(ctx, &self.machines().activity(&queue, ctx.deadline).await?).await
        })
    }
}

impl Handles<ToQueue<PurgeWaiting>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<PurgeWaiting>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<PurgeWaiting>> {
        let ToQueue(queue, PurgeWaiting) = request;
        Box::pin(async move {
            self.coordinator().wait_for_transactions(ctx, &queue, "purge").await?;
            if self.coordinator().needs_truncation(ctx, &queue).await? {
                self.coordinator().check_may_purge_held(ctx, &queue).await?;
                return self.coordinator().purge_by_truncation(ctx, &queue).await;
            }
            self.coordinator()
                .purge(
                    ctx,
                    &self.machines().activity(&queue, ctx.deadline).await?,
                    PartitionQueue::purge_waiting,
                )
                .await
        })
    }
}

impl Handles<ToQueue<Browse>> for Queues {
    fn run<'a>(&'a self, request: ToQueue<Browse>, ctx: &'a RequestContext) -> Reply<'a, ToQueue<Browse>> {
        Box::pin(async move { self.coordinator().browse_here(ctx, &request.0, request.1).await })
    }
}

impl Handles<ToQueue<RedriveChosen>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<RedriveChosen>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<RedriveChosen>> {
        Box::pin(async move { self.coordinator().redrive_chosen(ctx, &request.0, request.1).await })
    }
}

impl Handles<ToQueue<DeleteChosen>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<DeleteChosen>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<DeleteChosen>> {
        Box::pin(async move { self.coordinator().delete_chosen(ctx, &request.0, request.1.0).await })
    }
}

impl Handles<ToQueue<CopyStarts>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<CopyStarts>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<CopyStarts>> {
        let ToQueue(queue, CopyStarts(starts)) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().store_starts(ctx, &activity, starts).await
        })
    }
}

impl Handles<ToQueue<OpenShare>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<OpenShare>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<OpenShare>> {
        let ToQueue(queue, OpenShare) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().open_partitions(ctx, &activity).await
        })
    }
}

impl Handles<ToQueue<AcquireRequest>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<AcquireRequest>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<AcquireRequest>> {
        let ToQueue(queue, request) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().lease_records(ctx, &activity, request).await
        })
    }
}

impl Handles<ToQueue<SettleShare>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<SettleShare>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<SettleShare>> {
        let ToQueue(queue, SettleShare(holder, items)) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().settle_records(ctx, &activity, holder, items).await
        })
    }
}

impl Handles<ToQueue<ReleaseShare>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<ReleaseShare>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<ReleaseShare>> {
        let ToQueue(queue, ReleaseShare(holder)) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().release_records(ctx, &activity, holder).await
        })
    }
}

impl Handles<ToQueue<ReadShare>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<ReadShare>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<ReadShare>> {
        let ToQueue(queue, ReadShare) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().read_progress(ctx, &activity).await
        })
    }
}

impl Handles<ToQueue<ResetShare>> for Queues {
    fn run<'a>(
        &'a self,
        request: ToQueue<ResetShare>,
        ctx: &'a RequestContext,
    ) -> Reply<'a, ToQueue<ResetShare>> {
        let ToQueue(queue, ResetShare(starts)) = request;
        Box::pin(async move {
            let activity = self.machines().activity(&queue, ctx.deadline).await?;
            self.coordinator().reopen_partitions(ctx, &activity, starts).await
        })
    }
}

impl Handles<Append> for Queues {
    fn run<'a>(&'a self, request: Append, ctx: &'a RequestContext) -> Reply<'a, Append> {
        Box::pin(self.sends().append_new(ctx, request.partition, request.window_ms, request.records))
    }
}

impl Handles<CatchUp> for Queues {
    fn run<'a>(&'a self, request: CatchUp, _: &'a RequestContext) -> Reply<'a, CatchUp> {
        Box::pin(std::future::ready(self.calls().check_session(request.0)))
    }
}

impl Handles<GroupUsage> for Queues {
    fn run<'a>(&'a self, request: GroupUsage, ctx: &'a RequestContext) -> Reply<'a, GroupUsage> {
        Box::pin(async move { self.configs().group_usage(ctx, &request.0).await })
    }
}
