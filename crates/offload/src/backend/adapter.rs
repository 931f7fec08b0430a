//! [`Backend`] on the `object_store` crate.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream::BoxStream};
use object_store::{
    Error, GetOptions, GetRange, GetResultPayload, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode,
    path::Path,
};

use super::{
    Backend, Chunks, Fetched, Item, MAX_WHOLE_OBJECT, Response, Upload,
    failure::{convert, is_not_implemented},
};
use crate::StoreError;

/// The library streams a file in pieces of 8 KiB, each on another thread. One read of this size is much faster.
const FILE_CHUNK_BYTES: u64 = 4 << 20;

pub(super) struct Adapter {
    store: Arc<dyn ObjectStore>,
    /// Empty, or ends with a slash.
    prefix: String,
}

impl Adapter {
    pub(super) fn new(store: Arc<dyn ObjectStore>, prefix: &str) -> Self {
        Self { store, prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") } }
    }

    fn path(&self, key: &str) -> Path {
        Path::from(format!("{}{key}", self.prefix))
    }
}

impl Backend for Adapter {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> Response<'a, ()> {
        async move {
            let written = self.store.put(&self.path(key), parts.into_iter().collect()).await;
            written.map(drop).map_err(|e| convert(&e))
        }
        .boxed()
    }

    fn create<'a>(&'a self, key: &'a str, bytes: Bytes) -> Response<'a, ()> {
        async move {
            match self.store.put_opts(&self.path(key), bytes.clone().into(), PutMode::Create.into()).await {
                Ok(_) | Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(()),
                // Some compatible stores refuse a conditional request.
                Err(e) if is_not_implemented(&e) => self.put(key, vec![bytes]).await,
                Err(e) => Err(convert(&e)),
            }
        }
        .boxed()
    }

    fn start_upload<'a>(&'a self, key: &'a str) -> Response<'a, Box<dyn Upload>> {
        async move {
            let upload = self.store.put_multipart(&self.path(key)).await.map_err(|e| convert(&e))?;
            Ok(Box::new(Multipart(upload)) as Box<dyn Upload>)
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

    fn stream<'a>(&'a self, key: &'a str, range: Range<u64>) -> Response<'a, Chunks<'a>> {
        async move {
            let options = GetOptions { range: Some(GetRange::Bounded(range)), ..GetOptions::default() };
            let mut result = self.store.get_opts(&self.path(key), options).await.map_err(|e| convert(&e))?;
            let chunks = if matches!(result.payload, GetResultPayload::Stream(_)) {
                result.into_stream()
            } else {
                result.range.end = result.range.end.min(result.range.start + FILE_CHUNK_BYTES);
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
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let mut results = self.store.delete_stream(futures::stream::iter(paths).boxed());
        async move {
            while let Some(result) = results.next().await {
                match result.map_err(|e| convert(&e)) {
                    Ok(_) | Err(StoreError::NotFound(_)) => {}
                    Err(e) => return Err(e),
                }
            }
            Ok(())
        }
        .boxed()
    }
}

struct Multipart(Box<dyn MultipartUpload>);

impl Upload for Multipart {
    fn put_part(&mut self, parts: Vec<Bytes>) -> Response<'static, ()> {
        self.0.put_part(parts.into_iter().collect()).map(|r| r.map_err(|e| convert(&e))).boxed()
    }

    fn complete(&mut self) -> Response<'_, ()> {
        self.0.complete().map(|r| r.map(drop).map_err(|e| convert(&e))).boxed()
    }

    fn abort(&mut self) -> Response<'_, ()> {
        self.0.abort().map(|r| r.map_err(|e| convert(&e))).boxed()
    }
}
