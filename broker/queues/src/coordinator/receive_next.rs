//! Leases a worker's next messages in the write that settles its earlier ones.
//!
//! The settlement must not wait for this, so it takes only messages that the queue has already indexed and can read quickly. The
//! worker gets all others, and every error, from an ordinary receive.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{access::RequestContext, api::Received, error::RequestError};
use tidemill_queue::{GrantRequest, Now, SettleError, Store};
use tidemill_types::GroupName;

use super::{
    Coordinator,
    deliver::{Undelivered, fitting},
};
use crate::{
    bounds::DEFAULT_BYTES,
    calls::{
        requests::{Settle, SettleAndReceive},
        wire::LastField,
    },
    catalog::definition::Definition,
    machines::activity::Activity,
    records::unsigned,
};

/// The longest that the response waits for records which are not cached. Their leases are undone after that.
const MAX_READ_TIME: Duration = Duration::from_millis(100);

impl Coordinator {
    pub(crate) async fn settle_and_receive(
        self: &Arc<Self>,
        ctx: &RequestContext,
        name: &GroupName,
        SettleAndReceive { items, lease_ms, attempt }: SettleAndReceive,
    ) -> Result<(Vec<Result<(), SettleError>>, Received), RequestError> {
        let activity = &self.machines.activity(name, ctx.deadline).await?;
        let queue = self.machines.definition_for(activity)?;
        let is_current = self.keep_current(activity, &queue)?;
        let lease_ms = lease_ms.unwrap_or(queue.options.lease_ms);
        let (holder, options) = (activity.clone(), queue.options.clone());
        let lease = move |store: &mut Store, now: Now, ended: usize| {
            // Receives that wait come first, or a busy worker could keep them idle for ever. They share this write too.
            let max = if is_current && holder.waiting_receives.is_empty() {
                ended.min(fitting(&holder, DEFAULT_BYTES))
            } else {
                0
            };
            // A retry ends no lease, so it gets only those of its earlier attempt.
            let request = GrantRequest { max, lease_ms, attempt, spread_groups: true };
            let state = store.queue_mut(&holder.name);
            let grants = state.map(|state| state.receive_except_isolated(request, &options, now));
            Undelivered { activity: holder, grants: grants.unwrap_or_default() }
        };
        let settle = Settle { items, visibility_rules: false, worker: LastField::default() };
        let (results, leases) = self.settle_then(ctx, activity, settle, lease).await?;
        let read = self.read_messages(ctx, &queue, leases, DEFAULT_BYTES as usize);
        let messages = match ctx.deadline.at_most(MAX_READ_TIME).bound(Box::pin(read)).await {
            Ok(Ok(messages)) => messages,
            Ok(Err(error)) => {
                tracing::debug!(queue = %name, %error, "cannot read a worker's next messages; it will receive them");
                Vec::new()
            }
            Err(_) => Vec::new(),
        };
        let read_error = activity.feeds.lock().last_error();
        let lease = Duration::from_millis(lease_ms);
        Ok((results, Received { messages, lease, read_error, ..Received::default() }))
    }

    /// Removes deleted messages from the queue and keeps its feeds running, without waiting. Returns false if the feeds may have
    /// stopped before, so that the queue may lack a message with a higher priority.
    fn keep_current(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        queue: &Definition,
    ) -> Result<bool, RequestError> {
        let were_running = activity.feeds.lock().is_wanted();
        self.follow(activity, queue);
        for id in queue.log_partitions() {
            let log_start = self.metadata.mirror().table().partition(id).map(|partition| partition.log_start);
            activity.trim(id, log_start.map_or(0, unsigned))?;
        }
        Ok(were_running)
    }
}
