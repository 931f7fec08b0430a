//! Deletes a stored queue on a condition, so that nothing arrives between the check and the deletion.
//!
//! ```text
//! mark the queue as closing ──> wait until every broker knows ──> check ──> delete this version, or else remove the mark
//! ```
//!
//! The coordinator adds no consumer to a closing queue, and owners acknowledge no write to it (`broker/topics/src/produce/pause.rs`). Removing the
//! mark changes the version, so a deletion that is late fails. Clocks only decide when a forgotten mark is removed.

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{access::RequestContext, api::DeleteConditions, error::RequestError};
use tidemill_queue::keys;
use tidemill_types::{GroupName, GroupRecord, Settings, Version, meta::QueueChange};

use super::{QueueAdmin, delete::rejected};
use crate::{
    calls::requests::{Account, Inspect},
    catalog::definition::Definition,
    coordinator::counts::check_deletion,
    step::step_context,
};

/// The longest that a deletion keeps a queue closing.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// The age at which any broker removes a mark, because its deletion has died.
const OVERDUE_MS: u64 = 10_000;

impl QueueAdmin {
    /// Deletes the queue if the conditions hold, and returns the number of messages that were waiting.
    pub(super) async fn delete_checked(
        &self,
        ctx: &RequestContext,
        (queue, removal): (&Definition, super::delete::Removal),
        conditions: DeleteConditions,
    ) -> Result<u64, RequestError> {
        // A queue that is in use is usually refused here, without a pause for its clients.
        self.check_conditions(ctx, queue.name(), conditions).await?;
        let (since, brief) =
            (self.node.now_ms().to_string(), &ctx.with_deadline(ctx.deadline.at_most(MAX_PAUSE)));
        let deletion = async {
            let mut settings = queue.record.config.settings.clone();
            settings.set(keys::CLOSING, Some(since.clone()));
            settings.set(keys::CLOSING_IF_EMPTY, conditions.if_empty.then(|| true.to_string()));
            self.replace_settings(brief, &queue.record, settings).await?;
            self.calls.wait_for_brokers(brief.deadline).await?;
            let waiting = self.check_conditions(brief, queue.name(), conditions).await?;
            let marked = Version(queue.record.version.0 + 1);
            self.remove_stored(brief, queue, removal, Some(marked)).await.map(|()| waiting)
        };
        let deleted = deletion.await;
        if deleted.is_err() {
            self.reopen(queue.name(), &since).await;
        }
        deleted
    }

    async fn check_conditions(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        conditions: DeleteConditions,
    ) -> Result<u64, RequestError> {
        let mut found = self.calls.call_queue(ctx, name, Inspect { renew: false }).await?;
        if conditions.if_empty {
            // These counts include the records of open transactions.
            found.accounts = self.calls.call_queue(ctx, name, Account).await?;
        }
        check_deletion(name, conditions, &found.accounts.stats, found.consumers)
    }

    async fn replace_settings(
        &self,
        ctx: &RequestContext,
        queue: &GroupRecord,
        settings: Settings,
    ) -> Result<(), RequestError> {
        let (name, id, version) = (queue.name.clone(), queue.queue_id(), queue.version);
        let action = format!("delete queue {name}");
        let changed = self
            .catalog
            .change_queue(ctx, &action, QueueChange::Configure { name, id, version, settings })
            .await?;
        changed.map_err(|rejection| rejected(&queue.name, &action, &rejection))
    }

    /// Removes the mark with this time, if this broker sees it.
    async fn reopen(&self, name: &GroupName, since: &str) {
        let found = self.metadata.mirror().table().group(name).cloned();
        let Some(queue) = found.filter(|queue| queue.config.settings.get(keys::CLOSING) == Some(since))
        else {
            return;
        };
        let settings =
            queue.config.settings.iter().filter(|(key, _)| !key.starts_with(keys::CLOSING)).collect();
        if let Err(error) = self.replace_settings(&step_context(), &queue, settings).await {
            tracing::debug!(queue = %name, %error, "cannot open a queue that was not deleted; will retry");
        }
    }

    /// Removes the marks that no deletion waits for any more.
    pub(crate) async fn reopen_overdue(&self, queues: &[Arc<GroupRecord>]) {
        let now_ms = self.node.now_ms();
        for queue in queues {
            if let Some(since) = queue.config.settings.get(keys::CLOSING)
                && since.parse::<i64>().unwrap_or(0).abs_diff(now_ms) > OVERDUE_MS
            {
                self.reopen(&queue.name, since).await;
            }
        }
    }
}
