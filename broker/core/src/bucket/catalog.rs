//! Writes the catalog: a snapshot of the quorum, and the committed offsets of all groups.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    audit::Change,
    deadline::Deadline,
    error::RequestError,
};
use tidemill_metadata::State;
use tidemill_offload::{Catalog, CatalogKey, StoreError};
use tidemill_partition_log::tier;
use tidemill_types::{ErrorCode, OFFSETS_TOPIC, restore::GroupOffsets};

use super::{Bucket, Offload, unchanged};

/// Coordinators that are asked at once.
const CONCURRENCY: usize = 8;
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(30);

/// What a catalog may lack.
#[derive(Clone, Copy, Default)]
pub(super) struct Allow {
    /// An unavailable coordinator does not hold the catalog up: it gets the previous one's offsets.
    pub(super) old_offsets: bool,
    /// It is written even if the output of a compaction is not uploaded yet.
    pub(super) pending_compaction: bool,
    /// The newest catalog stands for it if nothing has changed since.
    pub(super) unchanged: bool,
}

/// Why no catalog was written.
#[derive(Debug, thiserror::Error)]
pub(super) enum CatalogError {
    /// O7: the compacted ledgers of this partition are not uploaded yet.
    #[error("the catalog waits until the compacted ledgers of {0} are uploaded")]
    Deferred(String),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Cluster(#[from] RequestError),
}

impl Offload {
    /// Writes a catalog and a recovery point now, so that a restore includes everything that was written and committed before
    /// the call.
    ///
    /// # Errors
    /// `UNSUPPORTED` without a bucket, the store's error, or `NOT_READY` while a coordinator is unavailable
    /// or records are being uploaded.
    pub fn write_catalog<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<CatalogKey, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            let bucket = self.writable_bucket()?;
            let audit = ctx.audit(Change::cluster("write catalog")).await;
            let written = ctx.deadline.bound(self.upload_catalog(bucket, Allow::default())).await;
            let key = written.map_err(|_| RequestError::deadline_unknown())?.map_err(|error| match error {
                CatalogError::Deferred(_) => RequestError::new(ErrorCode::NotReady, error.to_string()),
                CatalogError::Store(e) => {
                    RequestError::new(e.code(), format!("cannot write the catalog: {e}"))
                }
                CatalogError::Cluster(e) => e,
            });
            let key = audit.finish(key).await?;
            bucket.request_point(ctx.deadline).await?;
            Ok(key)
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

    pub(super) async fn upload_catalog(
        &self,
        bucket: &Bucket,
        allow: Allow,
    ) -> Result<CatalogKey, CatalogError> {
        let _writing = bucket.writing.lock().await;
        // The stamp is replaced only in a prefix that the cluster has claimed.
        bucket.store.probe().await?;
        let offsets = match self.all_offsets().await {
            Ok(offsets) => offsets,
            Err(error) => match bucket.store.latest_catalog().await?.filter(|_| allow.old_offsets) {
                Some(previous) => {
                    tracing::warn!(%error, "cannot read all committed offsets; the catalog keeps the previous ones");
                    bucket.store.get_catalog(previous).await?.offsets
                }
                None => return Err(error.into()),
            },
        };
        // Before the export, which must be at least as new.
        let newest = bucket.store.latest_catalog().await?;
        let export = self
            .metadata
            .client()
            .export()
            .await
            .map_err(|e| RequestError::quorum("export the metadata", &e))?;
        let state = State::decode(&export.bytes)
            .map_err(|e| RequestError::internal("decode the exported metadata", &e.to_string()))?;
        let pending = pending_compaction(&state);
        let digest = unchanged::digest_of(&state)
            .map_err(|e| RequestError::internal("compare the metadata with the catalog", &e.to_string()))?;
        let digest = unchanged::extend(digest, &offsets);
        // The objects of a purged topic are deleted only after a catalog that is newer than the cleaner's sight of them.
        let has_purged = state.garbage().any(|garbage| state.topic(garbage.key.partition.topic).is_none());
        drop(state);
        self.ownership.logs().tier.hold_compaction(pending.is_some() && !allow.pending_compaction);
        match pending {
            Some(partition) if allow.pending_compaction => {
                tracing::warn!(
                    partition,
                    "compacted ledgers are still not uploaded; a restore from this catalog would lack their records"
                );
            }
            Some(partition) => return Err(CatalogError::Deferred(partition)),
            None => {}
        }
        if allow.unchanged && !has_purged {
            let same = bucket.health.lock().unchanged.confirm_catalog(newest, digest, export.wall_ms);
            if let Some(key) = same {
                return Ok(key);
            }
        }
        if let Some(fence) = &bucket.fence {
            fence.renew(&bucket.store).await?;
        }
        let mut key = CatalogKey::new(export.wall_ms, export.revision);
        if let Some(newest) = newest {
            key = key.after(newest);
        }
        bucket.store.put_catalog(key, Catalog { snapshot: export.bytes.into(), offsets }).await?;
        let mut health = bucket.health.lock();
        health.catalog = health.catalog.max(Some(key));
        health.unchanged.catalog = Some((key, digest));
        Ok(key)
    }

    async fn all_offsets(&self) -> Result<Bytes, RequestError> {
        let encoded = postcard::to_vec(&self.committed_offsets().await?);
        encoded
            .map(Bytes::from)
            .map_err(|e| RequestError::internal("encode committed offsets", &e.to_string()))
    }

    pub(super) async fn committed_offsets(&self) -> Result<Vec<GroupOffsets>, RequestError> {
        // They might be in neither the coordinators' responses nor the later snapshot.
        if self.groups.restoring.is_pending() {
            return Err(RequestError::not_ready("committed offsets are being restored"));
        }
        let ctx = RequestContext::system(Deadline::within(OFFSETS_TIMEOUT));
        // The offsets topic is created with the first group.
        let partitions = self.metadata.topic(OFFSETS_TOPIC).map_or(0, |topic| topic.count.get());
        let requests = stream::iter(0..partitions).map(|index| self.groups.export_offsets(&ctx, index));
        requests.buffered(CONCURRENCY).try_concat().await
    }
}

/// O7: a partition whose offloaded ledgers were replaced by a compaction, and whose new ledgers are not uploaded yet. A restore
/// would end it before them. The previous catalog still names the old objects, and they are not deleted while it is the newest.
fn pending_compaction(state: &State) -> Option<String> {
    owed_upload(state).or_else(|| unuploaded_output(state))
}

/// O12: a partition that owes the bucket a ledger. Nothing else shows that if its topic is not offloaded.
pub(super) fn owed_upload(state: &State) -> Option<String> {
    let with_garbage: BTreeSet<_> = state.garbage().map(|g| g.key.partition).collect();
    with_garbage.into_iter().find_map(|id| {
        let topic = state.topic(id.topic).filter(|topic| !tier::is_enabled(&topic.config))?;
        state.tier_record(id).owed(&state.partition(id)?.chain)?;
        Some(format!("{}/{}", topic.name, id.index))
    })
}

fn unuploaded_output(state: &State) -> Option<String> {
    // An abandoned upload has no size.
    let with_garbage: BTreeSet<_> =
        state.garbage().filter(|g| g.bytes > 0).map(|g| g.key.partition).collect();
    with_garbage.into_iter().find_map(|id| {
        let topic = state.topic(id.topic).filter(|topic| tier::is_enabled(&topic.config))?;
        let (chain, objects) = (&state.partition(id)?.chain, state.tier_record(id));
        let first = chain.iter().position(|e| {
            objects.segment(e.ledger).is_none() && state.ledger(e.ledger).is_some_and(|l| l.records > Some(0))
        })?;
        // Only a ledger that was rewritten is newer than one after it.
        let is_output = chain[first..].iter().any(|later| later.ledger < chain[first].ledger);
        is_output.then(|| format!("{}/{}", topic.name, id.index))
    })
}
