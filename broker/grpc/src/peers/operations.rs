//! The gRPC method and the conversions for each request of the core to another broker.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use tidemill_broker_core::{
    Forwarded, Peers, Probe, RequestContext, RequestError, Service,
    api::{
        CheckMarks, CommitRequest, FetchRequest, FetchedPartition, FoundOffset, OffsetQuery, OutcomeQuery,
        OwnerStatus, PartitionRef, PassedMarks, Problem, ResetRequest, SubscribeRequest, Truncated,
    },
};
use tidemill_group::{Assignment, CommitDone, Leave};
use tidemill_partition_log::{BatchOutcome, ProduceOutcome};
use tidemill_proto::v1::{
    self, admin_client::AdminClient, consumer_client::ConsumerClient, groups_client::GroupsClient,
    producer_client::ProducerClient, producer_outcome_response::Outcome,
};
use tidemill_types::{ClusterId, GroupName, Offset, PartitionId};
use tonic::Request;

use super::{GrpcPeers, MAX_RESPONSE, failure, in_doubt, payload::send_payload};
use crate::convert::{fetch, forward, health, offload, topic};

/// The requests of a membership stream. The compiler cannot prove a future `Send` that passes tonic a bare `BoxStream`.
struct Outgoing(BoxStream<'static, SubscribeRequest>);

impl Stream for Outgoing {
    type Item = v1::SubscribeRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx).map(|request| request.map(forward::subscribe_request))
    }
}

impl Peers for GrpcPeers {
    fn set_cluster(&self, cluster: ClusterId) {
        // A UUID is always a valid header value.
        if let Ok(value) = cluster.to_string().parse() {
            self.cluster.get_or_init(|| value);
        }
    }

    fn failures(&self) -> tokio::sync::watch::Receiver<()> {
        self.routes.failures()
    }

    fn take_failed(&self) -> Vec<String> {
        self.routes.take_failed()
    }

    fn probe<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        relay: Option<&'a str>,
    ) -> BoxFuture<'a, Probe> {
        Box::pin(async move {
            self.send_probe(ctx, address, relay).await.unwrap_or_else(|error| {
                tracing::debug!(address, relay, %error, "a probe failed");
                Probe::Failed
            })
        })
    }

    fn set_relay(&self, address: &str, relay: Option<&str>) {
        self.routes.set_relay(address, relay);
    }

    fn list_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        queries: Vec<OffsetQuery>,
    ) -> Forwarded<'a, Vec<Result<FoundOffset, RequestError>>> {
        let request = v1::ListOffsetsRequest {
            partitions: queries.into_iter().map(fetch::offset_query_to_proto).collect(),
        };
        Box::pin(async move {
            let send = |c, r| async {
                ConsumerClient::new(c).max_decoding_message_size(MAX_RESPONSE).list_offsets(r).await
            };
            Ok(self
                .call(ctx, address, request, send)
                .await?
                .offsets
                .into_iter()
                .map(fetch::found_offset)
                .collect())
        })
    }

    fn list_groups<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
    ) -> Forwarded<'a, v1::ListGroupsResponse> {
        Box::pin(async move {
            let send = |c, r| async {
                GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE).list_groups(r).await
            };
            self.call(ctx, address, v1::ListGroupsRequest {}, send).await
        })
    }

    fn group_overview<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        name: &'a GroupName,
    ) -> Forwarded<'a, v1::DescribeGroupResponse> {
        let request = v1::DescribeGroupRequest { group: name.to_string() };
        Box::pin(async move {
            let send = |c, r| async {
                GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE).describe_group(r).await
            };
            self.call(ctx, address, request, send).await
        })
    }

    fn reset_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: ResetRequest,
    ) -> Forwarded<'a, v1::ResetOffsetsResponse> {
        let request = forward::reset_request(request);
        Box::pin(async move {
            let send = |c, r| async {
                let mut groups = GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE);
                groups.reset_offsets(r).await.map_err(|status| in_doubt(address, status))
            };
            self.call(ctx, address, request, send).await
        })
    }

    fn problems<'a>(&'a self, ctx: &'a RequestContext, address: &'a str) -> Forwarded<'a, Vec<Problem>> {
        Box::pin(async move {
            let send = |c, r| async { AdminClient::new(c).describe_health(r).await };
            let response = self.call(ctx, address, v1::DescribeHealthRequest {}, send).await?;
            Ok(health::findings(response))
        })
    }

    fn owner_status<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        name: &'a str,
        partition: u32,
    ) -> Forwarded<'a, OwnerStatus> {
        let request = v1::DescribePartitionRequest { topic: name.to_owned(), partition };
        Box::pin(async move {
            let send = |c, r| async {
                AdminClient::new(c).max_decoding_message_size(MAX_RESPONSE).describe_partition(r).await
            };
            Ok(topic::owner_status(&self.call(ctx, address, request, send).await?))
        })
    }

    fn delete_records<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: u32,
        before: Option<Offset>,
    ) -> Forwarded<'a, Truncated> {
        let request = v1::DeleteRecordsRequest {
            topic: topic.to_owned(),
            partition,
            before: before.map_or(-1, |o| o.0),
        };
        Box::pin(async move {
            let log = self
                .call(ctx, address, request, |c, r| async { AdminClient::new(c).delete_records(r).await })
                .await?;
            Ok(Truncated { log_start: Offset(log.log_start), high_watermark: Offset(log.high_watermark) })
        })
    }

    fn produce<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: PartitionId,
        batches: Bytes,
        routed_over: u32,
    ) -> Forwarded<'a, ProduceOutcome> {
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            topic_id: partition.topic.0,
            partition: Some(partition.index),
            batches,
            routed_over,
            ..Default::default()
        };
        Box::pin(async move {
            let send =
                |c, r| async { ProducerClient::new(c).produce(r).await.map_err(|s| in_doubt(address, s)) };
            let r = self.call(ctx, address, request, send).await?;
            Ok(ProduceOutcome {
                base_offset: Offset(r.base_offset),
                append_time_ms: r.append_time_ms,
                duplicate: r.duplicate,
            })
        })
    }

    fn producer_outcome<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        query: OutcomeQuery,
    ) -> Forwarded<'a, BatchOutcome> {
        let request = v1::ProducerOutcomeRequest {
            topic: query.topic,
            topic_id: query.topic_id.map_or(0, |id| id.0),
            partition: query.partition,
            epoch: query.epoch.0,
            producer_id: query.producer.id,
            producer_epoch: query.producer.epoch,
            first_sequence: query.first_sequence,
            last_sequence: query.last_sequence,
            close: query.close,
        };
        Box::pin(async move {
            let send = |c, r| async { ProducerClient::new(c).producer_outcome(r).await };
            let r = self.call(ctx, address, request, send).await?;
            let place = (r.base_offset >= 0).then_some((Offset(r.base_offset), r.append_time_ms));
            match r.outcome() {
                Outcome::Written => Ok(BatchOutcome::Written { place }),
                Outcome::NotWritten => Ok(BatchOutcome::NotWritten),
                Outcome::NoState => Ok(BatchOutcome::NoState),
                Outcome::Forgotten => Ok(BatchOutcome::Forgotten),
                Outcome::Unspecified => {
                    Err(RequestError::internal("ask for an outcome", "the response has none"))
                }
            }
        })
    }

    fn request<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        service: Service,
        request: Bytes,
    ) -> Forwarded<'a, Bytes> {
        Box::pin(self.call(ctx, address, request, move |c, r| send_payload(c, address, service, r)))
    }

    fn fetch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: FetchRequest,
    ) -> Forwarded<'a, Vec<FetchedPartition>> {
        Box::pin(async move {
            let send = |c, r| async {
                ConsumerClient::new(c).max_decoding_message_size(MAX_RESPONSE).fetch(r).await
            };
            let response = self.call(ctx, address, forward::fetch_request(request), send).await?;
            Ok(response.partitions.into_iter().map(forward::fetched).collect())
        })
    }

    fn subscribe<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        requests: BoxStream<'static, SubscribeRequest>,
    ) -> Forwarded<'a, BoxStream<'static, Result<Assignment, RequestError>>> {
        let requests = Outgoing(requests);
        Box::pin(async move {
            let send = |c, r: Request<Outgoing>| async {
                GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE).subscribe(r).await
            };
            let responses = self.call(ctx, address, requests, send).await?;
            let address = address.to_owned();
            Ok(responses.map(move |r| forward::assignment(r.map_err(|s| failure(&address, &s))?)).boxed())
        })
    }

    fn check_marks<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        CheckMarks { group, topic, topic_id, reached }: CheckMarks,
    ) -> Forwarded<'a, PassedMarks> {
        let request = v1::CheckMarksRequest {
            group: group.to_string(),
            topic,
            topic_id: topic_id.map_or(0, |id| id.0),
            reached: reached
                .into_iter()
                .map(|(partition, at)| v1::ReachedOffset { partition, offset: at.0 })
                .collect(),
        };
        Box::pin(async move {
            let send = |c, r| async { GroupsClient::new(c).check_marks(r).await };
            let v1::CheckMarksResponse { passed, committed } = self.call(ctx, address, request, send).await?;
            Ok(PassedMarks { passed, committed })
        })
    }

    fn leave_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        leave: Leave,
    ) -> Forwarded<'a, ()> {
        Box::pin(async move {
            let send = |c, r| async { GroupsClient::new(c).leave_group(r).await };
            self.call(ctx, address, forward::leave_request(&leave), send).await.map(drop)
        })
    }

    fn commit_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: CommitRequest,
    ) -> Forwarded<'a, Vec<Result<CommitDone, RequestError>>> {
        Box::pin(async move {
            let send = |c, r| async {
                GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE).commit_offsets(r).await
            };
            let response = self.call(ctx, address, forward::commit_request(request), send).await?;
            Ok(response.results.into_iter().map(forward::commit_result).collect())
        })
    }

    fn fetch_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        group: &'a GroupName,
        partitions: Vec<PartitionRef>,
    ) -> Forwarded<'a, Vec<Result<Option<Offset>, RequestError>>> {
        let partitions = partitions.into_iter().map(forward::partition).collect();
        let request = v1::FetchOffsetsRequest {
            group: group.to_string(),
            partitions,
            require_stable: true,
            ..Default::default()
        };
        Box::pin(async move {
            let send = |c, r| async {
                GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE).fetch_offsets(r).await
            };
            Ok(self
                .call(ctx, address, request, send)
                .await?
                .offsets
                .into_iter()
                .map(forward::committed_offset)
                .collect())
        })
    }

    fn export_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        partition: u32,
    ) -> Forwarded<'a, Vec<tidemill_types::restore::GroupOffsets>> {
        Box::pin(async move {
            let send = |c, r| async {
                AdminClient::new(c).max_decoding_message_size(MAX_RESPONSE).export_offsets(r).await
            };
            let response = self.call(ctx, address, v1::ExportOffsetsRequest { partition }, send).await?;
            response.groups.into_iter().map(offload::group).collect()
        })
    }

    fn partition_tiers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        topic: &'a str,
        partition: u32,
        upload: bool,
    ) -> Forwarded<'a, v1::PartitionTiers> {
        let request = v1::TiersRequest { topic: topic.to_owned(), partition };
        Box::pin(async move {
            let send = |c, r| async move {
                let mut admin = AdminClient::new(c);
                if upload { admin.offload_partition(r).await } else { admin.describe_tiers(r).await }
            };
            self.call(ctx, address, request, send).await
        })
    }
}
