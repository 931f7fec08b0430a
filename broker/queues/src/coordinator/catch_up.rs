//! Lets a request wait until the feeds of its queue have read what was appended before it.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{access::RequestContext, deadline::Deadline, error::RequestError};
use tidemill_types::{PartitionId, StartAt};
use tokio::sync::watch;

use super::Coordinator;
use crate::{
    bodies::offloaded,
    catalog::definition::Definition,
    machines::{activity::Activity, feeds::Progress},
};

/// The longest that a request waits for the feeds to catch up.
const CATCH_UP: Duration = Duration::from_secs(10);
/// A receive does not wait for a feed that is more records behind than this.
pub(super) const FAR_BEHIND: u64 = 20_000;

impl Coordinator {
    /// Waits for a while until the queue has read everything that was appended before the call, except from partitions in
    /// which it is more than `max_lag` records behind or has a full index. Messages whose records were deleted leave the queue.
    /// Returns the end of each partition.
    pub(super) async fn catch_up(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        queue: &Definition,
        max_lag: u64,
    ) -> Vec<Result<(PartitionId, u64), RequestError>> {
        self.wait_for_feeds(ctx, activity, queue, max_lag, None).await
    }

    /// [`Self::catch_up`] before a delivery, which does not wait for feeds that are waiting for the bucket. If there are any, it
    /// extends `wait`, so that they get their time unless other messages arrive. Returns how long to wait for messages.
    pub(super) async fn catch_up_to_deliver(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        queue: &Definition,
        wait: Deadline,
    ) -> Deadline {
        let patience = ctx.deadline.at_most(offloaded::PATIENCE);
        // A partition that does not respond must not keep the others from being served.
        let _ends = self.wait_for_feeds(ctx, activity, queue, FAR_BEHIND, Some(patience)).await;
        let mut feeds = activity.feeds.lock();
        feeds.stalled.retain(|id, _| queue.topic(id.topic).is_some());
        if feeds.stalled.is_empty() {
            return wait;
        }
        let extended = ctx.deadline.at_most_half(CATCH_UP);
        if wait.remaining() < extended.remaining() { extended } else { wait }
    }

    /// From `bucket_patience` on, it does not wait for feeds that are waiting for the bucket.
    async fn wait_for_feeds(
        self: &Arc<Self>,
        ctx: &RequestContext,
        activity: &Arc<Activity>,
        queue: &Definition,
        max_lag: u64,
        bucket_patience: Option<Deadline>,
    ) -> Vec<Result<(PartitionId, u64), RequestError>> {
        let mut cursors = self.follow(activity, queue).into_iter();
        let extents = self.bodies.extents(ctx, queue).await;
        let deadline = ctx.deadline.at_most_half(CATCH_UP);
        let mut results = Vec::with_capacity(extents.len());
        for extent in extents {
            let end =
                extent.and_then(|(id, offsets)| activity.trim(id, offsets.start).map(|()| (id, offsets.end)));
            if let (Some(mut cursor), &Ok((id, end))) = (cursors.next(), &end) {
                // A feed that is far behind is awaited only for its next read.
                let mut first = None;
                let mut done = move |progress: &Progress| {
                    progress.paused
                        || progress.cursor.is_some_and(|at| {
                            at >= end || (*first.get_or_insert(at) != at && end - at > max_lag)
                        })
                };
                let mut stalled = None;
                if !done(&cursor.borrow()) {
                    let feed = cursor.clone();
                    let stall = Box::pin(self.find_stall(activity, queue, (id, feed), bucket_patience));
                    tokio::select! {
                        biased;
                        _ = async { cursor.wait_for(done).await.is_ok() } => {}
                        at = stall => stalled = Some(at),
                        () = deadline.wait() => {}
                    }
                }
                if bucket_patience.is_some() {
                    activity.feeds.lock().note_stall(id, stalled);
                }
            }
            results.push(end);
        }
        results
    }

    /// Resolves with the feed's cursor once it is found waiting for the bucket, and never without `patience`.
    async fn find_stall(
        &self,
        activity: &Activity,
        queue: &Definition,
        (id, feed): (PartitionId, watch::Receiver<Progress>),
        patience: Option<Deadline>,
    ) -> Option<u64> {
        let Some(patience) = patience else { return std::future::pending().await };
        let cursor = || feed.borrow().cursor;
        let at = cursor();
        if activity.feeds.lock().stalled.get(&id) == Some(&at) {
            return at;
        }
        patience.wait().await;
        let searches = matches!(queue.record.config.start_at, Some(StartAt::Timestamp(_)));
        loop {
            let at = cursor();
            if (at.is_some() || searches) && self.bodies.bucket_only_end(id, at.unwrap_or(0)).await.is_some()
            {
                return at;
            }
            tokio::time::sleep(offloaded::PATIENCE).await;
        }
    }
}
