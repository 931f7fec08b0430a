//! Creates and deletes queues in the metadata, each with its topic in one command that many requests share.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    audit::{Audit, Change, Outcome, groups, outcome_of, topics},
    error::RequestError,
    quorum::Batchable,
};
use tidemill_types::{
    GroupConfig, GroupMode, Revision, Settings, Version,
    meta::{Command, QueueChange, Rejection, Reply},
};

use super::{Catalog, definition::Definition};

/// The command `Queues`.
pub(super) struct QueueChanges;

impl Batchable for QueueChanges {
    type Item = QueueChange;
    /// A rejection comes with the revision too.
    type Output = (Revision, Result<(), Rejection>);
    const TASK: &'static str = "queue changes";

    fn command(items: Vec<QueueChange>) -> Command {
        Command::Queues(items)
    }

    fn results(reply: Reply) -> Option<Vec<Result<Self::Output, Rejection>>> {
        let Reply::Queues { revision, results } = reply else { return None };
        Some(results.into_iter().map(|result| Ok((revision, result))).collect())
    }

    fn size(item: &QueueChange) -> usize {
        let bytes = |settings: &Settings| {
            settings.iter().map(|(key, value)| 8 + key.len() + value.len()).sum::<usize>()
        };
        512 + match item {
            QueueChange::Create { config, topic, .. } => {
                bytes(&config.settings) + topic.as_ref().map_or(0, |(_, topic)| bytes(&topic.settings))
            }
            QueueChange::Configure { settings, .. } => bytes(settings),
            QueueChange::Delete { .. } => 0,
        }
    }
}

impl Catalog {
    /// Logs that a queue is about to be purged.
    pub(crate) async fn audit_purge(&self, ctx: &RequestContext, queue: &Definition) -> Audit {
        let change = Change::group("purge queue", queue.name());
        if queue.is_temporary() {
            ctx.audit_temporary(self.node.temporary_lines(), [change])
        } else {
            ctx.audit(change).await
        }
    }

    /// The lines of a change. The record of a temporary queue only follows the queue, whose requests are logged.
    fn describe(&self, change: &QueueChange) -> Vec<Change> {
        let table = self.metadata.mirror().table();
        match change {
            QueueChange::Create { config, .. } if config.host_session().is_some() => Vec::new(),
            QueueChange::Create { name, config, topic } => {
                let created = |(partitions, config): &(u32, _)| {
                    topics::created(name.as_str(), (*partitions, config), self.node.config())
                };
                groups::configured(&table, name, Some(Version(0)), config)
                    .into_iter()
                    .chain(topic.as_ref().map(created))
                    .collect()
            }
            QueueChange::Configure { name, version, settings, .. } => {
                let old = table.group(name).map(|old| old.config.clone());
                let base =
                    old.unwrap_or_else(|| GroupConfig { mode: GroupMode::Queue, ..GroupConfig::default() });
                let new = GroupConfig { settings: settings.clone(), ..base };
                groups::configured(&table, name, Some(*version), &new)
                    .filter(|_| new.host_session().is_none())
                    .into_iter()
                    .collect()
            }
            QueueChange::Delete { name, id, topic, .. } => {
                // Whoever deletes a stored queue has just found it in this table.
                let Some(old) = table.group(name).filter(|old| old.queue_id() == *id) else {
                    return Vec::new();
                };
                let topic = topic.filter(|id| topics::claim_of(&table, *id).is_none());
                let deleted = topic.map(|id| topics::by_id("delete topic", &table, id));
                [groups::removed(name, &old.config)].into_iter().chain(deleted).collect()
            }
        }
    }

    /// Returns the quorum's decision once this broker's mirror shows it, or what was in its way. `action` names it in errors.
    pub(crate) fn change_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        action: &'a str,
        change: QueueChange,
    ) -> BoxFuture<'a, Result<Result<(), Rejection>, RequestError>> {
        Box::pin(async move {
            if ctx.deadline.passed() {
                return Err(RequestError::deadline_not_written());
            }
            let audit = ctx.audit_each(self.describe(&change).into_iter().map(Some)).await;
            let decided = audit
                .finish_each(self.changes.propose(ctx, action, change).await, |decision, _, _| {
                    outcome_of(decision, |(_, result)| outcome_of(result, |()| Outcome::Changed))
                })
                .await?;
            let (revision, result) =
                decided.map_err(|rejection| RequestError::rejected(action, &rejection))?;
            if result.is_err() {
                // The command may have changed nothing, and the watch reports such a revision only with its keep-alive.
                return self.metadata.refresh_metadata(ctx).await.map(|()| result);
            }
            let seen = ctx.deadline.bound(self.metadata.mirror().at_least(revision)).await;
            seen.map(|()| result).map_err(|_| RequestError::deadline_unknown())
        })
    }
}
