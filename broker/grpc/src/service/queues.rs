//! `Queues`: work queues through any broker.

mod receive;

use std::sync::Arc;

use tidemill_broker_core::{
    Broker, BrokerSlot, RequestContext, RequestError,
    api::{BrowseQueueRequest, Redriven, SettleRequest, Settlement},
};
use tidemill_proto::v1::{self, queues_server::Queues};
use tidemill_types::user::Permission;
use tonic::{Request, Response, Status, Streaming};

use super::dispatch::Reply;
use crate::{
    charged::Charges,
    context,
    convert::{
        messages::status,
        optional, publisher,
        queue::{self, millis},
    },
};

pub(crate) const SEND: &str = "/tidemill.v1.Queues/Send";
/// The largest `Send` request, in bytes.
pub(crate) const MAX_SEND: usize = 16 << 20;
/// Messages or receipts in one request.
const MAX_ITEMS: usize = 10_000;
/// The part of a worker's error text that is kept, in bytes.
const MAX_ERROR: usize = 1_024;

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
    settle_as(broker, ctx, SettleRequest { queue, ..SettleRequest::default() }, receipts, settlement).await
}

/// Completes `request` with the same `settlement` for all `receipts`, and runs it.
async fn settle_as(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: SettleRequest,
    receipts: Vec<String>,
    settlement: Settlement,
) -> Reply<v1::SettleResponse> {
    let items = items(receipts, &settlement).map_err(status)?;
    let results = broker.queues().consumers().settle_messages(ctx, SettleRequest { items, ..request }).await;
    reply(results.and_then(|results| queue::settled(&results)))
}

fn items(receipts: Vec<String>, settlement: &Settlement) -> Result<Vec<(String, Settlement)>, RequestError> {
    RequestError::check_count("receipts", receipts.len(), 1, MAX_ITEMS)?;
    Ok(receipts.into_iter().map(|receipt| (receipt, settlement.clone())).collect())
}

fn error_text(mut text: String) -> Option<String> {
    text.truncate(text.floor_char_boundary(MAX_ERROR));
    optional(text)
}

#[tonic::async_trait]
impl Queues for QueuesService {
    async fn send(&self, request: Request<v1::SendRequest>) -> Reply<v1::SendResponse> {
        let trace = context::trace(request.metadata());
        let key = crate::plain::idempotency::key_of(request.metadata());
        let (broker, mut ctx, r) = self.begin(request)?;
        ctx.trace = trace;
        let messages = r.messages.into_iter().enumerate().map(|(i, m)| queue::outgoing(i, m));
        let messages = messages.collect::<Result<_, _>>().map_err(status)?;
        let sends = broker.queues().sends();
        let sequence = r.publisher.map(publisher::from_proto);
        let sent = match (&key, sequence) {
            (Some(key), None) => sends.send_once(&ctx, &r.queue, messages, key).await,
            _ => sends.send_sequenced(&ctx, &r.queue, messages, sequence).await,
        };
        let mut response = sent.and_then(queue::sent).map_err(status)?;
        if sequence.is_some() {
            response.publisher = publisher::following(sends.next_sequence(&ctx, &r.queue, sequence).await);
        }
        Ok(Response::new(response))
    }

    async fn receive(&self, request: Request<v1::ReceiveRequest>) -> Reply<v1::ReceiveResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        receive::once(broker, &ctx, r).await
    }

    type ReceiveStreamStream = receive::Responses;

    async fn receive_stream(
        &self,
        request: Request<Streaming<v1::ReceiveStreamRequest>>,
    ) -> Reply<Self::ReceiveStreamStream> {
        let (broker, ctx, requests) = self.begin(request)?;
        receive::stream(broker, ctx, requests).await
    }

    async fn acknowledge(&self, request: Request<v1::AcknowledgeRequest>) -> Reply<v1::SettleResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let Some(next) = r.receive_next else {
            return settle(broker, &ctx, r.queue, r.receipts, Settlement::Acknowledge).await;
        };
        let items = items(r.receipts, &Settlement::Acknowledge).map_err(status)?;
        let request = SettleRequest { queue: r.queue, items, ..SettleRequest::default() };
        receive::after_settling(broker, &ctx, request, next).await.map_err(status)
    }

    async fn release(&self, request: Request<v1::ReleaseRequest>) -> Reply<v1::SettleResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let (delay, error) = (r.delay_ms.map(millis), error_text(r.error));
        let release = Settlement::Release { delay, error, not_started: r.not_started };
        let fallback_delay = (r.fallback_delay_ms > 0).then(|| millis(r.fallback_delay_ms));
        let request = SettleRequest {
            queue: r.queue,
            fallback_delay,
            worker: r.worker_name,
            ..SettleRequest::default()
        };
        settle_as(broker, &ctx, request, r.receipts, release).await
    }

    async fn reject(&self, request: Request<v1::RejectRequest>) -> Reply<v1::SettleResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let request = SettleRequest { queue: r.queue, worker: r.worker_name, ..SettleRequest::default() };
        settle_as(broker, &ctx, request, r.receipts, Settlement::Reject { error: error_text(r.error) }).await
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
        let (info, accounts) = broker.queues().admin().queue_accounts(&ctx, &r.name).await.map_err(status)?;
        let work = broker.queues().admin().work_report(&ctx, &r.name).await.map_err(status)?;
        let own_dead_letters =
            broker.queues().admin().count_own_letters(&ctx, &r.name).await.map_err(status)?;
        reply(Ok(v1::Queue { activity: Some(work), own_dead_letters, ..queue::queue(info, Some(accounts)) }))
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
        let (broker, mut ctx, mut r) = self.begin(request)?;
        if r.dead_letters {
            (ctx, r.name) = broker
                .queues()
                .admin()
                .reach_own_letters(&ctx, &r.name, Permission::Manage)
                .await
                .map_err(status)?;
        }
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
        let (broker, mut ctx, mut r) = self.begin(request)?;
        if r.dead_letters {
            (ctx, r.name) = broker
                .queues()
                .admin()
                .reach_own_letters(&ctx, &r.name, Permission::Manage)
                .await
                .map_err(status)?;
        }
        let (admin, max) = (broker.queues().admin(), optional(r.max_messages));
        let result = match (optional(r.group.as_str()), optional(r.destination.as_str())) {
            (Some(_), Some(_)) => {
                Err(RequestError::invalid_because("destination", "group is set too", "only one of them"))
            }
            (Some(group), None) => admin.redrive_to_group(&ctx, &r.name, group, max).await,
            (None, destination) => {
                let moved = admin.redrive_queue(&ctx, &r.name, destination, max).await;
                moved.map(|moved| Redriven { moved, ..Redriven::default() })
            }
        };
        let Redriven { moved, unfinished, refused, refusal } = result.map_err(status)?;
        let (remaining, refusal) = (admin.count_remaining(&ctx, &r.name).await, refusal.unwrap_or_default());
        reply(Ok(v1::RedriveQueueResponse { moved, remaining, unfinished, refused, refusal }))
    }

    async fn peek_messages(
        &self,
        request: Request<v1::PeekMessagesRequest>,
    ) -> Reply<v1::PeekMessagesResponse> {
        let (broker, mut ctx, mut r) = self.begin(request)?;
        if r.dead_letters {
            (ctx, r.queue) = broker
                .queues()
                .admin()
                .reach_own_letters(&ctx, &r.queue, Permission::Read)
                .await
                .map_err(status)?;
        }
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
        let (broker, mut ctx, mut r) = self.begin(request)?;
        if r.dead_letters {
            (ctx, r.queue) = broker
                .queues()
                .admin()
                .reach_own_letters(&ctx, &r.queue, Permission::Manage)
                .await
                .map_err(status)?;
        }
        let destination = optional(r.destination.as_str());
        let results =
            broker.queues().admin().redrive_messages(&ctx, &r.queue, &r.positions, destination).await;
        reply(results.map(|results| queue::chosen(&r.positions, &results)))
    }

    async fn delete_messages(
        &self,
        request: Request<v1::DeleteMessagesRequest>,
    ) -> Reply<v1::ChosenMessagesResponse> {
        let (broker, mut ctx, mut r) = self.begin(request)?;
        if r.dead_letters {
            (ctx, r.queue) = broker
                .queues()
                .admin()
                .reach_own_letters(&ctx, &r.queue, Permission::Manage)
                .await
                .map_err(status)?;
        }
        let results = broker.queues().admin().delete_messages(&ctx, &r.queue, &r.positions).await;
        reply(results.map(|results| queue::chosen(&r.positions, &results)))
    }

    async fn dead_letter_messages(
        &self,
        request: Request<v1::DeadLetterMessagesRequest>,
    ) -> Reply<v1::ChosenMessagesResponse> {
        let (broker, ctx, r) = self.begin(request)?;
        let results = broker.queues().admin().give_up_messages(&ctx, &r.queue, &r.positions).await;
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
