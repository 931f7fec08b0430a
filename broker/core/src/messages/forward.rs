//! Single requests to partition owners and group coordinators: a direct call for this broker, [`Peers`](crate::Peers) for others.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use tidemill_group::{Assignment, Committed, Leave};
use tidemill_partition_log::ProduceOutcome;
use tidemill_runtime::retry::Backoff;
use tidemill_types::{Epoch, ErrorCode, GroupName, Offset, PartitionId, meta::ControlQuery};

use super::token::Token;
use crate::{
    api::{
        CommitRequest, ExpiredProducer, FetchRequest, FetchedPartition, MemberRequest, PartitionRef, Payload,
        ProduceRequest, SubscribeRequest,
    },
    broker::Broker,
    context::RequestContext,
    deadline::Deadline,
    error::RequestError,
    names::address,
    route::{Topic, live_owner},
};

/// Short, because a failover often takes less than a second.
pub(crate) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));
/// The longest that a request is retried.
const RETRY_FOR: Duration = Duration::from_secs(30);
/// Retries stop this long before the caller's deadline, so that it still receives the results.
const RESPONSE_MARGIN: Duration = Duration::from_millis(250);
/// How long a request waits for the offsets topic to be created.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a request waits for the quorum to confirm that a topic does not exist.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);

/// The broker that owns a partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Local,
    Remote(String),
}

impl Target {
    /// `None` while the partition has no owner.
    pub(crate) fn owner(broker: &Broker, id: PartitionId) -> Option<Self> {
        let table = broker.mirror.table();
        let owner = live_owner(table.partition(id)?, &table)?;
        Some(if owner.id == broker.member { Self::Local } else { Self::Remote(address(&owner.endpoint)) })
    }

    /// Resolves once this is no longer the owner. A broker that hangs would otherwise hold a request until its timeout.
    async fn replaced(&self, broker: &Broker, id: PartitionId) {
        broker.wait_until(Deadline::NONE, || Self::owner(broker, id).as_ref() != Some(self)).await;
    }

    pub(crate) async fn coordinator(
        broker: &Broker,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(Self, PartitionId), RequestError> {
        let (_, id) = broker.offsets_partition(group, ctx.deadline.at_most(CREATE_TIMEOUT)).await?;
        let none =
            || RequestError::new(ErrorCode::NoOwner, format!("group {group} has no coordinator right now"));
        Ok((Self::owner(broker, id).ok_or_else(none)?, id))
    }
}

/// Runs a request to the owner of `id` until the deadline, or until the owner changes.
pub(crate) async fn while_owner<T>(
    broker: &Broker,
    ctx: &RequestContext,
    (target, id): &(Target, PartitionId),
    request: impl Future<Output = Result<T, RequestError>>,
) -> Result<T, RequestError> {
    tokio::select! {
        biased;
        response = request => response,
        () = ctx.deadline.wait() => Err(RequestError::deadline_unknown()),
        () = target.replaced(broker, *id) => Err(RequestError::outcome_unknown("the owner changed during the request")),
    }
}

/// The context in which a request is retried.
pub(crate) fn with_retry_deadline(ctx: &RequestContext) -> RequestContext {
    let time = ctx
        .deadline
        .remaining()
        .map_or(RETRY_FOR, |left| left.saturating_sub(RESPONSE_MARGIN.min(left / 10)));
    ctx.with_deadline(Deadline::within(time.min(RETRY_FOR)))
}

/// Waits until this broker knows every metadata change that was made before the call.
pub(crate) async fn refresh_metadata(broker: &Broker, ctx: &RequestContext) -> Result<(), RequestError> {
    let ctx = ctx.with_deadline(ctx.deadline.at_most(REFRESH_TIMEOUT));
    // Any linearizable read returns the current revision, and this is the cheapest.
    let (_, revision) = broker.control_query(&ctx, "read the metadata", ControlQuery::Operator).await?;
    let behind = |_| RequestError::not_ready("its metadata is out of date");
    ctx.deadline.bound(broker.mirror.at_least(revision)).await.map_err(behind)
}

/// A topic by name, even if it was created through another broker a moment ago. `field` names it in an error.
pub(crate) async fn existing_topic(
    broker: &Broker,
    ctx: &RequestContext,
    field: &str,
    name: &str,
) -> Result<Topic, RequestError> {
    if let Ok(topic) = broker.topic(name) {
        return Ok(topic);
    }
    refresh_metadata(broker, ctx).await?;
    broker.topic(name).map_err(|e| e.with_field(field, "an existing topic"))
}

/// Whether the error means that the member is no longer in its group.
pub(super) fn ends_membership(e: &RequestError) -> bool {
    matches!(e.code(), ErrorCode::UnknownMember | ErrorCode::UnknownGroup | ErrorCode::FencedMember)
}

/// Returns the batch's first offset. After `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED` it may have been written.
pub(crate) async fn produce(
    broker: &Broker,
    ctx: &RequestContext,
    topic: &str,
    id: PartitionId,
    batch: Bytes,
) -> Result<Offset, RequestError> {
    Ok(append(broker, ctx, topic, id, batch).await?.base_offset)
}

/// Like [`produce`], and also reports whether the batch was a duplicate.
pub(super) async fn append(
    broker: &Broker,
    ctx: &RequestContext,
    topic: &str,
    id: PartitionId,
    batch: Bytes,
) -> Result<ProduceOutcome, RequestError> {
    let target =
        Target::owner(broker, id).ok_or_else(|| RequestError::no_owner(&format!("{topic}/{}", id.index)))?;
    let route = (target, id);
    let request = async {
        match &route.0 {
            Target::Remote(address) => broker.peers.produce(ctx, address, topic, id, batch).await,
            Target::Local => {
                let (topic, partition, payload) = (topic.to_owned(), Some(id.index), Payload::Batches(batch));
                let request = ProduceRequest {
                    topic,
                    topic_id: Some(id.topic),
                    partition,
                    epoch: Epoch(0),
                    payload,
                    expired_producer: ExpiredProducer::Refuse,
                };
                Ok(broker.produce(ctx, request).await?.outcome)
            }
        }
    };
    while_owner(broker, ctx, &route, Box::pin(request)).await
}

/// Needs no guard against a change of owner: the stream fetches from the new one regardless.
pub(crate) async fn fetch(
    broker: &Broker,
    ctx: &RequestContext,
    target: &Target,
    request: FetchRequest,
) -> Result<Vec<FetchedPartition>, RequestError> {
    match target {
        Target::Local => broker.fetch(ctx, request).await.map(|response| response.partitions),
        Target::Remote(address) => broker.peers.fetch(ctx, address, request).await,
    }
}

/// Opens a membership stream with fast leave. It ends when the coordinator moves.
pub(super) fn subscribe(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    group: &GroupName,
    requests: BoxStream<'static, MemberRequest>,
) -> BoxStream<'static, Result<Assignment, RequestError>> {
    let (broker, ctx, group) = (broker.clone(), ctx.clone(), group.clone());
    let requests = requests.map(|request| SubscribeRequest { request, leave_on_disconnect: true });
    let open = async move {
        let route = Target::coordinator(&broker, &ctx, &group).await?;
        let assignments = match &route.0 {
            Target::Local => broker.subscribe(&ctx, requests.map(Ok).boxed()).boxed(),
            Target::Remote(address) => {
                while_owner(&broker, &ctx, &route, broker.peers.subscribe(&ctx, address, requests.boxed()))
                    .await?
            }
        };
        Ok::<_, RequestError>(assignments.take_until(async move { route.0.replaced(&broker, route.1).await }))
    };
    futures::stream::once(open).try_flatten().boxed()
}

pub(super) async fn leave(broker: &Broker, ctx: &RequestContext, leave: Leave) -> Result<(), RequestError> {
    let route = Target::coordinator(broker, ctx, &leave.group).await?;
    let request = async {
        match &route.0 {
            Target::Local => broker.leave_group(ctx, leave).await,
            Target::Remote(address) => broker.peers.leave_group(ctx, address, leave).await,
        }
    };
    while_owner(broker, ctx, &route, Box::pin(request)).await
}

/// Returns the error, if any, for each offset of the token.
pub(super) async fn commit(
    broker: &Broker,
    ctx: &RequestContext,
    token: &Token,
) -> Result<Vec<Option<RequestError>>, RequestError> {
    let named = name_all(broker, ctx, token.offsets.iter().map(|(id, _)| *id).collect()).await?;
    let committed =
        token.offsets.iter().map(|(_, offset)| Committed { offset: offset.0, ..Committed::default() });
    let offsets: Vec<_> = named.iter().zip(committed).filter_map(|(p, c)| Some((p.clone()?, c))).collect();
    if offsets.is_empty() {
        return Ok(vec![Some(deleted()); named.len()]);
    }
    let member = Some((token.member.as_str().into(), token.epoch));
    let commit = CommitRequest { group: token.group.clone(), member, number: token.number, offsets };
    let route = Target::coordinator(broker, ctx, &token.group).await?;
    let request = async {
        match &route.0 {
            Target::Local => broker.commit_offsets(ctx, commit).await,
            Target::Remote(address) => broker.peers.commit_offsets(ctx, address, commit).await,
        }
    };
    let results = while_owner(broker, ctx, &route, Box::pin(request)).await?;
    Ok(align(&named, results).map(Result::err).collect())
}

/// The group's committed offset for each partition.
pub(super) async fn committed(
    broker: &Broker,
    ctx: &RequestContext,
    group: &GroupName,
    ids: &[PartitionId],
) -> Result<Vec<Result<Option<Offset>, RequestError>>, RequestError> {
    let named = name_all(broker, ctx, ids.to_vec()).await?;
    let partitions: Vec<_> = named.iter().flatten().cloned().collect();
    if partitions.is_empty() {
        return Ok(vec![Err(deleted()); named.len()]);
    }
    let route = Target::coordinator(broker, ctx, group).await?;
    let request = async {
        match &route.0 {
            Target::Remote(address) => broker.peers.fetch_offsets(ctx, address, group, partitions).await,
            Target::Local => {
                let found = broker.fetch_stable_offsets(ctx, group, None, partitions).await?;
                Ok(found.into_iter().map(|f| f.result.map(|(_, c)| c.map(|c| Offset(c.offset)))).collect())
            }
        }
    };
    Ok(align(&named, while_owner(broker, ctx, &route, Box::pin(request)).await?).collect())
}

/// Names each partition for a request. `None` if its topic was deleted.
pub(super) async fn name_all(
    broker: &Broker,
    ctx: &RequestContext,
    ids: Vec<PartitionId>,
) -> Result<Vec<Option<PartitionRef>>, RequestError> {
    let name = |id: &PartitionId| {
        Some(PartitionRef {
            topic: broker.live_topic_name(id.topic)?,
            topic_id: Some(id.topic),
            partition: id.index,
        })
    };
    let named: Vec<_> = ids.iter().map(name).collect();
    if named.iter().all(Option::is_some) {
        return Ok(named);
    }
    // The topic may be newer than this broker's metadata.
    refresh_metadata(broker, ctx).await?;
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
