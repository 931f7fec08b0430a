//! `Messages`: publishing and consuming through any broker.

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_core::{BrokerSlot, MAX_REQUESTS_IN_FLIGHT, RequestError, api::PublishBatchRequest};
use tidemill_proto::{
    direct,
    v1::{self, messages_server::Messages},
};
use tidemill_types::ErrorCode;
use tonic::{Request, Response, Status, Streaming};

use super::dispatch::Reply;
use crate::{
    context,
    convert::{
        error::broken_stream,
        messages::{self, status, stream},
        publisher,
        record::{self, list::RecordList},
        transaction,
    },
    plain::idempotency,
};

/// The methods that write records.
pub(crate) const PUBLISH: [&str; 3] = [
    "/tidemill.v1.Messages/Publish",
    "/tidemill.v1.Messages/PublishBatch",
    "/tidemill.v1.Messages/ConsumeStream",
];
/// The largest request of those, in bytes.
pub(crate) const MAX_PUBLISH: usize = 16 << 20;

/// The service.
#[derive(Clone)]
pub(crate) struct MessagesService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Messages for MessagesService {
    async fn publish(&self, request: Request<v1::PublishRequest>) -> Reply<v1::PublishResponse> {
        let mut ctx = context::of(&request)?;
        ctx.trace = context::trace(request.metadata());
        let key = idempotency::key_of(request.metadata());
        let mut r = request.into_inner();
        // A request with its own key, a publisher or a transaction is safe to repeat already.
        if r.idempotency_key.is_empty() && r.publisher.is_none() && r.transaction.is_none() {
            r.idempotency_key = key.unwrap_or_default();
        }
        check_one_retry_mechanism(&r).map_err(status)?;
        let sequence = r.publisher.map(publisher::from_proto);
        let records = r.records.into_iter().map(record::from_proto).collect();
        let broker = self.0.get().map_err(status)?;
        if r.transaction.is_some() {
            if r.atomic {
                return Err(status(RequestError::invalid("atomic", true, "false when transaction is set")));
            }
            let open = transaction::from_proto(r.transaction).map_err(status)?;
            let (results, open) = broker
                .messages()
                .publish_in_transaction(&ctx, &r.topic, records, r.partition, open)
                .await
                .map_err(status)?;
            let transaction = Some(transaction::to_proto(open));
            return Ok(Response::new(v1::PublishResponse { transaction, ..messages::published(&results) }));
        }
        let results = if r.atomic {
            broker
                .messages()
                .publish_atomically(&ctx, &r.topic, records, r.partition)
                .await
                .map_err(status)?
        } else if !r.idempotency_key.is_empty() {
            broker
                .queues()
                .sends()
                .publish_once(&ctx, &r.topic, &r.idempotency_key, records, r.partition)
                .await
                .map_err(status)?
        } else {
            broker
                .messages()
                .publish_to(&ctx, &r.topic, records, r.partition, sequence)
                .await
                .map_err(status)?
        };
        let mut response = messages::published(&results);
        if sequence.is_some() {
            let next = broker.messages().next_sequence(&ctx, &r.topic, sequence).await;
            response.publisher = publisher::following(next);
        }
        Ok(Response::new(response))
    }

    async fn publish_batch(
        &self,
        request: Request<v1::PublishBatchRequest>,
    ) -> Reply<v1::PublishBatchResponse> {
        let (broker, mut ctx) = (self.0.get().map_err(status)?, context::of(&request)?);
        ctx.trace = context::trace(request.metadata());
        let r = request.into_inner();
        let missing = || status(RequestError::missing("publisher", "one that InitPublisher has returned"));
        let sequence = r.publisher.map(publisher::from_proto).ok_or_else(missing)?;
        let (topic, records) = (r.topic.as_str(), RecordList(r.records));
        let (partition, after_previous) = (r.partition, r.after_previous);
        let batch = PublishBatchRequest { topic, records: &records, sequence, partition, after_previous };
        let published = broker.messages().publish_batch(&ctx, batch).await.map_err(status)?;
        let next = broker.messages().next_sequence(&ctx, topic, Some(sequence)).await;
        Ok(Response::new(messages::published_runs(published, publisher::following(next))))
    }

    async fn publish_dead_letter(
        &self,
        request: Request<v1::PublishDeadLetterRequest>,
    ) -> Reply<v1::PublishDeadLetterResponse> {
        let (broker, ctx) = (self.0.get().map_err(status)?, context::of(&request)?);
        let request = messages::dead_letter_request(request.into_inner()).map_err(status)?;
        let is_written = broker.queues().sends().publish_dead_letter(&ctx, &request).await.map_err(status)?;
        Ok(Response::new(v1::PublishDeadLetterResponse { gone: !is_written }))
    }

    async fn init_publisher(
        &self,
        request: Request<v1::InitPublisherRequest>,
    ) -> Reply<v1::InitPublisherResponse> {
        let broker = self.0.get().map_err(status)?;
        let ctx = context::of(&request)?;
        let r = request.into_inner();
        let previous = r.previous.map(publisher::from_proto);
        let next = match (r.topic.as_str(), r.queue.as_str()) {
            (topic, "") => broker.messages().next_sequence(&ctx, topic, previous).await,
            ("", queue) => broker.queues().sends().next_sequence(&ctx, queue, previous).await,
            _ => Err(RequestError::invalid_because("queue", "topic is set too", "one of the two")),
        };
        let publisher = Some(publisher::to_proto(next.map_err(status)?));
        Ok(Response::new(v1::InitPublisherResponse { publisher, max_in_flight: MAX_REQUESTS_IN_FLIGHT }))
    }

    type ConsumeStream = BoxStream<'static, Result<v1::ConsumeResponse, Status>>;

    async fn consume(&self, request: Request<v1::ConsumeRequest>) -> Reply<Self::ConsumeStream> {
        let ctx = context::of(&request)?;
        let filtered = request.get_ref().filter.is_some();
        let request = messages::consume_request(request.into_inner()).map_err(status)?;
        let responses =
            self.0.get().map_err(status)?.messages().consume(&ctx, request).await.map_err(status)?;
        Ok(Response::new(
            responses
                .map(move |r| r.map(|c| messages::consumed(c, filtered)).map_err(messages::end_of_stream))
                .boxed(),
        ))
    }

    type ConsumeStreamStream = BoxStream<'static, Result<v1::ConsumeStreamResponse, Status>>;

    async fn consume_stream(
        &self,
        request: Request<Streaming<v1::ConsumeStreamRequest>>,
    ) -> Reply<Self::ConsumeStreamStream> {
        let (broker, ctx) = (self.0.get().map_err(status)?, context::of(&request)?);
        let mut later = request.into_inner();
        let mut first = later.message().await.map_err(|e| status(broken_stream(&e)))?.unwrap_or_default();
        let start = stream::start(first.start.take()).map_err(status)?;
        let requests = futures::stream::iter([Ok(first)])
            .chain(later)
            .map(|r: Result<v1::ConsumeStreamRequest, Status>| {
                stream::progress(r.map_err(|e| broken_stream(&e))?)
            })
            .boxed();
        let dead_letters = broker.queues().sends().clone();
        let responses =
            broker.messages().consume_stream(&ctx, start, requests, dead_letters).await.map_err(status)?;
        let responses = responses.map(|r| r.map(stream::delivered).map_err(messages::end_of_stream));
        Ok(direct::fallible_answer(futures::stream::empty().boxed(), responses))
    }

    async fn commit(&self, request: Request<v1::CommitRequest>) -> Reply<v1::CommitResponse> {
        let (broker, ctx) = (self.0.get().map_err(status)?, context::of(&request)?);
        let refused = broker.messages().commit_token(&ctx, &request.get_ref().token).await.map_err(status)?;
        Ok(Response::new(v1::CommitResponse {
            refused: refused.into_iter().map(messages::refused).collect(),
        }))
    }

    async fn commit_progress(
        &self,
        request: Request<v1::CommitProgressRequest>,
    ) -> Reply<v1::CommitResponse> {
        let (broker, ctx) = (self.0.get().map_err(status)?, context::of(&request)?);
        let v1::CommitProgressRequest { token, pending } = request.into_inner();
        let pending = messages::positions(pending);
        let refused = broker.messages().commit_progress(&ctx, &token, &pending).await.map_err(status)?;
        Ok(Response::new(v1::CommitResponse {
            refused: refused.into_iter().map(messages::refused).collect(),
        }))
    }
}

fn check_one_retry_mechanism(r: &v1::PublishRequest) -> Result<(), RequestError> {
    let is_transactional = r.atomic || r.transaction.is_some();
    let (field, others) = if !r.idempotency_key.is_empty() && (is_transactional || r.publisher.is_some()) {
        ("idempotency_key", "atomic, transaction or publisher")
    } else if r.publisher.is_some() && is_transactional {
        ("publisher", "atomic or transaction")
    } else {
        return Ok(());
    };
    let why = format!("it cannot be combined with {others}");
    Err(RequestError::field(ErrorCode::Unsupported, field, &why, "an empty value"))
}
