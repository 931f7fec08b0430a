//! Which broker runs each request about queues, and what the request does there.

use std::{sync::Arc, time::Duration};

use tidemill_queue::PartitionQueue;
use tidemill_types::{GroupName, PartitionId, SessionId};

use super::{
    Queues,
    browse::Browse,
    requests::{
        Account, Admit, Append, CatchUp, CopyStarts, DeleteChosen, DeleteTemporary, Describe, Forget,
        GroupUsage, Inspect, Measure, Needed, OpenShare, Peek, PollLink, Purge, PurgeWaiting, Put, ReadShare,
        Redrive, RedriveChosen, ReleaseShare, ResetShare, Settle, SettleShare, StoreRecord, ToQueue,
        UpdateLink, WireForm,
    },
    wire::Receive,
};
use crate::{access::RequestContext, api::AcquireRequest, peers::Forwarded};

/// The broker that runs a request.
pub(super) enum Responsible<'a> {
    QueueCoordinator(&'a GroupName),
    GroupCoordinator(&'a GroupName),
    Owner(PartitionId),
    /// The broker that has this session.
    Broker(SessionId),
}

/// A request that knows where it has to go.
pub(super) trait Addressed {
    fn responsible(&self) -> Responsible<'_>;
}

impl<R> Addressed for ToQueue<R> {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::QueueCoordinator(&self.0)
    }
}

impl Addressed for Append {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::Owner(self.partition)
    }
}

impl Addressed for CatchUp {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::Broker(self.0)
    }
}

impl Addressed for GroupUsage {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::GroupCoordinator(&self.0)
    }
}

/// A request about queues that any broker can make.
pub(super) trait QueueRequest: WireForm + Addressed + Sync {
    /// Whether it may be sent again after an attempt that may have taken effect.
    const REPEATABLE: bool = true;

    /// The time that an attempt gets for waiting, beyond its usual timeout.
    fn wait(&self) -> Duration {
        Duration::ZERO
    }

    /// Runs it on this broker.
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response>;
}

impl QueueRequest for ToQueue<Receive> {
    fn wait(&self) -> Duration {
        Duration::from_millis(self.1.wait_ms)
    }

    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, receive) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.deliver(ctx, &activity, receive).await
        })
    }
}

impl QueueRequest for ToQueue<Settle> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Settle { items, visibility_rules }) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.settle(ctx, &activity, items, visibility_rules).await
        })
    }
}

impl QueueRequest for ToQueue<Describe> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Describe) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            Ok(queues.count_messages(ctx, &activity, false).await?.stats)
        })
    }
}

impl QueueRequest for ToQueue<Account> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Account) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.count_messages(ctx, &activity, true).await
        })
    }
}

impl QueueRequest for ToQueue<Admit> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Admit(topic)) = self;
        Box::pin(async move { queues.admission(ctx, &queue, topic).await })
    }
}

impl QueueRequest for ToQueue<Purge> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Purge) = self;
        Box::pin(async move {
            queues.wait_for_transactions(ctx, &queue, "purge").await?;
            if queues.needs_truncation(ctx, &queue).await? {
                return queues.purge_by_truncation(ctx, &queue).await;
            }
            queues.purge(ctx, &queues.activity(&queue, ctx.deadline).await?, PartitionQueue::purge).await
        })
    }
}

impl QueueRequest for ToQueue<Redrive> {
    // A second attempt would move up to `max` more messages.
    const REPEATABLE: bool = false;

    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Redrive { destination, max }) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.redrive(ctx, &activity, destination, max).await
        })
    }
}

impl QueueRequest for ToQueue<Needed> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Needed(id)) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            activity.needed(ctx, id).await
        })
    }
}

impl QueueRequest for ToQueue<Forget> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Forget) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            activity.handle.apply(ctx.deadline, |machine, _| (machine.reconcile(), ())).await
        })
    }
}

impl QueueRequest for ToQueue<Peek> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Peek(max)) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.peek(ctx, &activity, max as usize).await
        })
    }
}

impl QueueRequest for ToQueue<Put> {
    const REPEATABLE: bool = false;

    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.put_here(ctx, &self.0, self.1).await })
    }
}

impl QueueRequest for ToQueue<StoreRecord> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.record_here(ctx, &self.0).await })
    }
}

impl QueueRequest for ToQueue<Inspect> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.inspect_here(ctx, &self.0, self.1.renew).await })
    }
}

impl QueueRequest for ToQueue<DeleteTemporary> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.delete_here(ctx, &self.0, self.1).await })
    }
}

impl QueueRequest for ToQueue<UpdateLink> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, UpdateLink { id, update }) = self;
        Box::pin(async move { queues.update_link(ctx, (&queue, id), update).await })
    }
}

impl QueueRequest for ToQueue<PollLink> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, PollLink { id, poll }) = self;
        Box::pin(async move { queues.poll_link(ctx, (&queue, id), poll).await })
    }
}

impl QueueRequest for ToQueue<Measure> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, Measure) = self;
        Box::pin(async move { queues.measure(ctx, &queues.activity(&queue, ctx.deadline).await?).await })
    }
}

impl QueueRequest for ToQueue<PurgeWaiting> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, PurgeWaiting) = self;
        Box::pin(async move {
            queues.wait_for_transactions(ctx, &queue, "purge").await?;
            if queues.needs_truncation(ctx, &queue).await? {
                queues.check_may_purge_held(ctx, &queue).await?;
                return queues.purge_by_truncation(ctx, &queue).await;
            }
            queues
                .purge(ctx, &queues.activity(&queue, ctx.deadline).await?, PartitionQueue::purge_waiting)
                .await
        })
    }
}

impl QueueRequest for ToQueue<Browse> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.browse_here(ctx, &self.0, self.1).await })
    }
}

impl QueueRequest for ToQueue<RedriveChosen> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.redrive_chosen(ctx, &self.0, self.1).await })
    }
}

impl QueueRequest for ToQueue<DeleteChosen> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.delete_chosen(ctx, &self.0, self.1.0).await })
    }
}

impl QueueRequest for ToQueue<CopyStarts> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, CopyStarts(starts)) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.store_starts(ctx, &activity, starts).await
        })
    }
}

impl QueueRequest for ToQueue<OpenShare> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, OpenShare) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.open_partitions(ctx, &activity).await
        })
    }
}

impl QueueRequest for ToQueue<AcquireRequest> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, request) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.lease_records(ctx, &activity, request).await
        })
    }
}

impl QueueRequest for ToQueue<SettleShare> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, SettleShare(holder, items)) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.settle_records(ctx, &activity, holder, items).await
        })
    }
}

impl QueueRequest for ToQueue<ReleaseShare> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, ReleaseShare(holder)) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.release_records(ctx, &activity, holder).await
        })
    }
}

impl QueueRequest for ToQueue<ReadShare> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, ReadShare) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.read_progress(ctx, &activity).await
        })
    }
}

impl QueueRequest for ToQueue<ResetShare> {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        let Self(queue, ResetShare(starts)) = self;
        Box::pin(async move {
            let activity = queues.activity(&queue, ctx.deadline).await?;
            queues.reopen_partitions(ctx, &activity, starts).await
        })
    }
}

impl QueueRequest for Append {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(queues.append_new(ctx, self.partition, self.window_ms, self.records))
    }
}

impl QueueRequest for CatchUp {
    fn run<'a>(self, queues: &'a Arc<Queues>, _: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(std::future::ready(queues.check_session(self.0)))
    }
}

impl QueueRequest for GroupUsage {
    fn run<'a>(self, queues: &'a Arc<Queues>, ctx: &'a RequestContext) -> Forwarded<'a, Self::Response> {
        Box::pin(async move { queues.groups.group_usage(ctx, &self.0).await })
    }
}
