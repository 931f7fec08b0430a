//! `Mirrors`: managing mirrors through any broker.

use tidemill_broker_core::{BrokerSlot, RequestError, api::StoppedBatch};
use tidemill_proto::v1::{self, mirrors_server::Mirrors};
use tidemill_types::Offset;
use tonic::Request;

use super::dispatch::{Reply, call_admin, call_admin_list, object_list_bytes};
use crate::convert::{mirror, optional};

/// The service.
pub(crate) struct MirrorsService(pub(crate) BrokerSlot);

#[tonic::async_trait]
impl Mirrors for MirrorsService {
    async fn apply_mirror(&self, request: Request<v1::ApplyMirrorRequest>) -> Reply<v1::ApplyMirrorResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.mirrors().apply_mirror(&ctx, mirror::application(r)?).await
        })
        .await
    }

    async fn describe_mirror(&self, request: Request<v1::DescribeMirrorRequest>) -> Reply<v1::MirrorStatus> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            broker.mirrors().describe_mirror(&ctx, &r.name, r.summary).await
        })
        .await
    }

    async fn list_mirrors(&self, request: Request<v1::ListMirrorsRequest>) -> Reply<v1::ListMirrorsResponse> {
        call_admin_list(&self.0, request, object_list_bytes, |broker, ctx, _| async move {
            Ok(v1::ListMirrorsResponse { mirrors: broker.mirrors().list_mirrors(&ctx).await? })
        })
        .await
    }

    async fn promote_topics(
        &self,
        request: Request<v1::PromoteTopicsRequest>,
    ) -> Reply<v1::PromoteTopicsResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            if r.cancel && r.forced {
                return Err(RequestError::invalid("forced", true, "false if cancel is set"));
            }
            let mode = (!r.cancel).then_some(mirror::mode(r.forced));
            broker.mirrors().promote(&ctx, &r.name, mirror::patterns(&r.topics), mode).await?;
            Ok(v1::PromoteTopicsResponse {})
        })
        .await
    }

    async fn resync_topics(
        &self,
        request: Request<v1::ResyncTopicsRequest>,
    ) -> Reply<v1::MirrorChangeResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let resync = r.resync.ok_or_else(|| RequestError::missing("resync", "an id and topics"))?;
            let resync = mirror::resync(resync)?;
            Ok(v1::MirrorChangeResponse { changed: broker.mirrors().resync(&ctx, &r.name, resync).await? })
        })
        .await
    }

    async fn skip_batch(&self, request: Request<v1::SkipBatchRequest>) -> Reply<v1::MirrorChangeResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let batch = StoppedBatch { partition: r.partition, offset: Offset(r.offset) };
            let changed = broker.mirrors().skip_batch(&ctx, &r.name, &r.topic, batch).await?;
            Ok(v1::MirrorChangeResponse { changed })
        })
        .await
    }

    async fn delete_mirror(
        &self,
        request: Request<v1::DeleteMirrorRequest>,
    ) -> Reply<v1::MirrorChangeResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let changed = broker.mirrors().delete_mirror(&ctx, &r.name, optional(r.claim_uid)).await?;
            Ok(v1::MirrorChangeResponse { changed })
        })
        .await
    }

    async fn release_mirror(
        &self,
        request: Request<v1::ReleaseMirrorRequest>,
    ) -> Reply<v1::MirrorChangeResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let changed = broker.mirrors().release_mirror(&ctx, &r.name, r.claim_uid).await?;
            Ok(v1::MirrorChangeResponse { changed })
        })
        .await
    }

    async fn check_read_only(
        &self,
        request: Request<v1::CheckReadOnlyRequest>,
    ) -> Reply<v1::CheckReadOnlyResponse> {
        call_admin(&self.0, request, |broker, ctx, r| async move {
            let results = broker.mirrors().read_only_blockers(&ctx, &r.topics).await?;
            Ok(v1::CheckReadOnlyResponse {
                results: results.into_iter().map(mirror::read_only_result).collect(),
            })
        })
        .await
    }
}
