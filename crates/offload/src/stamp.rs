//! The objects that tell a cluster from a copy of its disks, which has the same cluster ID.

use bytes::{Buf, BufMut, Bytes};
use futures::future::BoxFuture;

use crate::{
    Store, StoreError,
    format::{self, Magic},
};

const WRITER: &str = "writer";
const CONFLICT: &str = "conflict";
const MAGIC: &Magic = b"TMWRITR\x01";
/// The format with a renewal interval.
const RENEWED_MAGIC: &Magic = b"TMWRITR\x02";

/// Describes the deployment that last wrote a catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// A random number that the deployment stored in its metadata first.
    pub token: u64,
    /// Grows with each restore of the metadata quorum from a backup.
    pub generation: u64,
    /// The time between two renewals, in milliseconds. `None` if the stamp changes only with each catalog.
    pub renewal_ms: Option<u64>,
    /// Where the deployment runs, such as the addresses of its quorum. None of them has a line feed.
    pub sites: Vec<String>,
}

impl Store {
    /// The stamp in the cluster's own prefix.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`].
    pub fn stamp(&self) -> BoxFuture<'_, Result<Option<Stamp>, StoreError>> {
        Box::pin(async move {
            let Some(bytes) = self.get_if_exists(WRITER).await? else { return Ok(None) };
            let is_renewed = bytes.starts_with(RENEWED_MAGIC);
            let mut body = format::unframe(if is_renewed { RENEWED_MAGIC } else { MAGIC }, WRITER, &bytes)?;
            let (Ok(token), Ok(generation), Ok(renewal_ms)) =
                (body.try_get_u64(), body.try_get_u64(), is_renewed.then(|| body.try_get_u64()).transpose())
            else {
                return Err(StoreError::corrupt(WRITER, "it is truncated"));
            };
            let sites = String::from_utf8_lossy(&body).lines().map(str::to_owned).collect();
            Ok(Some(Stamp { token, generation, renewal_ms, sites }))
        })
    }

    /// Replaces the stamp.
    ///
    /// # Errors
    /// The store's error. The stamp may be replaced.
    pub fn put_stamp<'a>(&'a self, stamp: &'a Stamp) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let mut body = Vec::new();
            body.put_u64(stamp.token);
            body.put_u64(stamp.generation);
            if let Some(renewal_ms) = stamp.renewal_ms {
                body.put_u64(renewal_ms);
            }
            let magic = if stamp.renewal_ms.is_some() { RENEWED_MAGIC } else { MAGIC };
            body.put_slice(stamp.sites.join("\n").as_bytes());
            self.writable().await?.0.put(WRITER, format::frame(magic, vec![body.into()])).await
        })
    }

    /// Whether another deployment of this cluster has reported that it also needs the prefix.
    ///
    /// # Errors
    /// The store's error.
    pub fn has_conflict(&self) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move { Ok(self.get_if_exists(CONFLICT).await?.is_some()) })
    }

    /// Reports that to the deployment that has the stamp. It does not need the claim.
    ///
    /// # Errors
    /// The store's error.
    pub fn report_conflict(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let bucket = self.own().filter(|_| self.is_writable()).ok_or(StoreError::ReadOnly)?;
            if self.has_conflict().await? {
                return Ok(());
            }
            let text = "Two copies of this cluster have used this prefix. No records are deleted while this object exists.\n";
            bucket.put(CONFLICT, vec![Bytes::from_static(text.as_bytes())]).await
        })
    }

    async fn get_if_exists(&self, key: &str) -> Result<Option<Bytes>, StoreError> {
        let Some(bucket) = self.own() else { return Ok(None) };
        match bucket.get(key, None).await {
            Err(StoreError::NotFound(_)) => Ok(None),
            fetched => Ok(Some(fetched?.bytes)),
        }
    }
}
