//! Tiered storage: what all partitions of a broker share. The protocol is in `docs/protocol/offload.md`, whose rules are named
//! O1 to O12 here. The part that runs for each partition is `partition::offloader`.

mod cleaner;
mod config;
mod hold;
mod lookup;
mod lost;
pub mod manifest;
pub mod plan;
pub mod restore;
mod source;
mod space;
mod status;
mod waits;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering},
};

use parking_lot::Mutex;
use tidemill_ledger::MetaError;
use tidemill_offload::{BlockCache, ObjectKey, ObjectReader, ObjectRef, Store, StoreError};
use tidemill_pack::PACK_LEVEL;
use tidemill_types::{
    BookieId, PartitionId, TopicConfig,
    meta::{Answer, PartitionView, Query, TierAnswer, TierQuery},
    tier::{TIER_LEVEL, TierKey, TierRecord, TierSegment},
};
use tokio::sync::Semaphore;

pub use self::{
    cleaner::Leftover,
    config::{LocalTime, Policy, TierConfig, is_enabled},
    status::{OffloadError, TierCounters, TierStatus},
};
pub(crate) use self::{config::millis, source::TieredSource};
use self::{lookup::Manifests, space::Space, waits::Waits};
use crate::{FetchError, PartitionMeta};

/// Partitions whose offloader reads the metadata at the same time.
const CHECKS: usize = 16;

/// The object storage of a broker.
#[derive(Clone)]
pub struct Bucket {
    /// The store.
    pub store: Store,
    /// The cache through which all reads go.
    pub cache: BlockCache,
    /// Limits and times.
    pub config: TierConfig,
}

impl Bucket {
    pub(crate) fn reader(&self, partition: PartitionId, segment: &TierSegment) -> ObjectReader {
        let o = segment.object;
        let object = ObjectRef { size: o.size, footer_len: o.footer_len, footer_crc: o.checksum };
        self.cache.open(&self.store, object_key(segment.key(partition)), object)
    }
}

/// Why an operation on the tier failed.
#[derive(Debug, thiserror::Error)]
pub enum TierError {
    /// The object store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The metadata quorum failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// A manifest is not what the metadata describes.
    #[error("manifest {0} is damaged: {1}")]
    Manifest(uuid::Uuid, String),
    /// The ledger or the partition has left the metadata since it was looked up.
    #[error("the partition's ledgers have changed")]
    Changed,
    /// The broker was started without a bucket.
    #[error(
        "the records are in object storage, but this broker has none configured; start it with --offload"
    )]
    NoBucket,
}

impl From<TierError> for FetchError {
    fn from(error: TierError) -> Self {
        match error {
            // Readers start over with the current chain, which also gives the real log start.
            TierError::Changed => Self::Trimmed { log_start: tidemill_types::Offset(0) },
            error => Self::Unavailable(error.to_string()),
        }
    }
}

/// The tier as one broker sees it. It exists without a bucket too, because the metadata may still name objects.
pub struct Tier {
    meta: Arc<dyn PartitionMeta>,
    bucket: Option<Bucket>,
    /// The highest feature level that the cluster is known to have. It is never lowered.
    level: AtomicU32,
    compaction_held: AtomicBool,
    holds: hold::Holds,
    manifests: Manifests,
    waits: Waits,
    space: Mutex<Space>,
    counters: TierCounters,
    pub(crate) checks: Semaphore,
    pub(crate) uploads: Semaphore,
    pub(crate) verifications: Semaphore,
}

impl Tier {
    pub(crate) fn new(meta: Arc<dyn PartitionMeta>, bucket: Option<Bucket>) -> Arc<Self> {
        let uploads = bucket.as_ref().map_or(1, |b| b.config.uploads.max(1));
        Arc::new(Self {
            meta,
            uploads: Semaphore::new(uploads),
            verifications: Semaphore::new(uploads),
            compaction_held: AtomicBool::new(false),
            holds: hold::Holds::default(),
            bucket,
            level: AtomicU32::new(0),
            manifests: Manifests::default(),
            waits: Waits::default(),
            space: Mutex::default(),
            counters: TierCounters::default(),
            checks: Semaphore::new(CHECKS),
        })
    }

    /// What offloading has done since the start, over all partitions.
    #[must_use]
    pub fn counters(&self) -> &TierCounters {
        &self.counters
    }

    /// O7: while a catalog waits for the output of compactions to be uploaded, offloaded topics start no further ones.
    pub fn hold_compaction(&self, held: bool) {
        self.compaction_held.store(held, Ordering::Relaxed);
    }

    pub(crate) fn holds_compaction_of(&self, topic: &TopicConfig) -> bool {
        (self.compaction_held.load(Ordering::Relaxed) || self.holds_history()) && is_enabled(topic)
    }

    pub(crate) fn bucket(&self) -> Result<&Bucket, TierError> {
        self.bucket.as_ref().ok_or(TierError::NoBucket)
    }

    /// The bucket, unless the cluster only reads the objects that it was restored from.
    #[must_use]
    pub fn writable(&self) -> Option<&Bucket> {
        self.bucket.as_ref().filter(|bucket| bucket.store.is_writable())
    }

    /// The cluster's feature level. The quorum is asked only while it is not known to be `wanted` or more.
    pub(crate) async fn level(&self, wanted: u32) -> Result<u32, MetaError> {
        if self.level.load(Ordering::Relaxed) < wanted {
            let Answer::Cluster(info) = self.meta.query(Query::Cluster).await? else {
                return Err(unexpected());
            };
            self.level.fetch_max(info.feature_level, Ordering::Relaxed);
        }
        Ok(self.level.load(Ordering::Relaxed))
    }

    /// Whether the cluster's feature level allows offloading. An older quorum cannot even decode the queries.
    pub(crate) async fn is_supported(&self) -> Result<bool, MetaError> {
        Ok(self.level(TIER_LEVEL).await? >= TIER_LEVEL)
    }

    /// Whether the cluster's feature level allows packed entries in objects.
    pub(crate) async fn may_pack(&self) -> Result<bool, MetaError> {
        Ok(self.level(PACK_LEVEL).await? >= PACK_LEVEL)
    }

    pub(crate) fn known_supported(&self) -> bool {
        self.level.load(Ordering::Relaxed) >= TIER_LEVEL
    }

    /// A linearizable read of a partition and its objects. `None` if it does not exist.
    pub(crate) async fn read(
        &self,
        id: PartitionId,
    ) -> Result<Option<(PartitionView, TierRecord)>, MetaError> {
        if !self.is_supported().await? {
            return Ok(self.meta.partition(id).await?.map(|view| (view, TierRecord::empty(id))));
        }
        match self.meta.query(Query::Tier(TierQuery::Partition(id))).await? {
            Answer::Tier(TierAnswer::Partition(found)) => Ok(found),
            _ => Err(unexpected()),
        }
    }

    /// The bookies that are short of space.
    pub(crate) fn full_bookies(&self, config: &TierConfig) -> Arc<[BookieId]> {
        let table = self.meta.bookies().borrow().clone();
        self.space.lock().full(table, config.min_free_bytes)
    }

    pub(crate) fn draining_bookies(&self) -> Vec<BookieId> {
        let table = self.meta.bookies().borrow().clone();
        table.iter().filter(|b| b.state == tidemill_types::BookieState::Draining).map(|b| b.id).collect()
    }
}

fn unexpected() -> MetaError {
    MetaError::Unavailable("unexpected response".to_owned())
}

fn object_key(TierKey { partition, ledger, id }: TierKey) -> ObjectKey {
    match ledger {
        Some(ledger) => ObjectKey::Ledger { partition, ledger, attempt: id },
        None => ObjectKey::Manifest { partition, id },
    }
}

pub(crate) fn tier_key(key: ObjectKey) -> TierKey {
    match key {
        ObjectKey::Ledger { partition, ledger, attempt } => {
            TierKey { partition, ledger: Some(ledger), id: attempt }
        }
        ObjectKey::Manifest { partition, id } => TierKey { partition, ledger: None, id },
    }
}
