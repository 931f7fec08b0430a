//! A cluster's objects: its own prefix, and the prefixes that it was restored from.

use std::{
    fmt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
    stream::BoxStream,
};
use tidemill_runtime::Pace;
use tidemill_types::{ClusterId, LedgerId, PartitionId};
use uuid::Uuid;

use crate::{
    LedgerInfo, LedgerWriter, Listed, Location, ObjectInfo, ObjectKey, ObjectRef, Operation, StoreConfig,
    StoreError, StoreStats, backend,
    bucket::Bucket,
    format::{self, Footer, MANIFEST_MAGIC, TRAILER_LEN},
    key,
};

/// The object that names the cluster which owns a prefix.
const OWNER: &str = "owner";
const OWNER_TEXT: &str = "tidemill cluster ";

/// A prefix that a cluster was restored from. It is only read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The prefix.
    pub location: Location,
    /// Ledgers with a lower id are stored there, or in an older source.
    pub next_ledger: LedgerId,
}

/// Compares a prefix with the cluster's metadata, before the store first writes to it.
pub trait Guard: Send + Sync {
    /// Fails if the cluster must not write to the prefix. `is_claimed` is false if the prefix has no owner yet.
    fn check<'a>(&'a self, store: &'a Store, is_claimed: bool) -> BoxFuture<'a, Result<(), StoreError>>;
}

/// A cluster's objects. Clones share their connections, counters and rate limit.
#[derive(Clone)]
pub struct Store(Arc<Inner>);

struct Inner {
    own: Option<Bucket>,
    /// `None` if the store is only read.
    cluster: Option<ClusterId>,
    /// Oldest first.
    sources: Vec<(Bucket, LedgerId)>,
    /// The latest successful check found this cluster as the owner.
    claimed: AtomicBool,
    /// See [`Store::suspend`].
    suspended: AtomicBool,
    guard: OnceLock<Box<dyn Guard>>,
    /// The rate limits of uploads and of verifications.
    pace: Option<(Pace, Pace)>,
    stats: Arc<StoreStats>,
}

impl Store {
    /// Opens the store of a cluster without sending a request. It writes only to `own`, and only once it has claimed that prefix.
    /// `sources` are given oldest first.
    ///
    /// # Errors
    /// [`StoreError::Config`], for example if the credentials are missing.
    pub fn open(
        config: &StoreConfig,
        cluster: ClusterId,
        own: Option<&Location>,
        sources: &[Source],
    ) -> Result<Self, StoreError> {
        if let Some(own) = own
            && let Some(source) = sources.iter().find(|source| source.location.overlaps(own))
        {
            return Err(StoreError::Config(format!(
                "cannot offload to {own}: it overlaps {}, which the cluster is restored from and never changes",
                source.location
            )));
        }
        Self::connect(config, Some(cluster), own, sources)
    }

    /// Opens a prefix for reading only, without sending a request.
    ///
    /// # Errors
    /// [`StoreError::Config`].
    pub fn open_read_only(config: &StoreConfig, location: &Location) -> Result<Self, StoreError> {
        Self::connect(config, None, Some(location), &[])
    }

    fn connect(
        config: &StoreConfig,
        cluster: Option<ClusterId>,
        own: Option<&Location>,
        sources: &[Source],
    ) -> Result<Self, StoreError> {
        let stats = Arc::<StoreStats>::default();
        let bucket = |location: &Location, create| -> Result<Bucket, StoreError> {
            let backend = backend::connect(location, config, create)?;
            Ok(Bucket { location: location.clone(), backend, stats: stats.clone() })
        };
        let sources = sources.iter().map(|s| Ok((bucket(&s.location, false)?, s.next_ledger)));
        let sources = sources.collect::<Result<_, StoreError>>()?;
        let own = own.map(|location| bucket(location, cluster.is_some())).transpose()?;
        let rate = config.upload_bytes_per_second;
        let pace = (rate > 0).then(|| (Pace::new(rate), Pace::new(rate.saturating_mul(2))));
        let (claimed, guard) = (AtomicBool::new(false), OnceLock::new());
        Ok(Self(Arc::new(Inner {
            own,
            cluster,
            sources,
            claimed,
            suspended: AtomicBool::new(false),
            guard,
            pace,
            stats,
        })))
    }

    /// Sets the guard, unless the store has one.
    #[must_use]
    pub fn guarded_by(self, guard: impl Guard + 'static) -> Self {
        self.0.guard.get_or_init(|| Box::new(guard));
        self
    }

    #[cfg(feature = "test-util")]
    pub(crate) fn on(location: Location, backend: Arc<dyn backend::Backend>, cluster: ClusterId) -> Self {
        let stats = Arc::<StoreStats>::default();
        let own = Some(Bucket { location, backend, stats: stats.clone() });
        let (claimed, guard) = (AtomicBool::new(false), OnceLock::new());
        Self(Arc::new(Inner {
            own,
            cluster: Some(cluster),
            sources: Vec::new(),
            claimed,
            suspended: AtomicBool::new(false),
            guard,
            pace: None,
            stats,
        }))
    }

    /// False for a restored cluster that has no prefix of its own.
    #[must_use]
    pub fn is_writable(&self) -> bool {
        self.0.own.is_some() && self.0.cluster.is_some()
    }

    /// The cluster's own prefix.
    #[must_use]
    pub fn location(&self) -> Option<&Location> {
        self.0.own.as_ref().map(|bucket| &bucket.location)
    }

    /// The counters of requests and bytes.
    #[must_use]
    pub fn stats(&self) -> &Arc<StoreStats> {
        &self.0.stats
    }

    /// The cluster that owns the prefix, if one does.
    ///
    /// # Errors
    /// The store's error.
    pub fn owner(&self) -> BoxFuture<'_, Result<Option<ClusterId>, StoreError>> {
        Box::pin(async move {
            match self.own() {
                Some(bucket) => owner_of(bucket).await,
                None => Ok(None),
            }
        })
    }

    /// Checks that the store responds and that the prefix is this cluster's, and claims a prefix that has no owner. Without a
    /// prefix of its own, it checks the newest source.
    ///
    /// # Errors
    /// The store's error, [`StoreError::PrefixInUse`], or the error of the [`Guard`].
    pub fn probe(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let (Some(bucket), Some(cluster)) = (self.own(), self.0.cluster) else {
                let Some(bucket) = self.all_buckets().next() else { return Ok(()) };
                return owner_of(bucket)
                    .await?
                    .map(drop)
                    .ok_or_else(|| StoreError::NotFound(OWNER.to_owned()));
            };
            let mut owner = owner_of(bucket).await?;
            if owner != Some(cluster) {
                self.0.claimed.store(false, Relaxed);
            }
            if let Some(guard) = self.0.guard.get()
                && owner.is_none_or(|owner| owner == cluster)
                && !self.0.claimed.load(Relaxed)
            {
                guard.check(self, owner.is_some()).await?;
            }
            if owner.is_none() {
                let text = Bytes::from(format!("{OWNER_TEXT}{cluster}\n"));
                self.0.stats.count(Operation::Put, bucket.backend.create(OWNER, text).await)?;
                owner = owner_of(bucket).await?;
            }
            let owner = owner.ok_or_else(|| StoreError::NotFound(OWNER.to_owned()))?;
            self.0.claimed.store(owner == cluster, Relaxed);
            if owner == cluster {
                self.0.suspended.store(false, Relaxed);
                return Ok(());
            }
            Err(StoreError::PrefixInUse { location: bucket.location.to_string(), owner: owner.to_string() })
        })
    }

    /// Stops all writes and deletions until a [probe](Self::probe) succeeds, which asks the [`Guard`] again.
    pub fn revoke_claim(&self) {
        self.0.claimed.store(false, Relaxed);
    }

    /// Revokes the claim, and tells background work not to attempt any write until a [probe](Self::probe) succeeds.
    pub fn suspend(&self) {
        self.revoke_claim();
        self.0.suspended.store(true, Relaxed);
    }

    /// Whether writes are [suspended](Self::suspend).
    #[must_use]
    pub fn is_suspended(&self) -> bool {
        self.0.suspended.load(Relaxed)
    }

    /// Starts the upload of a ledger. Nothing is sent until a part is full or the writer finishes.
    #[must_use]
    pub fn write_ledger(&self, info: LedgerInfo) -> LedgerWriter {
        LedgerWriter::new(self.clone(), info)
    }

    /// Writes a manifest and reads it back.
    ///
    /// # Errors
    /// The store's error. The object may exist.
    pub fn put_manifest(
        &self,
        partition: PartitionId,
        id: Uuid,
        body: Bytes,
    ) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let (bucket, _) = self.writable().await?;
            let key = ObjectKey::Manifest { partition, id }.to_string();
            bucket.put(&key, format::frame(MANIFEST_MAGIC, vec![body.clone()])).await?;
            if format::unframe(MANIFEST_MAGIC, &key, &bucket.get(&key, None).await?.bytes)? == body {
                Ok(())
            } else {
                Err(StoreError::corrupt(&key, "it differs from what was written"))
            }
        })
    }

    /// Reads a manifest from the cluster's own prefix, or from one that it was restored from.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`].
    pub fn get_manifest(&self, partition: PartitionId, id: Uuid) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            let key = ObjectKey::Manifest { partition, id }.to_string();
            let buckets: Vec<&Bucket> = self.all_buckets().collect();
            for bucket in buckets {
                match bucket.get(&key, None).await {
                    Err(StoreError::NotFound(_)) => {}
                    fetched => return format::unframe(MANIFEST_MAGIC, &key, &fetched?.bytes),
                }
            }
            Err(StoreError::NotFound(key))
        })
    }

    /// The ledgers and manifests of one partition or of all, in any order. Only the cluster's own prefix is listed.
    pub fn list(&self, partition: Option<PartitionId>) -> BoxStream<'static, Result<Listed, StoreError>> {
        let Some(bucket) = self.own() else { return futures::stream::empty().boxed() };
        let items = bucket.list(&partition.map_or_else(|| key::DATA.to_owned(), key::folder_of));
        let listed = items.try_filter_map(|item| {
            let key = ObjectKey::parse(&item.key);
            ready(Ok(key.map(|key| Listed { key, size: item.size, modified_ms: item.modified_ms })))
        });
        listed.boxed()
    }

    /// Deletes objects from the cluster's own prefix. Keys that are not there are skipped, including those of a source.
    ///
    /// # Errors
    /// The store's error. Some objects may be deleted.
    pub fn delete<'a>(&'a self, keys: &'a [ObjectKey]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            if keys.is_empty() || !self.is_writable() {
                return Ok(());
            }
            let names: Vec<String> = keys.iter().map(ToString::to_string).collect();
            self.writable().await?.0.delete(names).await
        })
    }

    /// Describes a listed ledger from the object alone.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`].
    pub fn inspect(
        &self,
        key: ObjectKey,
        size: u64,
    ) -> BoxFuture<'_, Result<(ObjectInfo, ObjectRef), StoreError>> {
        Box::pin(async move {
            let name = key.to_string();
            let start =
                size.checked_sub(TRAILER_LEN).ok_or_else(|| StoreError::corrupt(&name, "it is truncated"))?;
            let trailer = self.bucket_of(key)?.get(&name, Some(start..size)).await?.bytes;
            let object = ObjectRef::from_trailer(&name, size, &trailer)?;
            Ok((self.footer(key, object).await?.info, object))
        })
    }

    /// Downloads bytes of an object in the cluster's own prefix, without a cache or a check. Benchmarks use it as their baseline.
    ///
    /// # Errors
    /// The store's error.
    pub fn download(
        &self,
        key: ObjectKey,
        range: std::ops::Range<u64>,
    ) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            let name = key.to_string();
            let bucket = self.own().ok_or_else(|| StoreError::NotFound(name.clone()))?;
            Ok(bucket.get(&name, Some(range)).await?.bytes)
        })
    }

    pub(crate) async fn footer(&self, key: ObjectKey, object: ObjectRef) -> Result<Footer, StoreError> {
        let name = key.to_string();
        let fetched = self.bucket_of(key)?.get(&name, Some(object.tail(&name)?)).await?;
        if fetched.size != object.size {
            return Err(StoreError::corrupt(
                &name,
                format!("it has {} bytes, not {}", fetched.size, object.size),
            ));
        }
        Footer::decode(key, object, &fetched.bytes)
    }

    pub(crate) fn own(&self) -> Option<&Bucket> {
        self.0.own.as_ref()
    }

    /// Newest first.
    fn all_buckets(&self) -> impl Iterator<Item = &Bucket> {
        self.own().into_iter().chain(self.0.sources.iter().rev().map(|(bucket, _)| bucket))
    }

    /// Where a ledger is stored.
    pub(crate) fn bucket_of(&self, key: ObjectKey) -> Result<&Bucket, StoreError> {
        let ObjectKey::Ledger { ledger, .. } = key else {
            return Err(StoreError::Invalid(format!("{key} is not a ledger")));
        };
        let source = self.0.sources.iter().find(|(_, next)| ledger < *next).map(|(bucket, _)| bucket);
        source.or(self.own()).ok_or_else(|| StoreError::Config(format!("no bucket is configured for {key}")))
    }

    /// Every write and deletion goes through this, so none reaches the prefix of another cluster.
    pub(crate) async fn writable(&self) -> Result<(&Bucket, ClusterId), StoreError> {
        let own = self.own().zip(self.0.cluster).ok_or(StoreError::ReadOnly)?;
        if !self.0.claimed.load(Relaxed) {
            self.probe().await?;
        }
        Ok(own)
    }

    pub(crate) async fn throttle(&self, bytes: usize) {
        if let Some((pace, _)) = &self.0.pace {
            pace.wait(bytes).await;
        }
    }

    pub(crate) async fn throttle_verification(&self, bytes: usize) {
        if let Some((_, pace)) = &self.0.pace {
            pace.wait(bytes).await;
        }
    }
}

async fn owner_of(bucket: &Bucket) -> Result<Option<ClusterId>, StoreError> {
    let bytes = match bucket.get(OWNER, None).await {
        Err(StoreError::NotFound(_)) => return Ok(None),
        fetched => fetched?.bytes,
    };
    let id =
        str::from_utf8(&bytes).ok().and_then(|text| text.strip_prefix(OWNER_TEXT)?.trim_end().parse().ok());
    id.map(Some).ok_or_else(|| StoreError::corrupt(OWNER, "it does not name a cluster"))
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Store").field(&self.location()).finish()
    }
}
