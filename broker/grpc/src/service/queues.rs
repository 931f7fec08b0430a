//! `Queues`: work queues through any broker.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    Broker, BrokerSlot, Patience, RequestContext, RequestError, UnsentLeases,
    api::{BrowseQueueRequest, QueueOptions, ReceiveRequest, Received, SettleRequest, Settlement},
};
use tidemill_proto::v1::{self, queues_server::Queues};
use tidemill_types::user::Permission;
use tonic::{Request, Response, Status, Streaming};

use super::dispatch::Reply;
use crate::{
    charged::Charges,
    context,
    convert::{
        count,
        error::broken_stream,
        messages::{end_of_stream, status},
        optional, publisher,
        queue::{self, millis},
    },
    unsent::Unsent,
};

pub(crate) const SEND: &str = "/tidemill.v1.Queues/Send";
/// The largest `Send` request, in bytes.
pub(crate) const MAX_SEND: usize = 16 << 20;
/// Messages or receipts in one request.
const MAX_ITEMS: usize = 10_000;
/// The part of a worker's error text that is kept, in bytes.
const MAX_ERROR: usize = 1_024;
/// One long poll of a stream.
const STREAM_WAIT: Duration = Duration::from_secs(20);
/// How long a stream waits for its worker to grant credit after a message's last delivery.
const LAST_DELIVERY_PAUSE: Duration = Duration::from_secs(5);

/// The service.
#[derive(Clone)]
pub(crate) struct QueuesService(pub(crate) BrokerSlot);

impl QueuesService {
    fn begin<Q>(&self, request: Request<Q>) -> Result<(&Arc<Broker>, RequestContext, Q), Status> {
        Ok((self.0.get().map_err(status)?, context::of(&request)?, request.into_inner()))
    }
}

fn reply<R>(result: Result<R, RequestError>) -> Reply<R> {
    result.map(Response::new).map_err(status)
}

async fn settle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    queue: String,
    receipts: Vec<String>,
    settlement: Settlement,
) -> Reply<v1::SettleResponse> {
    RequestError::check_count("receipts", receipts.len(), 1, MAX_ITEMS).map_err(status)?;
    let items = receipts.into_iter().map(|receipt| (receipt, settlement.clone())).collect();
    let results = broker
        .queues()
        .consumers()
        .settle_messages(ctx, SettleRequest { queue, items, visibility_rules: false })
        .await;
    reply(results.and_then(|results| queue::settled(&results)))
}

fn error_text(mut text: String) -> Option<String> {
    text.truncate(text.floor_char_boundary(MAX_ERROR));
    optional(text)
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
    /// Whether the previous response was a last delivery, which a bad message in the next one must not spoil.
    pauses: bool,
    outbox: Outbox,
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
                self.pauses = received.messages.iter().any(|m| self.options.is_last_retry(m.deliveries));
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

#[tonic::async_trait]
impl Queues for QueuesService {
    async fn send(&self, request: Request<v1::SendRequest>) -> Reply<v1::SendResponse> {
        let trace = context::trace(request.metadata());
        let (broker, mut ctx, r) = self.begin(request)?;
        ctx.trace = trace;
        let messages = r.messages.into_iter().enumerate().map(|(i, m)| queue::outgoing(i, m));
        let messages = messages.collect::<Result<_, _>>().map_err(status)?;
        let sends = broker.queues().sends();
        let sequence = r.publisher.map(publisher::from_proto);
        let sent = sends.send_sequenced(&ctx, &r.queue, messages, sequence).await;
        let mut response = sent.and_then(queue::sent).map_err(status)?;
        if sequence.is_some() {
            response.publisher = publisher::following(sends.next_sequence(&ctx, &r.queue, sequence).await);
        }
        Ok(Response::new(response))
    }

    async fn receive(&self, request: Request<v1::ReceiveRequest>) -> Reply<v1::ReceiveResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let patience = Patience::Until(ctx.deadline);
        let received = broker
            .queues()
            .consumers()
            .receive_paced(&ctx, queue::receive_request(r), patience)
            .await
            .map_err(status)?;
        let outbox = Outbox::default();
        let response = outbox.respond(broker, &ctx, received).await.map_err(status)?;
        Ok(outbox.into_response(response))
    }

    type ReceiveStreamStream = BoxStream<'static, Result<v1::ReceiveResponse, Status>>;

    async fn receive_stream(
        &self,
        request: Request<Streaming<v1::ReceiveStreamRequest>>,
    ) -> Reply<Self::ReceiveStreamStream> {
        let (broker, ctx, mut requests) = self.begin(request)?;
        let first = requests.message().await.map_err(|e| status(broken_stream(&e)))?.unwrap_or_default();
        ctx.require_queue(Permission::Read, &first.queue).map_err(status)?;
        let options = broker.queues().catalog().queue_info(&ctx, &first.queue).await.map_err(status)?.options;
        let request = ReceiveRequest {
            queue: first.queue,
            wait: STREAM_WAIT,
            lease: first.lease_ms.map(millis),
            ..ReceiveRequest::default()
        };
        let outbox = Outbox::default();
        let (broker, credit) = (broker.clone(), first.credit);
        let subscription = Subscription {
            broker,
            ctx,
            requests,
            request,
            credit,
            options,
            pauses: false,
            outbox: outbox.clone(),
        };
        let responses = futures::stream::try_unfold(subscription, |mut subscription| async move {
            Ok(subscription.next().await.map_err(end_of_stream)?.map(|response| (response, subscription)))
        });
        Ok(outbox.into_response(responses.boxed()))
    }

    async fn acknowledge(&self, request: Request<v1::AcknowledgeRequest>) -> Reply<v1::SettleResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        settle(broker, &ctx, r.queue, r.receipts, Settlement::Acknowledge).await
    }

    async fn release(&self, request: Request<v1::ReleaseRequest>) -> Reply<v1::SettleResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let (delay, error) = (r.delay_ms.map(millis), error_text(r.error));
        let release = Settlement::Release { delay, error, not_started: r.not_started };
        settle(broker, &ctx, r.queue, r.receipts, release).await
    }

    async fn reject(&self, request: Request<v1::RejectRequest>) -> Reply<v1::SettleResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        settle(broker, &ctx, r.queue, r.receipts, Settlement::Reject { error: error_text(r.error) }).await
    }

    async fn extend(&self, request: Request<v1::ExtendRequest>) -> Reply<v1::SettleResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        settle(broker, &ctx, r.queue, r.receipts, Settlement::Extend { lease: r.lease_ms.map(millis) }).await
    }

    async fn create_queue(&self, request: Request<v1::CreateQueueRequest>) -> Reply<v1::Queue> {
        let (broker, ctx, r) = self.begin(request)?;
        let spec = queue::spec(r).map_err(status)?;
        reply(broker.queues().admin().create_queue(&ctx, spec).await.map(|q| queue::queue(q, None)))
    }

    async fn alter_queue(&self, request: Request<v1::AlterQueueRequest>) -> Reply<v1::Queue> {
        let (broker, ctx, r) = self.begin(request)?;
        let changes: Vec<_> = r.settings.into_iter().map(|(key, value)| (key, optional(value))).collect();
        reply(
            broker
                .queues()
                .admin()
                .configure_queue(&ctx, &r.name, &changes)
                .await
                .map(|q| queue::queue(q, None)),
        )
    }

    async fn list_queues(&self, request: Request<v1::ListQueuesRequest>) -> Reply<v1::ListQueuesResponse> {
        let (broker, ctx, _) = self.begin(request)?;
        let list = async {
            let queues = broker.queues().catalog().list_queues(&ctx).await?;
            Ok(v1::ListQueuesResponse { queues: queues.into_iter().map(|q| queue::queue(q, None)).collect() })
        };
        super::dispatch::listed(broker, &ctx, broker.metadata().listing_bytes(), list).await.map_err(status)
    }

    async fn describe_queue(&self, request: Request<v1::DescribeQueueRequest>) -> Reply<v1::Queue> {
        let (broker, ctx, r) = self.begin(request)?;
        reply(
            broker
                .queues()
                .admin()
                .queue_accounts(&ctx, &r.name)
                .await
                .map(|(q, accounts)| queue::queue(q, Some(accounts))),
        )
    }

    async fn count_consumers(
        &self,
        request: Request<v1::CountConsumersRequest>,
    ) -> Reply<v1::CountConsumersResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let state = broker.queues().admin().queue_state(&ctx, &r.name).await;
        reply(state.map(|state| v1::CountConsumersResponse { consumers: state.consumers }))
    }

    async fn purge_queue(&self, request: Request<v1::PurgeQueueRequest>) -> Reply<v1::PurgeQueueResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        reply(
            broker
                .queues()
                .admin()
                .purge_queue(&ctx, &r.name)
                .await
                .map(|purged| v1::PurgeQueueResponse { purged }),
        )
    }

    async fn redrive_queue(
        &self,
        request: Request<v1::RedriveQueueRequest>,
    ) -> Reply<v1::RedriveQueueResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let moved = broker.queues().admin().redrive_queue(
            &ctx,
            &r.name,
            optional(r.destination.as_str()),
            optional(r.max_messages),
        );
        let moved = moved.await.map_err(status)?;
        let remaining = broker.queues().admin().count_remaining(&ctx, &r.name).await;
        reply(Ok(v1::RedriveQueueResponse { moved, remaining }))
    }

    async fn peek_messages(
        &self,
        request: Request<v1::PeekMessagesRequest>,
    ) -> Reply<v1::PeekMessagesResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let (from, max_messages, max_bytes) = (optional(r.from), r.max_messages, r.max_bytes);
        let request = BrowseQueueRequest { queue: r.queue, from, max_messages, max_bytes };
        let page = broker.queues().consumers().browse_queue(&ctx, request).await.map_err(status)?;
        let bytes = page.messages.iter().map(|m| m.message.body.len()).sum();
        let charges = Charges::default();
        charges.add(broker.memory().reserve_response(&ctx, bytes).await.map_err(status)?);
        let mut response = Response::new(queue::page(page));
        response.extensions_mut().insert(charges);
        Ok(response)
    }

    async fn redrive_messages(
        &self,
        request: Request<v1::RedriveMessagesRequest>,
    ) -> Reply<v1::ChosenMessagesResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let destination = optional(r.destination.as_str());
        let results =
            broker.queues().admin().redrive_messages(&ctx, &r.queue, &r.positions, destination).await;
        reply(results.map(|results| queue::chosen(&r.positions, &results)))
    }

    async fn delete_messages(
        &self,
        request: Request<v1::DeleteMessagesRequest>,
    ) -> Reply<v1::ChosenMessagesResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let results = broker.queues().admin().delete_messages(&ctx, &r.queue, &r.positions).await;
        reply(results.map(|results| queue::chosen(&r.positions, &results)))
    }

    async fn pause_queue(&self, request: Request<v1::PauseQueueRequest>) -> Reply<v1::Queue> {
        let (broker, ctx, r) = self.begin(request)?;
        reply(broker.queues().admin().set_paused(&ctx, &r.name, true).await.map(|q| queue::queue(q, None)))
    }

    async fn resume_queue(&self, request: Request<v1::ResumeQueueRequest>) -> Reply<v1::Queue> {
        let (broker, ctx, r) = self.begin(request)?;
        reply(broker.queues().admin().set_paused(&ctx, &r.name, false).await.map(|q| queue::queue(q, None)))
    }

    async fn delete_queue(&self, request: Request<v1::DeleteQueueRequest>) -> Reply<v1::DeleteQueueResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        reply(broker.queues().admin().delete_queue(&ctx, &r.name).await.map(|()| v1::DeleteQueueResponse {}))
    }
}
