//! Recovery points: the consistent states that a restore returns to.

use std::fmt;

use bytes::Bytes;
use futures::{TryStreamExt, future::BoxFuture};
use tidemill_types::Revision;

use crate::{
    Store, StoreError,
    backend::MAX_WHOLE_OBJECT,
    catalog::sort_time,
    format::{self, Magic},
};

const FOLDER: &str = "recovery";
const MAGIC: &Magic = b"TMPOINT\x01";
/// Older ones stay for a while, because a restore may be reading one.
const KEPT: usize = 5;

/// Identifies a recovery point. Those that were saved later sort last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PointKey {
    /// The quorum's time in the metadata that the objects were looked up in, in milliseconds since the Unix epoch. It is later
    /// if that time has been lowered.
    pub saved_ms: i64,
    /// The revision of that metadata.
    pub revision: Revision,
    /// The time that a restore returns to, in milliseconds since the Unix epoch.
    pub time_ms: i64,
}

impl PointKey {
    /// Makes it sort after `earlier`, even if that has a later time. `earlier` MUST have existed before the metadata was read.
    #[must_use]
    pub fn after(self, earlier: Self) -> Self {
        let saved_ms = sort_time((self.saved_ms, self.revision), (earlier.saved_ms, earlier.revision));
        Self { saved_ms, ..self }
    }

    pub(crate) fn parse(path: &str) -> Option<Self> {
        let name = path.strip_prefix(FOLDER)?.strip_prefix('/')?.strip_suffix(".point")?;
        let [saved_ms, revision, time_ms] = name.split('-').collect::<Vec<_>>()[..] else { return None };
        let key = Self {
            saved_ms: saved_ms.parse().ok()?,
            revision: Revision(revision.parse().ok()?),
            time_ms: time_ms.parse().ok()?,
        };
        (key.to_string() == path).then_some(key)
    }
}

impl fmt::Display for PointKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{FOLDER}/{:020}-{:020}-{:020}.point", self.saved_ms, self.revision.0, self.time_ms)
    }
}

impl Store {
    /// Writes a recovery point, and deletes all but the newest few. A failed deletion is logged and is not an error.
    ///
    /// # Errors
    /// The store's error. The object may exist.
    pub fn put_point(&self, key: PointKey, body: Bytes) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let (bucket, _) = self.writable().await?;
            if body.len() as u64 + 12 > MAX_WHOLE_OBJECT {
                return Err(StoreError::Invalid("the recovery point is larger than 2 GiB".to_owned()));
            }
            bucket.put(&key.to_string(), format::frame(MAGIC, vec![body])).await?;
            let cleanup = async {
                let all = self.points().await?;
                let old: Vec<String> = all.iter().rev().skip(KEPT).map(ToString::to_string).collect();
                self.prune(old).await
            };
            if let Err(error) = cleanup.await {
                tracing::warn!(%error, "cannot delete old recovery points; will retry after the next one");
            }
            Ok(())
        })
    }

    /// The newest recovery point in the cluster's own prefix.
    ///
    /// # Errors
    /// The store's error.
    pub fn latest_point(&self) -> BoxFuture<'_, Result<Option<PointKey>, StoreError>> {
        Box::pin(async move { Ok(self.points().await?.pop()) })
    }

    /// Reads a recovery point. This crate does not interpret it.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`].
    pub fn get_point(&self, key: PointKey) -> BoxFuture<'_, Result<Bytes, StoreError>> {
        Box::pin(async move {
            let name = key.to_string();
            let bucket = self.own().ok_or_else(|| StoreError::NotFound(name.clone()))?;
            format::unframe(MAGIC, &name, &bucket.get(&name, None).await?.bytes)
        })
    }

    /// Oldest first.
    async fn points(&self) -> Result<Vec<PointKey>, StoreError> {
        let Some(bucket) = self.own() else { return Ok(Vec::new()) };
        let (mut items, mut keys) = (bucket.list(FOLDER), Vec::new());
        while let Some(item) = items.try_next().await? {
            keys.extend(PointKey::parse(&item.key));
        }
        keys.sort_unstable();
        Ok(keys)
    }
}
