//! Creates and deletes queues in the metadata, each with its topic in one command that many requests share.

use futures::future::BoxFuture;
use tidemill_types::{
    Revision, Settings,
    meta::{Command, QueueChange, Rejection, Reply},
};

use super::Catalog;
use crate::{access::RequestContext, error::RequestError, quorum::Batchable};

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
    /// Returns the quorum's decision once this broker's mirror shows it, or what was in its way. `action` names it in errors.
    pub(in crate::queues) fn change_queue<'a>(
        &'a self,
        ctx: &'a RequestContext,
        action: &'a str,
        change: QueueChange,
    ) -> BoxFuture<'a, Result<Result<(), Rejection>, RequestError>> {
        Box::pin(async move {
            if ctx.deadline.passed() {
                return Err(RequestError::deadline_not_written());
            }
            let decided = self.changes.propose(ctx, action, change).await?;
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
