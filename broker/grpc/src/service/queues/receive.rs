//! `Receive`, `ReceiveStream`, and the messages that `Acknowledge` receives.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    Broker, Patience, RequestContext, RequestError, UnsentLeases, WorkerPresence,
    api::{QueueOptions, ReceiveNext, ReceiveRequest, Received, SettleRequest},
};
use tidemill_proto::v1;
use tidemill_types::user::Permission;
use tokio_util::sync::CancellationToken;
use tonic::{Response, Status, Streaming};

use super::MAX_ITEMS;
use crate::{
    charged::Charges,
    convert::{
        count,
        error::broken_stream,
        messages::{end_of_stream, status},
        optional,
        queue::{self, millis},
    },
    service::dispatch::Reply,
    unsent::Unsent,
};

/// One long poll of a stream. It is long, because an idle worker costs one request to the coordinator in this time.
const STREAM_WAIT: Duration = Duration::from_mins(4);
/// How long a stream waits for its worker to grant credit after a message's last delivery.
const LAST_DELIVERY_PAUSE: Duration = Duration::from_secs(5);

pub(super) type Responses = BoxStream<'static, Result<v1::ReceiveResponse, Status>>;

pub(super) async fn once(
    broker: &Broker,
    ctx: &RequestContext,
    r: v1::ReceiveRequest,
) -> Reply<v1::ReceiveResponse> {
    let patience = Patience::Until(ctx.deadline);
    let received = broker
        .queues()
        .consumers()
        .receive_paced(ctx, queue::receive_request(r), patience)
        .await
        .map_err(status)?;
    let outbox = Outbox::default();
    let response = outbox.respond(broker, ctx, received).await.map_err(status)?;
    Ok(outbox.into_response(response))
}

pub(super) async fn after_settling(
    broker: &Broker,
    ctx: &RequestContext,
    request: SettleRequest,
    next: v1::ReceiveNext,
) -> Result<Response<v1::SettleResponse>, RequestError> {
    let next = ReceiveNext { lease: next.lease_ms.map(millis), attempt_id: optional(next.attempt_id) };
    let (results, received) = broker.queues().consumers().settle_and_receive(ctx, request, next).await?;
    let (mut response, outbox) = (queue::settled(&results)?, Outbox::default());
    if let Some(received) = received {
        // The settlements do not wait for memory. If there is none, the leases are undone.
        response.next = outbox.respond(broker, ctx, received).now_or_never().and_then(Result::ok);
    }
    Ok(outbox.into_response(response))
}

pub(super) async fn stream(
    broker: &Arc<Broker>,
    ctx: RequestContext,
    mut requests: Streaming<v1::ReceiveStreamRequest>,
) -> Reply<Responses> {
    let first = requests.message().await.map_err(|e| status(broken_stream(&e)))?.unwrap_or_default();
    ctx.require_queue(Permission::Read, &first.queue).map_err(status)?;
    let options = broker.queues().catalog().queue_info(&ctx, &first.queue).await.map_err(status)?.options;
    let presence = match first.worker_name.as_str() {
        "" => None,
        name => {
            Some(broker.queues().consumers().list_worker(&ctx, &first.queue, name).await.map_err(status)?)
        }
    };
    let request = ReceiveRequest {
        queue: first.queue,
        // Programs from before workers had names get a FIFO queue's groups one after the other, as they always did.
        spread_groups: presence.is_some(),
        wait: STREAM_WAIT,
        lease: first.lease_ms.map(millis),
        ..ReceiveRequest::default()
    };
    let outbox = Outbox::default();
    let (broker, credit) = (broker.clone(), first.credit);
    let renewed = if first.allow_renewal { ctx.connection_renewed() } else { CancellationToken::new() };
    let subscription = Subscription {
        broker,
        ctx,
        requests,
        request,
        credit,
        options,
        pauses: false,
        outbox: outbox.clone(),
        _presence: presence,
    };
    let responses = futures::stream::try_unfold(subscription, move |mut subscription| {
        let renewed = renewed.clone();
        async move {
            // This undoes the leases of a receive that is under way. Earlier responses are sent before the error.
            let next = renewed.run_until_cancelled(subscription.next()).await;
            let next = next.unwrap_or_else(|| Err(RequestError::connection_renewed()));
            Ok(next.map_err(end_of_stream)?.map(|response| (response, subscription)))
        }
    });
    Ok(outbox.into_response(responses.boxed()))
}

/// What the responses of one call hold until they have been sent.
#[derive(Clone, Default)]
struct Outbox {
    charges: Charges,
    unsent: Unsent,
}

impl Outbox {
    /// Charges the messages to the broker's memory. Their leases are undone unless the response is sent.
    async fn respond(
        &self,
        broker: &Broker,
        ctx: &RequestContext,
        (received, leases): (Received, UnsentLeases),
    ) -> Result<v1::ReceiveResponse, RequestError> {
        let bytes = received.messages.iter().map(|m| m.body.len()).sum();
        self.charges.add(broker.memory().reserve_response(ctx, bytes).await?);
        self.unsent.set(leases);
        Ok(queue::received(received))
    }

    fn into_response<R>(self, body: R) -> Response<R> {
        let mut response = Response::new(body);
        response.extensions_mut().insert(self.charges);
        response.extensions_mut().insert(self.unsent);
        response
    }
}

/// The state of one `ReceiveStream`.
struct Subscription {
    broker: Arc<Broker>,
    ctx: RequestContext,
    requests: Streaming<v1::ReceiveStreamRequest>,
    request: ReceiveRequest,
    credit: u32,
    /// The queue's options when the stream began.
    options: Arc<QueueOptions>,
    /// Whether the previous response was a last or an isolated delivery, which a bad message in the next one must not spoil.
    pauses: bool,
    outbox: Outbox,
    _presence: Option<WorkerPresence>,
}

impl Subscription {
    /// Waits for credit and then for messages. Returns `None` when no more credit can come.
    async fn next(&mut self) -> Result<Option<v1::ReceiveResponse>, RequestError> {
        if std::mem::take(&mut self.pauses)
            && let Ok(Some(request)) = tokio::time::timeout(LAST_DELIVERY_PAUSE, self.requests.next()).await
        {
            self.credit = self.credit.saturating_add(request.map_err(|e| broken_stream(&e))?.credit);
        }
        loop {
            self.read_credit().await?;
            if self.credit == 0 {
                return Ok(None);
            }
            if self.ctx.deadline.passed() {
                return Err(RequestError::deadline());
            }
            let request =
                ReceiveRequest { max_messages: self.credit.min(count(MAX_ITEMS)), ..self.request.clone() };
            let (received, leases) = self
                .broker
                .queues()
                .consumers()
                .receive_paced(&self.ctx, request, Patience::Unlimited)
                .await?;
            if !received.messages.is_empty() {
                self.credit = self.credit.saturating_sub(count(received.messages.len()));
                let is_alone = received.messages.len() == 1;
                let is_at_risk = |delivery| {
                    self.options.is_last_retry(delivery)
                        || (is_alone && self.options.may_be_suspect(delivery))
                };
                self.pauses = received.messages.iter().any(|m| is_at_risk(m.deliveries));
                return self.outbox.respond(&self.broker, &self.ctx, (received, leases)).await.map(Some);
            }
            // A wait ends early near the deadline, and another one would return at once.
            if self.ctx.deadline.remaining().is_some_and(|left| left < Duration::from_secs(1)) {
                return Err(RequestError::deadline());
            }
        }
    }

    /// Adds the credit that has arrived, and waits for some if there is none.
    async fn read_credit(&mut self) -> Result<(), RequestError> {
        loop {
            let next = match self.credit {
                0 => self.requests.next().await,
                _ => self.requests.next().now_or_never().flatten(),
            };
            let Some(request) = next else { return Ok(()) };
            self.credit = self.credit.saturating_add(request.map_err(|e| broken_stream(&e))?.credit);
        }
    }
}
