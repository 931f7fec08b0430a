//! `Producer`: writes to partitions that this broker owns.

use futures::{StreamExt, stream::BoxStream};
use tidemill_broker_core::{
    BrokerSlot, RequestError,
    api::{ExpiredProducer, OutcomeQuery, Payload, ProduceEvent, ProduceFrame, ProduceRequest, ProducerId},
    limits,
};
use tidemill_partition_log::{BatchOutcome, ProduceOutcome};
use tidemill_proto::{
    direct::Inbound,
    v1::{self, producer_outcome_response::Outcome, producer_server::Producer},
};
use tidemill_types::Epoch;
use tonic::{Request, Response, Status, Streaming};

use super::dispatch::{Reply, call};
use crate::{
    context,
    convert::{count, error, record, topic_id},
};

/// The largest request to this service, in bytes: the batches, and room for the other fields.
pub(crate) const MAX_MESSAGE: usize = limits::MAX_PRODUCE_BYTES + (256 << 10);

/// The service.
pub(crate) struct ProducerService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Producer for ProducerService {
    async fn produce(&self, request: Request<v1::ProduceRequest>) -> Reply<v1::ProduceResponse> {
        let trace = context::trace(request.metadata());
        call(&self.0, request, |broker, mut ctx, r| async move {
            ctx.trace = trace;
            let done = broker.writes().produce(&ctx, produce_request(r)?).await?;
            Ok(v1::ProduceResponse {
                partition: done.partition,
                base_offset: done.outcome.base_offset.0,
                count: count(done.records),
                append_time_ms: done.outcome.append_time_ms,
                epoch: done.epoch.0,
                duplicate: done.outcome.duplicate,
            })
        })
        .await
    }

    type ProduceStreamStream = BoxStream<'static, Result<v1::ProduceAck, Status>>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceFrame>>,
    ) -> Reply<Self::ProduceStreamStream> {
        let (broker, ctx) = (self.0.get().map_err(error::status)?, context::of(&request)?);
        let frames =
            Inbound::of(request, MAX_MESSAGE).map(|f| f.map(frame).map_err(|s| error::broken_stream(&s)));
        let max_credit = ctx.principal().stream_credit();
        let events = broker.writes().produce_stream(ctx, frames.boxed());
        Ok(Response::new(events.map(move |e| e.map(|e| ack(e, max_credit)).map_err(error::status)).boxed()))
    }

    async fn init_producer(
        &self,
        request: Request<v1::InitProducerRequest>,
    ) -> Reply<v1::InitProducerResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            if r.producer_id.is_none() && r.epoch != 0 {
                return Err(RequestError::invalid("epoch", r.epoch, "0 without a producer id"));
            }
            let next = broker
                .writes()
                .init_producer(&ctx, r.producer_id.map(|id| ProducerId { id, epoch: r.epoch }))
                .await?;
            Ok(v1::InitProducerResponse { producer_id: next.id, epoch: next.epoch })
        })
        .await
    }

    async fn producer_outcome(
        &self,
        request: Request<v1::ProducerOutcomeRequest>,
    ) -> Reply<v1::ProducerOutcomeResponse> {
        call(&self.0, request, |broker, ctx, r| async move {
            let query = OutcomeQuery {
                topic: r.topic,
                topic_id: topic_id(r.topic_id),
                partition: r.partition,
                epoch: Epoch(r.epoch),
                producer: ProducerId { id: r.producer_id, epoch: r.producer_epoch },
                first_sequence: r.first_sequence,
                last_sequence: r.last_sequence,
                close: r.close,
            };
            let (found, epoch) = broker.writes().producer_outcome(&ctx, &query).await?;
            let (outcome, place) = match found {
                BatchOutcome::Written { place } => (Outcome::Written, place),
                BatchOutcome::NotWritten => (Outcome::NotWritten, None),
                BatchOutcome::NoState => (Outcome::NoState, None),
                BatchOutcome::Forgotten => (Outcome::Forgotten, None),
            };
            let (base_offset, append_time_ms) = place.map_or((-1, -1), |(offset, ms)| (offset.0, ms));
            Ok(v1::ProducerOutcomeResponse {
                outcome: outcome.into(),
                base_offset,
                append_time_ms,
                epoch: epoch.0,
            })
        })
        .await
    }
}

fn produce_request(r: v1::ProduceRequest) -> Result<ProduceRequest, RequestError> {
    let payload = match (r.records.is_empty(), r.batches.is_empty()) {
        (false, true) => Payload::Records(
            r.records.into_iter().map(record::from_proto).collect(),
            record::compression(r.compression)?,
        ),
        (true, false) => Payload::Batches(r.batches),
        (true, true) => return Err(RequestError::missing("records", "records or batches")),
        (false, false) => {
            let why = "the request also has records";
            return Err(RequestError::invalid_because("batches", why, "either records or batches"));
        }
    };
    Ok(ProduceRequest {
        topic: r.topic,
        topic_id: topic_id(r.topic_id),
        partition: r.partition,
        epoch: Epoch(r.epoch),
        payload,
        expired_producer: ExpiredProducer::Refuse,
        routed_over: r.routed_over,
    })
}

fn frame(f: v1::ProduceFrame) -> ProduceFrame {
    ProduceFrame {
        correlation: f.correlation,
        topic: f.topic,
        topic_id: topic_id(f.topic_id),
        partition: f.partition,
        epoch: Epoch(f.epoch),
        batches: f.batches,
        routed_over: f.routed_over,
    }
}

fn ack(event: ProduceEvent, max_credit: u64) -> v1::ProduceAck {
    let result = |(correlation, result): (u64, Result<ProduceOutcome, RequestError>)| match result {
        Ok(done) => v1::ProduceResult {
            correlation,
            base_offset: done.base_offset.0,
            append_time_ms: done.append_time_ms,
            duplicate: done.duplicate,
            error: None,
        },
        Err(e) => v1::ProduceResult {
            correlation,
            base_offset: -1,
            error: Some(error::item(&e)),
            ..v1::ProduceResult::default()
        },
    };
    match event {
        ProduceEvent::Credit(c) => v1::ProduceAck {
            stream_credit: c.stream_bytes.min(max_credit),
            partition_credit: c.partition_bytes.min(max_credit),
            results: Vec::new(),
        },
        ProduceEvent::Results(all) => {
            v1::ProduceAck { results: all.into_iter().map(result).collect(), ..v1::ProduceAck::default() }
        }
    }
}
