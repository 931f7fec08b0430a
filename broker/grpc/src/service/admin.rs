//! `Admin`: inspects and changes a cluster, through any broker.

use tidemill_broker_core::{Broker, BrokerSlot, api::LedgerQuery};
use tidemill_proto::v1::{self, admin_server::Admin};
use tidemill_types::{LedgerId, Offset};
use tonic::Request;

use super::dispatch::{Reply, call_admin, call_admin_list, call_diagnostic, object_list_bytes};
use crate::convert::{health, offload, optional, statistics, topic};

/// The service.
pub(crate) struct AdminService(pub(crate) BrokerSlot);

fn connection_list_bytes(broker: &Broker) -> usize {
    broker.statistics().connection_list_bytes()
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn create_topic(&self, request: Request<v1::CreateTopicRequest>) -> Reply<v1::CreateTopicResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let admin = broker.admin();
            let created = match topic::existing(r.if_exists)? {
                Some(existing) => {
                    admin.ensure_topic(&ctx, &r.name, r.partitions, &r.config, existing).await?
                }
                None => admin.create_topic(&ctx, &r.name, r.partitions, &r.config, r.if_not_exists).await?,
            };
            Ok(v1::CreateTopicResponse { topic: Some(topic::to_proto(created)) })
        })
        .await
    }

    async fn alter_topic(&self, request: Request<v1::AlterTopicRequest>) -> Reply<v1::AlterTopicResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let altered =
                broker.admin().alter_topic(&ctx, &r.name, optional(r.partitions), &r.config).await?;
            Ok(v1::AlterTopicResponse { topic: Some(topic::to_proto(altered)) })
        })
        .await
    }

    async fn delete_topic(&self, request: Request<v1::DeleteTopicRequest>) -> Reply<v1::DeleteTopicResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.queues().admin().delete_topic(&ctx, &r.name).await?;
            Ok(v1::DeleteTopicResponse {})
        })
        .await
    }

    async fn cluster_status(
        &self,
        request: Request<v1::ClusterStatusRequest>,
    ) -> Reply<v1::ClusterStatusResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            if r.allow_stale
                && let Some(known) = broker.diagnostics().members_without_quorum(&ctx).await?
            {
                return Ok(known);
            }
            let status = broker.admin().cluster_status(&ctx).await?;
            Ok(v1::ClusterStatusResponse { offload: broker.offload().offload_status(&ctx)?, ..status })
        })
        .await
    }

    async fn describe_health(
        &self,
        request: Request<v1::DescribeHealthRequest>,
    ) -> Reply<v1::DescribeHealthResponse> {
        call_diagnostic(&self.0, request, |broker, ctx, _| async move {
            Ok(health::to_proto(&broker.diagnostics().health(&ctx).await?))
        })
        .await
    }

    async fn list_topic_statistics(
        &self,
        request: Request<v1::ListTopicStatisticsRequest>,
    ) -> Reply<v1::ListTopicStatisticsResponse> {
        call_admin_list(&self.0, request, object_list_bytes, |broker, ctx, r| async move {
            let query = statistics::query(r.query);
            broker.statistics().topics(&ctx, &query).await.map(statistics::topics)
        })
        .await
    }

    async fn list_group_statistics(
        &self,
        request: Request<v1::ListGroupStatisticsRequest>,
    ) -> Reply<v1::ListGroupStatisticsResponse> {
        call_admin_list(&self.0, request, object_list_bytes, |broker, ctx, r| async move {
            let (topic, query) = (optional(r.topic), statistics::query(r.query));
            broker.statistics().groups(&ctx, topic.as_deref(), &query).await.map(statistics::groups)
        })
        .await
    }

    async fn list_queue_statistics(
        &self,
        request: Request<v1::ListQueueStatisticsRequest>,
    ) -> Reply<v1::ListQueueStatisticsResponse> {
        call_admin_list(&self.0, request, object_list_bytes, |broker, ctx, r| async move {
            let (topic, query) = (optional(r.topic), statistics::query(r.query));
            broker.statistics().queues(&ctx, topic.as_deref(), &query).await.map(statistics::queues)
        })
        .await
    }

    async fn list_connections(
        &self,
        request: Request<v1::ListConnectionsRequest>,
    ) -> Reply<v1::ListConnectionsResponse> {
        call_admin_list(&self.0, request, connection_list_bytes, |broker, ctx, r| async move {
            let query = statistics::query(r.query);
            broker.statistics().connections(&ctx, &query).await.map(statistics::connections)
        })
        .await
    }

    async fn list_workers(
        &self,
        request: Request<v1::ListWorkersRequest>,
    ) -> Reply<v1::ListConnectionsResponse> {
        call_admin_list(&self.0, request, connection_list_bytes, |broker, ctx, r| async move {
            let query = statistics::query(r.query);
            broker.statistics().workers(&ctx, &r.queue, &query).await.map(statistics::connections)
        })
        .await
    }

    async fn describe_traffic(
        &self,
        request: Request<v1::DescribeTrafficRequest>,
    ) -> Reply<v1::DescribeTrafficResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let span = std::time::Duration::from_millis(r.span_ms);
            broker.statistics().traffic(&ctx, span).await
        })
        .await
    }

    async fn collect_statistics(
        &self,
        request: Request<v1::StatisticsPayload>,
    ) -> Reply<v1::StatisticsPayload> {
        call_diagnostic(&self.0, request, |broker, ctx, r| async move {
            let payload = broker.statistics().serve_report(&ctx, &r.payload).await?;
            Ok(v1::StatisticsPayload { payload: payload.into() })
        })
        .await
    }

    async fn lower_time(&self, request: Request<v1::LowerTimeRequest>) -> Reply<v1::LowerTimeResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let (previous_ms, current_ms) = broker.diagnostics().lower_time(&ctx, r.dry_run).await?;
            Ok(v1::LowerTimeResponse { previous_ms, current_ms })
        })
        .await
    }

    async fn forget_bucket(
        &self,
        request: Request<v1::ForgetBucketRequest>,
    ) -> Reply<v1::ForgetBucketResponse> {
        call_admin(&self.0, request, |broker, ctx, _| async move {
            broker.diagnostics().forget_bucket(&ctx).await?;
            Ok(v1::ForgetBucketResponse {})
        })
        .await
    }

    async fn list_ledgers(&self, request: Request<v1::ListLedgersRequest>) -> Reply<v1::ListLedgersResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let query = LedgerQuery {
                ledger: optional(LedgerId(r.ledger)),
                topic: optional(r.topic),
                partition: r.partition,
                after: optional(LedgerId(r.after)),
                limit: r.limit,
            };
            Ok(v1::ListLedgersResponse { ledgers: broker.admin().list_ledgers(&ctx, &query).await? })
        })
        .await
    }

    async fn describe_partition(
        &self,
        request: Request<v1::DescribePartitionRequest>,
    ) -> Reply<v1::DescribePartitionResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.admin().describe_partition(&ctx, &r.topic, r.partition).await.map(topic::description)
        })
        .await
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Reply<v1::DeleteRecordsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let before = (r.before != -1).then_some(Offset(r.before));
            let log = broker.admin().delete_records(&ctx, &r.topic, r.partition, before).await?;
            Ok(v1::DeleteRecordsResponse { log_start: log.log_start.0, high_watermark: log.high_watermark.0 })
        })
        .await
    }

    async fn drain_bookie(&self, request: Request<v1::DrainBookieRequest>) -> Reply<v1::DrainBookieResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let usage = broker.admin().drain_bookie(&ctx, &r.bookie, r.undo).await?;
            Ok(v1::DrainBookieResponse { bookie: Some(usage) })
        })
        .await
    }

    async fn mark_bookie_lost(
        &self,
        request: Request<v1::MarkBookieLostRequest>,
    ) -> Reply<v1::MarkBookieLostResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let usage = broker.admin().mark_bookie_lost(&ctx, &r.bookie).await?;
            Ok(v1::MarkBookieLostResponse { bookie: Some(usage) })
        })
        .await
    }

    async fn retire_bookie(
        &self,
        request: Request<v1::RetireBookieRequest>,
    ) -> Reply<v1::RetireBookieResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.admin().retire_bookie(&ctx, &r.bookie).await
        })
        .await
    }

    async fn describe_bookie(
        &self,
        request: Request<v1::DescribeBookieRequest>,
    ) -> Reply<v1::DescribeBookieResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let usage = broker.admin().describe_bookie(&ctx, &r.bookie).await?;
            Ok(v1::DescribeBookieResponse { bookie: Some(usage) })
        })
        .await
    }

    async fn force_close_ledger(
        &self,
        request: Request<v1::ForceCloseLedgerRequest>,
    ) -> Reply<v1::ForceCloseLedgerResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.admin().force_close_ledger(&ctx, LedgerId(r.ledger), r.accept_loss, r.dry_run).await
        })
        .await
    }

    async fn describe_offload(
        &self,
        request: Request<v1::DescribeOffloadRequest>,
    ) -> Reply<v1::DescribeOffloadResponse> {
        call_admin(&self.0, request, |broker, ctx, _| async move {
            Ok(v1::DescribeOffloadResponse { status: broker.offload().offload_status(&ctx)? })
        })
        .await
    }

    async fn describe_tiers(&self, request: Request<v1::TiersRequest>) -> Reply<v1::PartitionTiers> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.offload().partition_tiers(&ctx, &r.topic, r.partition, false).await
        })
        .await
    }

    async fn offload_partition(&self, request: Request<v1::TiersRequest>) -> Reply<v1::PartitionTiers> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.offload().partition_tiers(&ctx, &r.topic, r.partition, true).await
        })
        .await
    }

    async fn write_catalog(
        &self,
        request: Request<v1::WriteCatalogRequest>,
    ) -> Reply<v1::WriteCatalogResponse> {
        call_admin(&self.0, request, |broker, ctx, _| async move {
            Ok(v1::WriteCatalogResponse {
                catalog_ms: broker.offload().write_catalog(&ctx).await?.created_ms,
            })
        })
        .await
    }

    async fn run_recovery_step(&self, request: Request<v1::RecoveryStep>) -> Reply<v1::RecoveryStep> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let payload = broker.recovery().serve_step(&ctx, r.payload.into()).await?;
            Ok(v1::RecoveryStep { payload: payload.into() })
        })
        .await
    }

    async fn run_mirror_request(&self, request: Request<v1::MirrorPayload>) -> Reply<v1::MirrorPayload> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let payload = broker.mirrors().serve_request(&ctx, &r.payload).await?;
            Ok(v1::MirrorPayload { payload: payload.into() })
        })
        .await
    }

    async fn export_offsets(
        &self,
        request: Request<v1::ExportOffsetsRequest>,
    ) -> Reply<v1::ExportOffsetsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let groups = broker.groups().export_offsets(&ctx, r.partition).await?;
            Ok(v1::ExportOffsetsResponse {
                groups: groups.into_iter().map(offload::group_to_proto).collect(),
            })
        })
        .await
    }
}
