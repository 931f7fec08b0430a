//! Writes the catalog: a snapshot of the quorum, and the committed offsets of all groups.

use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use tidemill_offload::{Catalog, CatalogKey, StoreError};
use tidemill_types::{
    ErrorCode, OFFSETS_TOPIC,
    meta::{Answer, Query},
    restore::{GroupOffsets, RESTORE_LEVEL},
};

use super::Bucket;
use crate::{
    Broker, Deadline, Listener, RequestContext, RequestError,
    access::{Permission, Resource},
};

/// Coordinators that are asked at once.
const CONCURRENCY: usize = 8;
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(30);

/// Why no catalog was written.
pub(super) enum CatalogError {
    Store(StoreError),
    Cluster(RequestError),
}

impl From<StoreError> for CatalogError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<RequestError> for CatalogError {
    fn from(error: RequestError) -> Self {
        Self::Cluster(error)
    }
}

impl Broker {
    /// Writes a catalog now, so that a restore includes everything that was offloaded and committed before the call.
    ///
    /// # Errors
    /// `UNSUPPORTED` without a bucket, `FEATURE_LEVEL_TOO_LOW`, the store's error, or a coordinator is unavailable.
    pub async fn write_catalog(&self, ctx: &RequestContext) -> Result<CatalogKey, RequestError> {
        self.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
        let written = ctx.deadline.bound(self.upload_catalog(self.writable_bucket()?, false)).await;
        written.map_err(|_| RequestError::deadline_unknown())?.map_err(|error| match error {
            CatalogError::Store(e) => RequestError::new(e.code(), format!("cannot write the catalog: {e}")),
            CatalogError::Cluster(e) => e,
        })
    }

    pub(super) fn writable_bucket(&self) -> Result<&Bucket, RequestError> {
        self.bucket.as_ref().filter(|bucket| bucket.store.is_writable()).ok_or_else(|| {
            RequestError::new(
                ErrorCode::Unsupported,
                "the cluster has no bucket; start its brokers with --offload",
            )
        })
    }

    pub(super) async fn check_offload_level(&self) -> Result<(), RequestError> {
        match self
            .client
            .read(&Query::Cluster)
            .await
            .map_err(|e| RequestError::quorum("read the feature level", &e))?
        {
            (Answer::Cluster(info), _) if info.feature_level < RESTORE_LEVEL => {
                let level = info.feature_level;
                let why = format!(
                    "tiered storage needs feature level {RESTORE_LEVEL}, and the cluster is at {level}"
                );
                Err(RequestError::new(ErrorCode::FeatureLevelTooLow, why))
            }
            _ => Ok(()),
        }
    }

    /// With `allow_old_offsets`, an unavailable coordinator does not hold the catalog up: it gets the previous one's offsets.
    pub(super) async fn upload_catalog(
        &self,
        bucket: &Bucket,
        allow_old_offsets: bool,
    ) -> Result<CatalogKey, CatalogError> {
        let _writing = bucket.writing.lock().await;
        self.check_offload_level().await?;
        let offsets = match self.all_offsets(bucket).await {
            Ok(offsets) => offsets,
            Err(error) => match bucket.store.latest_catalog().await?.filter(|_| allow_old_offsets) {
                Some(previous) => {
                    tracing::warn!(%error, "cannot read all committed offsets; the catalog keeps the previous ones");
                    bucket.store.get_catalog(previous).await?.offsets
                }
                None => return Err(error.into()),
            },
        };
        let export =
            self.client.export().await.map_err(|e| RequestError::quorum("export the metadata", &e))?;
        let key = CatalogKey { created_ms: export.wall_ms, revision: export.revision };
        bucket.store.put_catalog(key, Catalog { snapshot: export.bytes.into(), offsets }).await?;
        let mut health = bucket.health.lock();
        health.catalog = health.catalog.max(Some(key));
        Ok(key)
    }

    async fn all_offsets(&self, bucket: &Bucket) -> Result<Bytes, RequestError> {
        // They might be in neither the coordinators' responses nor the later snapshot.
        if !bucket.pending_groups.lock().is_empty() {
            return Err(RequestError::not_ready("committed offsets are being restored"));
        }
        let ctx = RequestContext::anonymous(Listener::GRPC, Deadline::within(OFFSETS_TIMEOUT));
        // The offsets topic is created with the first group.
        let partitions = self.topic(OFFSETS_TOPIC).map_or(0, |topic| topic.count.get());
        let requests = stream::iter(0..partitions).map(|index| self.export_offsets(&ctx, index));
        let groups: Vec<GroupOffsets> = requests.buffered(CONCURRENCY).try_concat().await?;
        let encoded = postcard::to_stdvec(&groups);
        encoded
            .map(Bytes::from)
            .map_err(|e| RequestError::internal("encode committed offsets", &e.to_string()))
    }
}
