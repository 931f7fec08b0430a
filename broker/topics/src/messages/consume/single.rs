//! Reads one record that a group has consumed.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::{Isolation, OffsetSpec},
    error::RequestError,
    memory::Charge,
    metadata::{Topic, name_of},
    names::user_topic_name,
    routing::RetryPolicy,
};
use tidemill_record::Provenance;
use tidemill_types::{ErrorCode, GroupName, Offset, PartitionId};

use super::{
    fetch::{FetchTerms, fetch},
    selection::renamed,
};
use crate::messages::Messages;

/// A record as it is stored, who has written its broker headers, and the memory of its batch.
pub(crate) type StoredRecord = (tidemill_record::Record, Provenance, Arc<Charge>);

impl Messages {
    /// An existing topic that is not internal. `field` names it in an error.
    pub async fn named_topic(
        &self,
        ctx: &RequestContext,
        field: &str,
        name: &str,
    ) -> Result<Topic, RequestError> {
        user_topic_name(field, name).map_err(|e| renamed(e, field))?;
        self.metadata.existing_topic(ctx, field, name).await
    }

    /// Fails with `UNKNOWN_GROUP` unless the group exists. It retries through failovers.
    pub fn check_group_exists<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let attempt = |_: bool| self.groups.group_overview(ctx, group);
            match RetryPolicy::IDEMPOTENT.run(ctx.deadline, self.node.stopping(), attempt).await {
                Err(e) if e.code() == ErrorCode::UnknownGroup => {
                    Err(e.with_field("group", "an existing group"))
                }
                found => found.map(drop),
            }
        })
    }

    /// The committed record at an offset, or `None` if there is none that the group could read. It retries through failovers,
    /// and while the record's transaction is open.
    pub fn read_record<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        topic: &'a Topic,
        id: PartitionId,
        offset: Offset,
    ) -> BoxFuture<'a, Result<Option<StoredRecord>, RequestError>> {
        Box::pin(async move {
            let attempt = |_: bool| read_once(self, ctx, group, topic, id, offset);
            ctx.deadline
                .bound(RetryPolicy::IDEMPOTENT.run(ctx.deadline, self.node.stopping(), attempt))
                .await?
        })
    }
}

async fn read_once(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    group: &GroupName,
    topic: &Topic,
    id: PartitionId,
    offset: Offset,
) -> Result<Option<StoredRecord>, RequestError> {
    let owner = messages.router.owner_of(id).ok_or_else(|| RequestError::no_owner(&name_of(topic, id)))?;
    // The first batch is always returned whole.
    let terms = FetchTerms {
        group: Some(group.clone()),
        max_bytes: 1,
        max_wait_ms: 0,
        ..FetchTerms::new(Isolation::ReadCommitted)
    };
    let wanted = [(id, topic.name.clone(), offset)];
    let mut fetched = Box::pin(fetch(messages, ctx, &owner, &wanted, &terms)).await?;
    if let Some((_, error)) = fetched.failed.pop() {
        return Err(error);
    }
    if let Some(chunk) = fetched.chunks.pop() {
        return Ok(chunk.first_record()?.map(|(record, provenance)| (record, provenance, fetched.charge)));
    }
    let query = [(id, OffsetSpec::Latest)];
    let mut ends = messages.reads.partition_offsets_with(ctx, &query, Isolation::ReadUncommitted).await;
    let end = ends.pop().ok_or_else(|| RequestError::unexpected_response("find an offset"))??;
    let at = format!("{} at offset {offset}", name_of(topic, id));
    Err(if offset < end {
        RequestError::new(ErrorCode::NotReady, format!("{at} cannot be read yet; a transaction may be open"))
    } else {
        RequestError::new(ErrorCode::OffsetOutOfRange, format!("{at} is beyond the last record"))
    })
}
