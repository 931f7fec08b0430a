//! Raises the replication factor of an existing queue to its `target-group-size`, as RabbitMQ adds members to a quorum queue.

use std::collections::HashMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{access::RequestContext, error::RequestError, metadata::gate::OnHold};
use tidemill_types::{ErrorCode, GroupName};

use super::GroupConfigs;

impl GroupConfigs {
    /// Gives the stored queue `name` the replicas that it is to have, if it exists. Only a queue's own topic changes, because
    /// another one can have readers and an owner who have not asked for that.
    pub fn apply_target_size<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let changes: HashMap<String, String> = self.catalog.target_config(name).into_iter().collect();
            if changes.is_empty() || self.admin.queue_owning(name.as_str()).is_none() {
                return Ok(());
            }
            match self.admin.change_topic(ctx, name.as_str(), None, &changes, OnHold::Keep).await {
                // It was deleted or claimed in the meantime.
                Err(error) if matches!(error.code(), ErrorCode::UnknownTopic | ErrorCode::TopicClaimed) => {
                    Ok(())
                }
                altered => altered.map(drop),
            }
        })
    }
}
