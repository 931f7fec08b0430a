//! Single requests to group coordinators, on this broker or another.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use tidemill_broker_base::{
    access::RequestContext,
    api::{CommitRequest, MemberRequest, PartitionRef, SubscribeRequest},
    error::RequestError,
};
use tidemill_group::{Assignment, Committed, Leave};
use tidemill_types::{ErrorCode, GroupName, Offset, PartitionId};

use super::{Messages, token::Token};
use crate::groups::calls::{CommitOffsets, LeaveGroup, StableOffsets, Subscribe};

/// Whether the error means that the member is no longer in its group.
pub(super) fn ends_membership(e: &RequestError) -> bool {
    matches!(e.code(), ErrorCode::UnknownMember | ErrorCode::UnknownGroup | ErrorCode::FencedMember)
}

/// Opens a membership stream. It ends when the coordinator moves, or another stream takes the member over.
pub(super) fn subscribe(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    group: &GroupName,
    requests: BoxStream<'static, MemberRequest>,
    leave_on_disconnect: bool,
) -> BoxStream<'static, Result<Assignment, RequestError>> {
    let (messages, ctx, group) = (messages.clone(), ctx.clone(), group.clone());
    let requests =
        requests.map(move |request| SubscribeRequest { request, leave_on_disconnect, exclusive: true });
    let open = async move {
        let route = messages.groups.coordinator_route(&ctx, &group).await?;
        let assignments =
            messages.router.call_owner(&ctx, &route, Subscribe(requests.boxed()), &messages.groups).await?;
        Ok::<_, RequestError>(
            assignments.take_until(async move { messages.router.owner_replaced(&route).await }),
        )
    };
    futures::stream::once(open).try_flatten().boxed()
}

pub(super) async fn leave(
    messages: &Messages,
    ctx: &RequestContext,
    leave: Leave,
) -> Result<(), RequestError> {
    let route = messages.groups.coordinator_route(ctx, &leave.group).await?;
    messages.router.call_owner(ctx, &route, LeaveGroup(leave), &messages.groups).await
}

/// Returns the error, if any, for each offset of the token.
pub(super) async fn commit(
    messages: &Messages,
    ctx: &RequestContext,
    token: &Token,
) -> Result<Vec<Option<RequestError>>, RequestError> {
    let named = name_all(messages, ctx, token.offsets.iter().map(|(id, _)| *id).collect()).await?;
    let committed =
        token.offsets.iter().map(|(_, offset)| Committed { offset: offset.0, ..Committed::default() });
    let offsets: Vec<_> = named.iter().zip(committed).filter_map(|(p, c)| Some((p.clone()?, c))).collect();
    if offsets.is_empty() {
        return Ok(vec![Some(deleted()); named.len()]);
    }
    let member = Some((token.member.as_str().into(), token.epoch));
    let commit = CommitRequest { group: token.group.clone(), member, number: token.number, offsets };
    let route = messages.groups.coordinator_route(ctx, &token.group).await?;
    let results = messages.router.call_owner(ctx, &route, CommitOffsets(commit), &messages.groups).await?;
    Ok(align(&named, results).map(Result::err).collect())
}

/// The group's committed offset for each partition.
pub(super) async fn committed(
    messages: &Messages,
    ctx: &RequestContext,
    group: &GroupName,
    ids: &[PartitionId],
) -> Result<Vec<Result<Option<Offset>, RequestError>>, RequestError> {
    let named = name_all(messages, ctx, ids.to_vec()).await?;
    let partitions: Vec<_> = named.iter().flatten().cloned().collect();
    if partitions.is_empty() {
        return Ok(vec![Err(deleted()); named.len()]);
    }
    let route = messages.groups.coordinator_route(ctx, group).await?;
    let request = StableOffsets(group.clone(), partitions);
    let results = messages.router.call_owner(ctx, &route, request, &messages.groups).await?;
    Ok(align(&named, results).collect())
}

/// Names each partition for a request. `None` if its topic was deleted.
pub(super) async fn name_all(
    messages: &Messages,
    ctx: &RequestContext,
    ids: Vec<PartitionId>,
) -> Result<Vec<Option<PartitionRef>>, RequestError> {
    let name = |id: &PartitionId| {
        Some(PartitionRef {
            topic: messages.metadata.live_topic_name(id.topic)?,
            topic_id: Some(id.topic),
            partition: id.index,
        })
    };
    let named: Vec<_> = ids.iter().map(name).collect();
    if named.iter().all(Option::is_some) {
        return Ok(named);
    }
    // The topic may be newer than this broker's metadata.
    messages.metadata.refresh_metadata(ctx).await?;
    Ok(ids.iter().map(name).collect())
}

/// One result per partition, given the `results` for those that have a name.
fn align<T>(
    named: &[Option<PartitionRef>],
    results: Vec<Result<T, RequestError>>,
) -> impl Iterator<Item = Result<T, RequestError>> {
    let mut results = results.into_iter();
    named.iter().map(move |partition| {
        partition.as_ref().ok_or_else(deleted)?;
        results.next().unwrap_or_else(|| {
            Err(RequestError::internal("ask the coordinator", "its response is incomplete"))
        })
    })
}

fn deleted() -> RequestError {
    RequestError::new(ErrorCode::UnknownTopic, "the topic was deleted")
}
