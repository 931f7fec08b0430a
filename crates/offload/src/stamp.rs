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

/// Describes the deployment that last wrote a catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// A random number that the deployment stored in its metadata first.
    pub token: u64,
    /// Grows with each restore of the metadata quorum from a backup.
    pub generation: u64,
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
            let mut body = format::unframe(MAGIC, WRITER, &bytes)?;
            let (Ok(token), Ok(generation)) = (body.try_get_u64(), body.try_get_u64()) else {
                return Err(StoreError::corrupt(WRITER, "it is truncated"));
            };
            let sites = String::from_utf8_lossy(&body).lines().map(str::to_owned).collect();
            Ok(Some(Stamp { token, generation, sites }))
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
            body.put_slice(stamp.sites.join("\n").as_bytes());
            self.writable().await?.0.put(WRITER, format::frame(MAGIC, vec![body.into()])).await
        })
    }

    /// Whether another deployment of this cluster has reported that it also needs the prefix.
    ///
    /// # Errors
    /// The store's error.
    pub fn has_conflict(&self) -> BoxFuture<'_, Result<bool, StoreError>> {
        Box::pin(async move { Ok(self.get_if_exists(CONFLICT).await?.is_some()) })
    }

    /// Reports that to the deployment that has the stamp. It is the only write to a prefix that the cluster has not claimed.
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
