//! One location, with its requests counted.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};

use crate::{
    Location, StoreError,
    backend::{Backend, Chunks, Fetched, Item},
};

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A download.
    Get,
    /// An upload, or one step of a multipart upload.
    Put,
    /// A listing.
    List,
    /// A deletion of one or more objects.
    Delete,
}

impl Operation {
    /// All kinds, with their names in metrics.
    pub const ALL: [(Self, &'static str); 4] =
        [(Self::Get, "get"), (Self::Put, "put"), (Self::List, "list"), (Self::Delete, "delete")];
}

/// The traffic of a store since it was opened. A request counts once, however often the client retries it.
#[derive(Debug, Default)]
pub struct StoreStats {
    requests: [AtomicU64; 4],
    errors: [AtomicU64; 4],
    uploaded: AtomicU64,
    downloaded: AtomicU64,
}

impl StoreStats {
    /// Requests of one kind.
    #[must_use]
    pub fn requests(&self, operation: Operation) -> u64 {
        self.requests[operation as usize].load(Relaxed)
    }

    /// Requests of one kind that failed. A missing object does not count.
    #[must_use]
    pub fn errors(&self, operation: Operation) -> u64 {
        self.errors[operation as usize].load(Relaxed)
    }

    /// Bytes that were uploaded.
    #[must_use]
    pub fn uploaded_bytes(&self) -> u64 {
        self.uploaded.load(Relaxed)
    }

    /// Bytes that were downloaded.
    #[must_use]
    pub fn downloaded_bytes(&self) -> u64 {
        self.downloaded.load(Relaxed)
    }

    pub(crate) fn count<T>(
        &self,
        operation: Operation,
        result: Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.requests[operation as usize].fetch_add(1, Relaxed);
        if !matches!(result, Ok(_) | Err(StoreError::NotFound(_))) {
            self.errors[operation as usize].fetch_add(1, Relaxed);
        }
        result
    }

    pub(crate) fn count_upload(
        &self,
        bytes: usize,
        result: Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.count(Operation::Put, result)?;
        self.uploaded.fetch_add(bytes as u64, Relaxed);
        Ok(())
    }
}

pub(crate) struct Bucket {
    pub(crate) location: Location,
    pub(crate) backend: Arc<dyn Backend>,
    pub(crate) stats: Arc<StoreStats>,
}

impl Bucket {
    pub(crate) async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Fetched, StoreError> {
        let fetched = self.stats.count(Operation::Get, self.backend.get(key, range).await)?;
        self.stats.downloaded.fetch_add(fetched.bytes.len() as u64, Relaxed);
        Ok(fetched)
    }

    pub(crate) async fn stream<'a>(
        &'a self,
        key: &'a str,
        range: Range<u64>,
        file_bytes: u64,
    ) -> Result<Chunks<'a>, StoreError> {
        let chunks = self.stats.count(Operation::Get, self.backend.stream(key, range, file_bytes).await)?;
        let counted = chunks.inspect(|chunk| {
            match chunk {
                Ok(bytes) => self.stats.downloaded.fetch_add(bytes.len() as u64, Relaxed),
                Err(_) => self.stats.errors[Operation::Get as usize].fetch_add(1, Relaxed),
            };
        });
        Ok(counted.boxed())
    }

    pub(crate) async fn put(&self, key: &str, parts: Vec<Bytes>) -> Result<(), StoreError> {
        let bytes = parts.iter().map(Bytes::len).sum();
        self.stats.count_upload(bytes, self.backend.put(key, parts).await)
    }

    pub(crate) fn list(&self, folder: &str) -> BoxStream<'static, Result<Item, StoreError>> {
        let stats = self.stats.clone();
        stats.requests[Operation::List as usize].fetch_add(1, Relaxed);
        let items = self.backend.list(folder).inspect(move |item| {
            stats.errors[Operation::List as usize].fetch_add(u64::from(item.is_err()), Relaxed);
        });
        items.boxed()
    }

    pub(crate) async fn delete(&self, keys: Vec<String>) -> Result<(), StoreError> {
        if keys.is_empty() {
            return Ok(());
        }
        self.stats.count(Operation::Delete, self.backend.delete(keys).await)
    }
}
