//! Finds out whether a prefix takes writes, before a cluster depends on it.

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::{Store, StoreError};

const KEY: &str = "write-check";

impl Store {
    /// Writes a small object, reads it back and deletes it. It does not claim the prefix, so call it only if that has no owner.
    /// A failed deletion is logged and is not an error.
    ///
    /// # Errors
    /// The store's error.
    pub fn check_writes(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let bucket = self.own().filter(|_| self.is_writable()).ok_or(StoreError::ReadOnly)?;
            // Some stores with a retention policy refuse to replace the object of an earlier check.
            let key = format!("{KEY}-{}", uuid::Uuid::new_v4());
            bucket.put(&key, vec![Bytes::from_static(b"This object can be deleted.\n")]).await?;
            let read = bucket.get(&key, None).await.map(drop);
            if let Err(error) = bucket.delete(vec![key]).await {
                tracing::warn!(%error, "cannot delete objects, so retention will not free space in the bucket");
            }
            read
        })
    }
}
