//! Requests to other brokers, over their gRPC services.

use std::{
    error::Error,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use tidemill_broker_core::{
    Forwarded, Peers, Probe, RequestContext, RequestError, Service,
    api::{
        CommitRequest, FetchRequest, FetchedPartition, FoundOffset, GroupList, GroupOverview, OffsetQuery,
        OwnerStatus, PartitionRef, Problem, ResetRequest, ResetResult, SubscribeRequest, Truncated,
    },
};
use tidemill_group::{Assignment, CommitDone, Leave};
use tidemill_partition_log::ProduceOutcome;
use tidemill_proto::queue_peer::{Payload, queue_peer_client::QueuePeerClient};
use tidemill_proto::v1::{
    self, admin_client::AdminClient, consumer_client::ConsumerClient, groups_client::GroupsClient,
    producer_client::ProducerClient, transaction_peers_client::TransactionPeersClient,
};
use tidemill_types::{ClusterId, ErrorCode, GroupName, Offset, PartitionId};
use tonic::{
    Request, Response, Status,
    metadata::{AsciiMetadataValue, MetadataMap, MetadataValue},
    transport::Channel,
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{
    context::{FORWARDED, PRINCIPAL},
    convert::{error, fetch, forward, group, health, offload, topic},
    relay::{RELAY_TO, RELAYED},
    routes::{Channels, Route, Routes, unreachable},
};

/// The largest response of another broker, in bytes.
const MAX_RESPONSE: usize = 64 << 20;
/// The largest response to a recovery step. The snapshot of one queue is not split, and a recovery point has at most this size.
const MAX_SNAPSHOT: usize = 2 << 30;

/// Sends requests to other brokers, directly or through a relay.
#[derive(Default)]
pub(crate) struct GrpcPeers {
    channels: Channels,
    /// A probe must not wait behind records.
    probe_channels: Channels,
    routes: Routes,
    cluster: OnceLock<AsciiMetadataValue>,
}

fn outcome_unknown(address: &str, why: &str) -> RequestError {
    RequestError::new(ErrorCode::OutcomeUnknown, unreachable(address, why).to_string())
}

/// The other broker's own error, or a transport failure.
fn failure(address: &str, status: &Status) -> RequestError {
    error::from_status(status).unwrap_or_else(|| unreachable(address, status.message()))
}

/// After a transport failure the request may have arrived, so the status must not look like a refusal.
fn in_doubt(address: &str, status: Status) -> Status {
    if error::from_status(&status).is_some() {
        return status;
    }
    let mut unknown = error::status(outcome_unknown(address, status.message()));
    // The source tells it from an unknown outcome that the other broker has reported.
    unknown.set_source(Arc::new(status));
    unknown
}

/// Sends encoded bytes with the RPC that carries the requests of `service`.
fn send_payload(
    channel: Channel,
    address: &str,
    service: Service,
    request: Request<Bytes>,
) -> BoxFuture<'_, Result<Response<Bytes>, Status>> {
    let admin = |channel, limit| AdminClient::new(channel).max_decoding_message_size(limit);
    match service {
        Service::Queues => Box::pin(async move {
            let mut client = QueuePeerClient::new(channel).max_decoding_message_size(MAX_RESPONSE);
            let response = client.call(request.map(|data| Payload { data })).await;
            Ok(response.map_err(|status| in_doubt(address, status))?.map(|r| r.data))
        }),
        Service::Transactions => Box::pin(async move {
            let mut client = TransactionPeersClient::new(channel).max_decoding_message_size(MAX_RESPONSE);
            let response =
                client.forward(request.map(|payload| v1::TransactionPeerMessage { payload })).await;
            Ok(response.map_err(|status| in_doubt(address, status))?.map(|r| r.payload))
        }),
        Service::Mirrors => Box::pin(async move {
            let request = request.map(|bytes| v1::MirrorPayload { payload: bytes.into() });
            Ok(admin(channel, MAX_RESPONSE).run_mirror_request(request).await?.map(|r| r.payload.into()))
        }),
        Service::Recovery => Box::pin(async move {
            let request = request.map(|bytes| v1::RecoveryStep { payload: bytes.into() });
            Ok(admin(channel, MAX_SNAPSHOT).run_recovery_step(request).await?.map(|r| r.payload.into()))
        }),
        Service::Statistics => Box::pin(async move {
            let request = request.map(|bytes| v1::StatisticsPayload { payload: bytes.into() });
            match admin(channel, MAX_RESPONSE).collect_statistics(request).await {
                Err(status) if status.code() == tonic::Code::Unimplemented => {
                    Err(error::status(RequestError::new(ErrorCode::Unsupported, "it runs an older version")))
                }
                response => Ok(response?.map(|r| r.payload.into())),
            }
        }),
    }
}

/// The requests of a membership stream. The compiler cannot prove a future `Send` that passes tonic a bare `BoxStream`.
struct Outgoing(BoxStream<'static, SubscribeRequest>);

impl Stream for Outgoing {
    type Item = v1::SubscribeRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx).map(|request| request.map(forward::subscribe_request))
    }
}

impl GrpcPeers {
    /// The metadata of a request for `address`, which marks it as forwarded.
    fn metadata(
        &self,
        ctx: &RequestContext,
        address: &str,
        is_relayed: bool,
    ) -> Result<MetadataMap, RequestError> {
        let mut metadata = MetadataMap::new();
        metadata.insert(FORWARDED, MetadataValue::from_static("1"));
        metadata.insert(PRINCIPAL, ctx.principal().name().parse().map_err(|e| unreachable(address, e))?);
        if let Some(cluster) = self.cluster.get() {
            metadata.insert(tidemill_proto::CLUSTER_ID, cluster.clone());
        }
        if is_relayed {
            metadata.insert(RELAY_TO, address.parse().map_err(|e| unreachable(address, e))?);
        }
        Ok(metadata)
    }

    /// Sends one unary request, marked as forwarded.
    async fn call<Q, R, F: Future<Output = Result<Response<R>, Status>>>(
        &self,
        ctx: &RequestContext,
        address: &str,
        message: Q,
        send: impl FnOnce(Channel, Request<Q>) -> F,
    ) -> Result<R, RequestError> {
        let Route { relay, abandoned } = self.routes.get(address);
        let mut request = Request::new(message);
        *request.metadata_mut() = self.metadata(ctx, address, relay.is_some())?;
        let channel = self.channels.get(relay.as_deref().unwrap_or(address))?;
        match abandoned.run_until_cancelled(ctx.deadline.bound(send(channel, request))).await {
            Some(Ok(response)) => {
                response.map(Response::into_inner).map_err(|status| self.failed(address, &status))
            }
            Some(Err(_)) => Err(RequestError::deadline_unknown()),
            None => Err(outcome_unknown(address, "the connection was given up")),
        }
    }

    fn failed(&self, address: &str, status: &Status) -> RequestError {
        if status.source().is_some() || error::from_status(status).is_none() {
            self.routes.note_failure(address);
        }
        let error = failure(address, status);
        if error.code() != ErrorCode::WrongCluster {
            return error;
        }
        self.channels.forget(address);
        unreachable(address, error)
    }

    /// Sends a health check, which a broker serves in any state.
    async fn send_probe(
        &self,
        ctx: &RequestContext,
        address: &str,
        relay: Option<&str>,
    ) -> Result<Probe, RequestError> {
        let mut request = Request::new(HealthCheckRequest::default());
        *request.metadata_mut() = self.metadata(ctx, address, relay.is_some())?;
        let first_hop = relay.unwrap_or(address);
        let mut client = HealthClient::new(self.probe_channels.get(first_hop)?);
        let Ok(response) = ctx.deadline.bound(client.check(request)).await else { return Ok(Probe::Late) };
        match response {
            Ok(response) if relay.is_none() || response.metadata().contains_key(RELAYED) => {
                Ok(Probe::Reached)
            }
            Ok(_) => Ok(Probe::Inconclusive),
            Err(status) => {
                let refusal =
                    error::from_status(&status).ok_or_else(|| unreachable(address, status.message()))?;
                if refusal.code() == ErrorCode::WrongCluster {
                    self.probe_channels.forget(first_hop);
                }
                Ok(Probe::Inconclusive)
            }
        }
    }
}

impl Peers for GrpcPeers {
    fn set_cluster(&self, cluster: ClusterId) {
        // A UUID is always a valid header value.
        if let Ok(value) = cluster.to_string().parse() {
            self.cluster.get_or_init(|| value);
        }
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

    fn list_groups<'a>(&'a self, ctx: &'a RequestContext, address: &'a str) -> Forwarded<'a, GroupList> {
        Box::pin(async move {
            let send = |c, r| async {
                GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE).list_groups(r).await
            };
            let list = self.call(ctx, address, v1::ListGroupsRequest {}, send).await?;
            Ok(GroupList {
                groups: list.groups.into_iter().map(group::listing).collect::<Result<_, _>>()?,
                missing: list.missing,
            })
        })
    }

    fn group_overview<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        name: &'a GroupName,
    ) -> Forwarded<'a, GroupOverview> {
        let request = v1::DescribeGroupRequest { group: name.to_string() };
        Box::pin(async move {
            let send = |c, r| async {
                GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE).describe_group(r).await
            };
            self.call(ctx, address, request, send).await.map(group::overview)
        })
    }

    fn reset_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        address: &'a str,
        request: ResetRequest,
    ) -> Forwarded<'a, ResetResult> {
        let request = forward::reset_request(request);
        Box::pin(async move {
            let send = |c, r| async {
                let mut groups = GroupsClient::new(c).max_decoding_message_size(MAX_RESPONSE);
                groups.reset_offsets(r).await.map_err(|status| in_doubt(address, status))
            };
            self.call(ctx, address, request, send).await.map(forward::reset_result)
        })
    }

    fn problems<'a>(&'a self, ctx: &'a RequestContext, address: &'a str) -> Forwarded<'a, Vec<Problem>> {
        Box::pin(async move {
            let send = |c, r| async {
                AdminClient::new(c).describe_health(r).await.or_else(|status| match status.code() {
                    tonic::Code::Unimplemented => Ok(Response::new(v1::DescribeHealthResponse::default())),
                    _ => Err(status),
                })
            };
            let response = self.call(ctx, address, v1::DescribeHealthRequest {}, send).await?;
            Ok(response.problems.into_iter().map(health::problem).collect())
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
    ) -> Forwarded<'a, ProduceOutcome> {
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            topic_id: partition.topic.0,
            partition: Some(partition.index),
            batches,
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
    ) -> Forwarded<'a, tidemill_broker_core::api::PartitionTiers> {
        let request = v1::TiersRequest { topic: topic.to_owned(), partition };
        Box::pin(async move {
            let send = |c, r| async move {
                let mut admin = AdminClient::new(c);
                if upload { admin.offload_partition(r).await } else { admin.describe_tiers(r).await }
            };
            self.call(ctx, address, request, send).await.map(offload::tiers)
        })
    }
}
