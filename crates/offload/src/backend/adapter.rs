//! [`Backend`] on the `object_store` crate.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream::BoxStream};
use object_store::{
    Error, GetOptions, GetRange, GetResultPayload, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode,
    PutPayload, path::Path,
};

use super::{
    Backend, Chunks, Fetched, Item, MAX_WHOLE_OBJECT, Response, Upload,
    failure::{convert, is_not_implemented},
    fallbacks::Fallbacks,
    signing,
};
use crate::StoreError;

pub(super) struct Adapter {
    store: Arc<dyn ObjectStore>,
    /// Only for S3.
    fallbacks: Option<Arc<Fallbacks>>,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl Adapter {
    pub(super) fn new(store: Arc<dyn ObjectStore>, fallbacks: Option<Fallbacks>, prefix: &str) -> Self {
        let prefix = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
        Self { store, fallbacks: fallbacks.map(Arc::new), prefix }
    }

    fn path(&self, key: &str) -> Path {
        Path::from(format!("{}{key}", self.prefix))
    }

    fn uploader(&self) -> &Arc<dyn ObjectStore> {
        self.fallbacks.as_deref().and_then(Fallbacks::uploader).unwrap_or(&self.store)
    }

    async fn write(&self, key: &str, payload: PutPayload, mode: PutMode) -> Result<(), Error> {
        let put = |client: &Arc<dyn ObjectStore>| {
            let (client, path, body, mode) = (client.clone(), self.path(key), payload.clone(), mode.clone());
            let request = async move { client.put_opts(&path, body, mode.into()).await.map(drop) };
            signing::send(payload.content_length(), request.boxed())
        };
        let Err(error) = put(self.uploader()).await else { return Ok(()) };
        let Some(client) = self.fallbacks.as_deref().and_then(|f| f.uploader_after(&error)) else {
            return Err(error);
        };
        put(client).await
    }

    /// Stops at the first error. A response with status 404 is one only if `is_bulk`, because then it is not about an object.
    async fn delete_with(
        &self,
        client: &Arc<dyn ObjectStore>,
        keys: &[String],
        is_bulk: bool,
    ) -> Result<(), Error> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let mut results = client.delete_stream(futures::stream::iter(paths).boxed());
        while let Some(result) = results.next().await {
            if let Err(error) = result
                && (is_bulk || !matches!(convert(&error), StoreError::NotFound(_)))
            {
                return Err(error);
            }
        }
        Ok(())
    }

    async fn delete_all(&self, keys: &[String]) -> Result<(), Error> {
        let Some(fallbacks) = &self.fallbacks else {
            return self.delete_with(&self.store, keys, false).await;
        };
        if let Some(client) = fallbacks.deleter() {
            return self.delete_with(client, keys, false).await;
        }
        let Err(error) = self.delete_with(&self.store, keys, true).await else { return Ok(()) };
        let Some(client) = fallbacks.deleter_after(&error) else { return Err(error) };
        self.delete_with(client, keys, false).await?;
        fallbacks.avoid_bulk_delete();
        Ok(())
    }
}

impl Backend for Adapter {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> Response<'a, ()> {
        async move {
            self.write(key, parts.into_iter().collect(), PutMode::Overwrite).await.map_err(|e| convert(&e))
        }
        .boxed()
    }

    fn create<'a>(&'a self, key: &'a str, bytes: Bytes) -> Response<'a, ()> {
        async move {
            match self.write(key, bytes.clone().into(), PutMode::Create).await {
                Ok(()) | Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(()),
                // Some compatible stores refuse a conditional request.
                Err(e) if is_not_implemented(&e) => self.put(key, vec![bytes]).await,
                Err(e) => Err(convert(&e)),
            }
        }
        .boxed()
    }

    fn start_upload<'a>(&'a self, key: &'a str) -> Response<'a, Box<dyn Upload>> {
        async move {
            let upload = self.uploader().put_multipart(&self.path(key)).await.map_err(|e| convert(&e))?;
            Ok(Box::new(Multipart { upload, fallbacks: self.fallbacks.clone() }) as Box<dyn Upload>)
        }
        .boxed()
    }

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Response<'a, Fetched> {
        async move {
            let options = GetOptions { range: range.map(GetRange::Bounded), ..GetOptions::default() };
            let result = self.store.get_opts(&self.path(key), options).await.map_err(|e| convert(&e))?;
            if result.range.end.saturating_sub(result.range.start) > MAX_WHOLE_OBJECT {
                return Err(StoreError::corrupt(key, "it is larger than 2 GiB"));
            }
            let size = result.meta.size;
            Ok(Fetched { bytes: result.bytes().await.map_err(|e| convert(&e))?, size })
        }
        .boxed()
    }

    fn stream<'a>(&'a self, key: &'a str, range: Range<u64>, file_bytes: u64) -> Response<'a, Chunks<'a>> {
        async move {
            let options = GetOptions { range: Some(GetRange::Bounded(range)), ..GetOptions::default() };
            let mut result = self.store.get_opts(&self.path(key), options).await.map_err(|e| convert(&e))?;
            let chunks = if matches!(result.payload, GetResultPayload::Stream(_)) {
                result.into_stream()
            } else {
                // The library streams a file in pieces of 8 KiB, each on another thread. One read is much faster.
                result.range.end = result.range.end.min(result.range.start + file_bytes);
                result.bytes().into_stream().boxed()
            };
            Ok(chunks.map(|chunk| chunk.map_err(|e| convert(&e))).boxed())
        }
        .boxed()
    }

    fn list(&self, folder: &str) -> BoxStream<'static, Result<Item, StoreError>> {
        let prefix = self.prefix.clone();
        let items = self.store.list(Some(&self.path(folder))).map(move |listed| {
            let object = listed.map_err(|e| convert(&e))?;
            let path: &str = object.location.as_ref();
            let key = path.strip_prefix(&prefix).unwrap_or(path).to_owned();
            Ok(Item { key, size: object.size, modified_ms: object.last_modified.timestamp_millis() })
        });
        items.boxed()
    }

    fn delete(&self, keys: Vec<String>) -> Response<'_, ()> {
        async move { self.delete_all(&keys).await.map_err(|e| convert(&e)) }.boxed()
    }
}

struct Multipart {
    upload: Box<dyn MultipartUpload>,
    fallbacks: Option<Arc<Fallbacks>>,
}

impl Upload for Multipart {
    fn put_part(&mut self, parts: Vec<Bytes>) -> Response<'static, ()> {
        let payload: PutPayload = parts.into_iter().collect();
        let sending = signing::send(payload.content_length(), self.upload.put_part(payload));
        let fallbacks = self.fallbacks.clone();
        async move {
            let Err(error) = sending.await else { return Ok(()) };
            // Checksums are chosen when an upload starts, so only the caller's next attempt has them.
            if let Some(fallbacks) = fallbacks {
                fallbacks.uploader_after(&error);
            }
            Err(convert(&error))
        }
        .boxed()
    }

    fn complete(&mut self) -> Response<'_, ()> {
        self.upload.complete().map(|r| r.map(drop).map_err(|e| convert(&e))).boxed()
    }

    fn abort(&mut self) -> Response<'_, ()> {
        self.upload.abort().map(|r| r.map_err(|e| convert(&e))).boxed()
    }
}
