//! Reads a whole object back, before it becomes the only copy of its records.

use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, future::BoxFuture};
use tidemill_types::entry::crc32c;

use crate::{
    ObjectKey, ObjectRef, Store, StoreError, backend::Chunks, bucket::Bucket, cache::within_timeout,
    key::folder_of,
};

/// How much of a file in a folder is read at once.
const FILE_CHUNK_BYTES: u64 = 4 << 20;

impl Store {
    /// Checks that a ledger's object exists, with the expected size and footer. With `blocks`, it also reads all of it.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`].
    pub fn check_ledger(
        &self,
        key: ObjectKey,
        object: ObjectRef,
        blocks: bool,
    ) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            match within_timeout(self.footer(key, object)).await {
                Ok(_) if blocks => self.verify(key, object).await,
                Ok(_) => Ok(()),
                // Stores refuse a range after the end of an object, without saying that it is short.
                Err(error @ StoreError::Unavailable(_)) => {
                    Err(self.wrong_size(key, object).await?.unwrap_or(error))
                }
                Err(error) => Err(error),
            }
        })
    }

    async fn wrong_size(&self, key: ObjectKey, object: ObjectRef) -> Result<Option<StoreError>, StoreError> {
        let (name, mut items) = (key.to_string(), self.bucket_of(key)?.list(&folder_of(key.partition())));
        while let Some(item) = items.next().await {
            let item = item?;
            if item.key == name && item.size != object.size {
                let why = format!("it has {} bytes, not {}", item.size, object.size);
                return Ok(Some(StoreError::corrupt(&name, why)));
            }
        }
        Ok(None)
    }

    /// Checks the object's size, its footer and the checksum of every block. It holds one block at a time, and needs two requests.
    pub(crate) async fn verify(&self, key: ObjectKey, object: ObjectRef) -> Result<(), StoreError> {
        let (name, footer) = (key.to_string(), within_timeout(self.footer(key, object)).await?);
        let Some((first, last)) = footer.blocks.first().zip(footer.blocks.last()) else { return Ok(()) };
        let (bucket, left) = (self.bucket_of(key)?, first.start..last.end());
        let mut download = Download { bucket, name: &name, left, chunks: None };
        let mut unchecked = Bytes::new();
        for (index, block) in footer.blocks.iter().enumerate() {
            let (mut missing, mut parts) = (block.len as usize, Vec::new());
            self.throttle_verification(missing).await;
            while missing > 0 {
                if unchecked.is_empty() {
                    unchecked = within_timeout(download.next()).await?;
                }
                let part = unchecked.split_to(missing.min(unchecked.len()));
                missing -= part.len();
                parts.push(part);
            }
            if crc32c(&parts.iter().map(AsRef::as_ref).collect::<Vec<_>>()) != block.crc {
                return Err(StoreError::corrupt(&name, format!("block {index} fails its checksum")));
            }
        }
        Ok(())
    }
}

/// A range of an object. A response that breaks off is continued with a new request, so a slow one can outlast the request timeout.
struct Download<'a> {
    bucket: &'a Bucket,
    name: &'a str,
    left: Range<u64>,
    /// The response that has delivered the previous bytes.
    chunks: Option<Chunks<'a>>,
}

impl Download<'_> {
    /// At least one more byte. Fails if a new request delivers none.
    async fn next(&mut self) -> Result<Bytes, StoreError> {
        loop {
            let is_new = self.chunks.is_none();
            let mut chunks = match self.chunks.take() {
                Some(chunks) => chunks,
                None => self.bucket.stream(self.name, self.left.clone(), FILE_CHUNK_BYTES).await?,
            };
            let mut next = chunks.next().await;
            while matches!(&next, Some(Ok(bytes)) if bytes.is_empty()) {
                next = chunks.next().await;
            }
            match next {
                Some(Ok(bytes)) => {
                    self.left.start += bytes.len() as u64;
                    self.chunks = Some(chunks);
                    return Ok(bytes);
                }
                Some(Err(error)) if is_new => return Err(error),
                None if is_new => return Err(StoreError::Unavailable("a response had no bytes".to_owned())),
                Some(Err(_)) | None => {}
            }
        }
    }
}
