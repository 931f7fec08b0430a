//! What the services share.

use std::sync::Arc;

use tidemill_broker_core::{Broker, BrokerSlot, RequestContext, RequestError};
use tonic::{Request, Response, Status};

use crate::{charged::Charges, context, convert::error::status};

/// A list up to this size is sent without a charge.
const UNCHARGED_BYTES: usize = 64 << 10;

/// What a gRPC method returns.
pub(super) type Reply<T> = Result<Response<T>, Status>;

/// Runs `handler` with the broker, the request's context and its message.
pub(super) async fn call<'a, Q, R, F: Future<Output = Result<R, RequestError>>>(
    slot: &'a BrokerSlot,
    request: Request<Q>,
    handler: impl FnOnce(&'a Arc<Broker>, RequestContext, Q) -> F,
) -> Reply<R> {
    let ctx = context::of(&request)?;
    handler(slot.get().map_err(status)?, ctx, request.into_inner()).await.map(Response::new).map_err(status)
}

/// Like [`call`], for a request that may carry an operator epoch.
pub(super) async fn call_admin<'a, Q, R, F: Future<Output = Result<R, RequestError>>>(
    slot: &'a BrokerSlot,
    request: Request<Q>,
    handler: impl FnOnce(&'a Arc<Broker>, RequestContext, Q) -> F,
) -> Reply<R> {
    let ctx = context::of_admin(&request)?;
    handler(slot.get().map_err(status)?, ctx, request.into_inner()).await.map(Response::new).map_err(status)
}

/// The memory that it takes to build a list of topics, groups or queues.
pub(super) fn object_list_bytes(broker: &Broker) -> usize {
    broker.metadata().listing_bytes()
}

/// Like [`call_admin`], for a list that grows with the cluster. `bytes` estimates the memory that it takes to build.
pub(super) async fn call_admin_list<'a, Q, R: prost::Message, F: Future<Output = Result<R, RequestError>>>(
    slot: &'a BrokerSlot,
    request: Request<Q>,
    bytes: fn(&Broker) -> usize,
    handler: impl FnOnce(&'a Arc<Broker>, RequestContext, Q) -> F,
) -> Reply<R> {
    let (ctx, broker) = (context::of_admin(&request)?, slot.get().map_err(status)?);
    listed(broker, &ctx, bytes(broker), handler(broker, ctx.clone(), request.into_inner()))
        .await
        .map_err(status)
}

/// Reserves `bytes` for building a list, and keeps the response charged until it is sent.
pub(super) async fn listed<R: prost::Message>(
    broker: &Broker,
    ctx: &RequestContext,
    bytes: usize,
    build: impl Future<Output = Result<R, RequestError>>,
) -> Result<Response<R>, RequestError> {
    let _building = broker.metadata().reserve_listing(ctx, bytes).await?;
    let mut response = Response::new(build.await?);
    let bytes = response.get_ref().encoded_len();
    if bytes > UNCHARGED_BYTES {
        let charge = Box::pin(broker.memory().reserve_response(ctx, bytes)).await?;
        response.extensions_mut().get_or_insert_default::<Charges>().add(charge);
    }
    Ok(response)
}

/// Like [`call_admin`], for a request about the broker's condition, which an isolated broker still serves.
pub(super) async fn call_diagnostic<'a, Q, R, F: Future<Output = Result<R, RequestError>>>(
    slot: &'a BrokerSlot,
    request: Request<Q>,
    handler: impl FnOnce(&'a Arc<Broker>, RequestContext, Q) -> F,
) -> Reply<R> {
    let (ctx, broker) = (context::of_admin(&request)?, slot.get_even_if_isolated().map_err(status)?);
    handler(broker, ctx, request.into_inner()).await.map(Response::new).map_err(status)
}

/// Runs an operation on the items of the list `field` that decode, and returns one result for every item. An item that does
/// not decode fails alone.
pub(super) async fn for_each_decoded<M, T, R, F>(
    (field, max): (&str, usize),
    items: &[M],
    decode: impl Fn(&M) -> Result<T, RequestError>,
    operation: impl FnOnce(Vec<T>) -> F,
) -> Result<Vec<Result<R, RequestError>>, RequestError>
where
    F: Future<Output = Result<Vec<Result<R, RequestError>>, RequestError>>,
{
    RequestError::check_count(field, items.len(), 1, max)?;
    let mut valid = Vec::new();
    let decoded: Vec<_> = items.iter().map(|item| decode(item).map(|t| valid.push(t))).collect();
    let mut results = if valid.is_empty() { Vec::new() } else { operation(valid).await? }.into_iter();
    let mut next =
        |()| results.next().unwrap_or_else(|| Err(RequestError::internal(field, "an item has no result")));
    Ok(decoded.into_iter().map(|d| d.and_then(&mut next)).collect())
}
