//! How brokers learn that a queue or one of its partitions has changed, so that none has to ask again and again.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext, deadline::Deadline, error::RequestError, routing::Target,
};
use tidemill_types::{GroupName, PartitionId};
use tokio::sync::Notify;

use super::{
    QueueCalls,
    requests::{AwaitChange, TakeNotices},
};
use crate::step::step_context;

/// The longest that a coordinator holds an [`AwaitChange`]. The room of consumers also changes with time alone.
pub(crate) const HOLD: Duration = Duration::from_millis(250);
/// The pause instead, if the coordinator does not respond.
const PAUSE: Duration = Duration::from_millis(5);
/// Notices that arise within this time share their requests.
const NOTICE_PAUSE: Duration = Duration::from_millis(500);
/// The most notices in one request.
const MAX_NOTICES: usize = 4_000;

/// A notice for the owner of a partition. With a name, the partition holds the state of that queue, which has new records.
/// Without one, a queue that reads the partition has changed, and may need fewer records.
pub(crate) type Notice = (PartitionId, Option<GroupName>);

/// The notices that are not sent yet.
#[derive(Default)]
pub(super) struct Outbox {
    notices: Mutex<BTreeSet<Notice>>,
    added: Notify,
}

impl QueueCalls {
    /// Waits briefly until the queue differs from `seen`, and returns the value for the next call. Without `seen` it returns at
    /// once. A caller that checks its condition after each call therefore misses no change.
    pub(crate) fn await_change<'a>(
        &'a self,
        deadline: Deadline,
        name: &'a GroupName,
        seen: Option<u64>,
    ) -> BoxFuture<'a, Option<u64>> {
        Box::pin(async move {
            let ctx = RequestContext::system(deadline.at_most(4 * HOLD));
            match self.call_queue(&ctx, name, AwaitChange(seen)).await {
                Ok(current) => current,
                Err(error) => {
                    tracing::debug!(queue = %name, %error, "cannot wait for a change of a queue");
                    tokio::time::sleep(PAUSE).await;
                    seen
                }
            }
        })
    }

    /// Sends notices in the background, and repeats them until they arrive.
    pub(crate) fn notify(&self, notices: impl Iterator<Item = Notice>) {
        self.outbox.notices.lock().extend(notices);
        self.outbox.added.notify_one();
    }

    /// Runs until it is dropped.
    pub(crate) fn send_notices(&self) -> BoxFuture<'_, ()> {
        let task = self.node.background().task("queue notices").on_notify(&self.outbox.added);
        task.min_pause(NOTICE_PAUSE).run(move || self.send_outbox())
    }

    async fn send_outbox(&self) -> Result<(), RequestError> {
        let notices = std::mem::take(&mut *self.outbox.notices.lock());
        let mut by_owner = BTreeMap::<Target, Vec<Notice>>::new();
        for notice in notices.into_iter().filter(|(id, _)| self.metadata.live_topic_name(id.topic).is_some())
        {
            // A partition without an owner needs none, because its next owner looks at everything.
            if let Some(owner) = self.router.owner_of(notice.0) {
                by_owner.entry(owner).or_default().push(notice);
            }
        }
        let mut requests = Vec::new();
        for notices in by_owner.values().flat_map(|notices| notices.chunks(MAX_NOTICES)) {
            requests.push(self.send_to_owner(notices));
        }
        join_all(requests).await.into_iter().collect()
    }

    async fn send_to_owner(&self, notices: &[Notice]) -> Result<(), RequestError> {
        let request = TakeNotices { partition: notices[0].0, notices: notices.to_vec() };
        let sent = self.call_owner_once(&step_context(), request).await;
        if sent.is_err() {
            self.outbox.notices.lock().extend(notices.iter().cloned());
        }
        sent
    }

    /// Fails if one of the notices is for another broker, so that its sender looks the owner up again.
    pub(crate) fn check_notices(&self, notices: &[Notice]) -> Result<(), RequestError> {
        match notices.iter().find(|(id, _)| matches!(self.router.owner_of(*id), Some(Target::Remote(_)))) {
            Some((id, _)) => Err(RequestError::not_ready(&format!("it does not own partition {id}"))),
            None => Ok(()),
        }
    }
}
