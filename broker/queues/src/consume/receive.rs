//! Receiving and settling through any broker: validate, then ask the queue's coordinator.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Patience, Permission, ReadTurn, RequestContext, Resource, authorize},
    api::{ReceiveRequest, Received, ReceivedMessage, SettleRequest, Settlement},
    error::{RequestError, quoted},
    limits::{MAX_FETCH_WAIT_MS, MAX_QUEUE_MESSAGES},
    metrics::usage::content_bytes,
    routing::{Scoped, leaves_doubt},
};
use tidemill_queue::{Action, MAX_DELAY_MS, MAX_LEASE_MS, SettleError, stable_hash};
use tidemill_types::{ErrorCode, GroupName, PartitionId, text::label};
use tokio::time::Instant;

use super::{Consumers, UnsentLeases, presence::MAX_NAME_BYTES};
use crate::{
    bounds::{DEFAULT_BYTES, MAX_BYTES, bounded_ms, check_id, limit_or, millis},
    calls::{
        requests::{Peek, PurgeWaiting, Receive, Settle},
        wire::{self, LastField},
    },
    catalog::{definition::Definition, grants::authorize_reader, usage::DeliveryMeters},
    headers::MAX_ERROR_BYTES,
    receipt::{self, Receipts},
};

const MAX_PEEK: u32 = 1_000;
/// Waits and retries end this long before the deadline, so that the caller gets an empty response or the last error, and no timeout.
const WAIT_MARGIN: Duration = Duration::from_millis(500);
/// How long a receive is retried after its wait.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// One result for each item of a request.
pub(super) type Outcomes = Vec<Result<(), RequestError>>;

/// `fallback_ms` is the delay of a failed message whose release names none.
fn action(index: usize, settlement: Settlement, fallback_ms: Option<u64>) -> Result<Action, RequestError> {
    let cut = |mut error: String| {
        error.truncate(error.floor_char_boundary(MAX_ERROR_BYTES));
        error
    };
    Ok(match settlement {
        Settlement::Acknowledge => Action::Acknowledge,
        Settlement::Release { delay, error, not_started } => {
            let delay_ms = bounded_ms(&format!("items[{index}].delay"), delay, MAX_DELAY_MS)?;
            let delay_ms = delay_ms.or(fallback_ms.filter(|_| !not_started));
            Action::Release { delay_ms, error: error.map(cut), not_started }
        }
        Settlement::Reject { error } => Action::Reject { error: error.map(cut) },
        Settlement::Extend { lease } => {
            Action::Extend { lease_ms: bounded_ms(&format!("items[{index}].lease"), lease, MAX_LEASE_MS)? }
        }
    })
}

fn refusal(error: SettleError) -> RequestError {
    let expired =
        || RequestError::new(ErrorCode::ReceiptExpired, format!("the receipt is no longer valid: {error}"));
    match error {
        SettleError::Expired => expired(),
        SettleError::Gone => expired().with("settled", "true"),
        SettleError::TooLong => RequestError::invalid_because("lease", &error.to_string(), "a shorter lease"),
    }
}

/// Replaces each success in `checked` with the coordinator's next result.
pub(super) fn merge(checked: Outcomes, settled: Vec<Result<(), SettleError>>) -> Outcomes {
    let mut settled = settled.into_iter();
    let mut next = |()| settled.next().ok_or_else(wire::unexpected)?.map_err(refusal);
    checked.into_iter().map(|valid| valid.and_then(&mut next)).collect()
}

/// The queue may have got another topic since the request was authorized.
fn authorize_messages(ctx: &RequestContext, received: &Received) -> Result<(), RequestError> {
    received.messages.iter().try_for_each(|m| authorize(ctx, Permission::Read, Resource::Topic(&m.topic)))
}

/// Ties the receipts to the caller.
pub(super) fn hand_over(
    ctx: &RequestContext,
    queue: &GroupName,
    mut received: Received,
) -> Result<Received, RequestError> {
    authorize_messages(ctx, &received)?;
    for message in &mut received.messages {
        let binding = receipt::binding(&ctx.principal, queue, &message.receipt);
        message.receipt.push_str(&binding);
    }
    Ok(received)
}

impl Consumers {
    /// Leases messages, and waits for the first if the request allows that. It sees every message whose send had finished
    /// before, unless the queue is still reading a large backlog of its topic. If the future is dropped, its leases are
    /// undone. With an `attempt_id`, those that have left the coordinator are kept for the retry.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, also if the queue is deleted during the wait; an invalid request; or no coordinator responded in time.
    pub fn receive_messages<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: ReceiveRequest,
    ) -> BoxFuture<'a, Result<Received, RequestError>> {
        Box::pin(async move {
            let (received, leases) = self.lease(ctx, request).await?;
            leases.keep();
            Ok(received)
        })
    }

    fn lease<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: ReceiveRequest,
    ) -> BoxFuture<'a, Result<(Received, UnsentLeases), RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Read, &request.queue)?;
            let max_messages = limit_or("max_messages", request.max_messages, 1, MAX_QUEUE_MESSAGES)?;
            let max_bytes = limit_or("max_bytes", request.max_bytes, DEFAULT_BYTES, MAX_BYTES as usize)?;
            bounded_ms("wait", Some(request.wait), MAX_FETCH_WAIT_MS.into())?;
            let lease_ms = bounded_ms("lease", request.lease, MAX_LEASE_MS)?;
            request.attempt_id.as_deref().map(|id| check_id("attempt_id", id)).transpose()?;
            let queue = self.catalog.find_queue(ctx, &request.queue).await?;
            authorize_reader(ctx, &queue)?;
            let _listed = ctx.polls_queue(queue.name(), queue.options.id);
            let topic = match queue.topics.first() {
                Some(topic) => topic.id,
                None => self.catalog.first_topic(&queue)?.id,
            };
            let left = ctx.deadline.remaining().map(|left| left.saturating_sub(WAIT_MARGIN.min(left / 4)));
            let until = Instant::now() + left.map_or(request.wait, |left| left.min(request.wait));
            let (attempt, mut leases) = self.begin_attempt(ctx, queue.name(), request.attempt_id);
            let receive = Receive {
                topic,
                max_messages,
                max_bytes,
                wait_ms: 0,
                lease_ms,
                attempt,
                spread_groups: LastField(request.spread_groups),
            };
            let ctx = ctx.with_deadline(ctx.deadline.at_most(request.wait + RETRY_FOR));
            let retry_until = left.map_or(ctx.deadline, |left| ctx.deadline.at_most(left));
            let attempt = || {
                let wait_ms = millis(until.saturating_duration_since(Instant::now()));
                Scoped(queue.name().clone(), Receive { wait_ms, ..receive })
            };
            let response = tokio::select! {
                biased;
                response = self.calls.long_poll(&ctx, retry_until, Some(until), attempt) => response,
                () = self.node.stopping().cancelled() => Err(RequestError::stopping()),
            };
            if !response.as_ref().map_or_else(leaves_doubt, |received| !received.messages.is_empty()) {
                // There is nothing to undo.
                std::mem::take(&mut leases).keep();
            }
            let mut received = response?;
            received.paused = received.messages.is_empty() && self.catalog.is_paused(queue.name());
            let received = hand_over(&ctx, queue.name(), received)?;
            self.count_received(&ctx, &queue, &received.messages);
            Ok((received, leases))
        })
    }

    /// Returns the number of a receive's attempt, and what undoes its leases. With that number, a retry after a failover finds
    /// the leases of the attempt whose response was lost.
    pub(super) fn begin_attempt(
        &self,
        ctx: &RequestContext,
        queue: &GroupName,
        id: Option<String>,
    ) -> (u64, UnsentLeases) {
        let is_repeatable = id.is_some();
        // One user's attempt must not find the leases of another's.
        let mut id = id.unwrap_or_else(|| self.catalog.unique_id());
        if ctx.principal.is_user() {
            id = format!("{} {id}", ctx.principal.name());
        }
        let attempt = stable_hash(id.as_bytes());
        // The caller's retry with the same ID may already have delivered the leases.
        (attempt, if is_repeatable { UnsentLeases::default() } else { self.undoer.guard(queue, attempt) })
    }

    pub(super) fn count_received(
        &self,
        ctx: &RequestContext,
        queue: &Definition,
        messages: &[ReceivedMessage],
    ) {
        let mut meters = DeliveryMeters::new(&self.catalog, ctx, queue.name());
        for message in messages {
            // The queue may have got another topic during the wait.
            let known = queue.topics.iter().find(|topic| *topic.name == *message.topic).map(|topic| topic.id);
            let found = known.or_else(|| self.metadata.topic_id_of(&message.topic));
            let Some(topic) = found.or(queue.topics.first().map(|topic| topic.id)) else { continue };
            let bytes = content_bytes(message.key.as_deref(), Some(&message.body[..]), &message.headers);
            meters.of(PartitionId { topic, index: message.partition }).count(1, bytes);
        }
    }

    /// As [`Self::receive_messages`], but it first waits for the caller's quota of bytes out.
    /// The caller [keeps](UnsentLeases::keep) the leases when it sends the messages.
    ///
    /// # Errors
    /// As [`Self::receive_messages`], or `QUOTA_EXCEEDED`.
    pub fn receive_paced<'a>(
        &'a self,
        ctx: &'a RequestContext,
        mut request: ReceiveRequest,
        patience: Patience,
    ) -> BoxFuture<'a, Result<(Received, UnsentLeases), RequestError>> {
        Box::pin(async move {
            let mut turn = ReadTurn::wait(ctx, patience).await?;
            request.max_bytes = match request.max_bytes {
                0 => ctx.principal.read_limit(DEFAULT_BYTES),
                valid @ 1..=MAX_BYTES => ctx.principal.read_limit(valid),
                invalid => invalid,
            };
            turn.long_poll(self.lease(ctx, request)).await
        })
    }

    /// Acknowledges, releases, rejects or extends messages, and returns one result for each once it is durable.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, an invalid request, or no coordinator responded in time. An item fails with `INVALID_RECEIPT` or
    /// `RECEIPT_EXPIRED`.
    pub fn settle_messages<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: SettleRequest,
    ) -> BoxFuture<'a, Result<Vec<Result<(), RequestError>>, RequestError>> {
        Box::pin(async move {
            let (queue, settle, checked) = self.check_settlements(ctx, request).await?;
            if settle.items.is_empty() {
                return Ok(checked);
            }
            Ok(merge(checked, self.calls.call_queue(ctx, queue.name(), settle).await?))
        })
    }

    /// Returns the queue, the settlements whose receipts are valid, and for each item of the request whether it is among those.
    pub(super) async fn check_settlements(
        &self,
        ctx: &RequestContext,
        request: SettleRequest,
    ) -> Result<(Definition, Settle, Outcomes), RequestError> {
        ctx.require_queue(Permission::Read, &request.queue)?;
        RequestError::check_count("items", request.items.len(), 1, MAX_QUEUE_MESSAGES)?;
        let queue = self.catalog.find_queue(ctx, &request.queue).await?;
        authorize_reader(ctx, &queue)?;
        let fallback_ms = bounded_ms("fallback_delay_ms", request.fallback_delay, MAX_DELAY_MS)?;
        let fallback_ms = fallback_ms.zip(queue.options.max_fallback_ms).map(|(ms, max_ms)| ms.min(max_ms));
        let receipts = Receipts::of(self.node.cluster_id(), queue.name());
        let (mut items, mut results) = (Vec::new(), Vec::new());
        for (i, (text, settlement)) in request.items.into_iter().enumerate() {
            let action = action(i, settlement, fallback_ms)?;
            let own = receipt::unbound(&ctx.principal, queue.name(), &text);
            results.push(
                own.and_then(|own| receipts.decode(own))
                    .map(|receipt| items.push((receipt, action)))
                    .ok_or_else(|| {
                        let whose = if own.is_none() { " that this user has received" } else { "" };
                        let why =
                            format!("{} is not a receipt of queue {}{whose}", quoted(&text), queue.name());
                        RequestError::field(
                            ErrorCode::InvalidReceipt,
                            "receipt",
                            &why,
                            "a receipt exactly as it was received",
                        )
                    }),
            );
        }
        let worker = LastField(label(&request.worker, MAX_NAME_BYTES));
        Ok((queue, Settle { items, visibility_rules: request.visibility_rules, worker }, results))
    }

    /// Up to `max` of the oldest messages that are not settled, about 3 MiB at most. Nothing is leased or counted, and the
    /// receipts are empty.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `max` is not from 1 to 1000, or no coordinator responded in time.
    pub fn peek_messages<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
        max: u32,
    ) -> BoxFuture<'a, Result<Vec<ReceivedMessage>, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Read, queue)?;
            if !(1..=MAX_PEEK).contains(&max) {
                return Err(RequestError::invalid("max_messages", max, &format!("1 to {MAX_PEEK}")));
            }
            let queue = self.catalog.find_queue(ctx, queue).await?;
            authorize_reader(ctx, &queue)?;
            let received = self.calls.call_queue(ctx, queue.name(), Peek(max)).await?;
            authorize_messages(ctx, &received)?;
            ctx.principal.charge_read(received.messages.iter().map(|m| m.body.len()).sum());
            Ok(received.messages)
        })
    }

    /// Removes the messages that were sent before the call, except leased ones, and returns their number. It needs only the
    /// grants for receiving, with which a client could remove them one by one. If the caller has `manage`, it also removes dead
    /// letters that do not move within a few seconds. On full disks it truncates the topics as `QueueAdmin::purge_queue` does. That
    /// spares no message, so it needs `manage` if there is one to spare.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, `DISK_FULL`, `WRONG_STATE` while an earlier transaction stays open or with
    /// `QUEUE_LOCKED`, or the coordinator or a partition did not respond in time.
    pub fn purge_waiting<'a>(
        &'a self,
        ctx: &'a RequestContext,
        queue: &'a str,
    ) -> BoxFuture<'a, Result<u64, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Read, queue)?;
            let queue = self.catalog.find_queue(ctx, queue).await?;
            authorize_reader(ctx, &queue)?;
            let audit = self.catalog.audit_purge(ctx, &queue).await;
            let purged = self.calls.call_queue(ctx, queue.name(), PurgeWaiting).await;
            audit.finish_with(purged, |count, change| change.with("messages", count)).await
        })
    }
}
