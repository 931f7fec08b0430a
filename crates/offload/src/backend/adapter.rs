//! [`Backend`] on the `object_store` crate.

use std::{error::Error as _, ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream::BoxStream};
use object_store::{
    Error, GetOptions, GetRange, GetResultPayload, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode,
    path::Path,
};

use super::{Backend, Chunks, Fetched, Item, MAX_WHOLE_OBJECT, Response, Upload};
use crate::StoreError;

/// Longest error text that is kept. A proxy may respond with a whole web page.
const MAX_MESSAGE_CHARS: usize = 600;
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
                Err(e) if e.to_string().contains("501 Not Implemented") => self.put(key, vec![bytes]).await,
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

fn convert(error: &Error) -> StoreError {
    let text = error.to_string();
    let message = message(error, &text);
    // The library reports every 404 as `NotFound`, and every failure of a listing as `Generic`.
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    match error {
        _ if has(&["NoSuchBucket", "ContainerNotFound"]) => StoreError::NoBucket(message),
        Error::NotFound { path, .. } => StoreError::NotFound(path.clone()),
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => StoreError::Denied(message),
        _ if has(&["403 Forbidden", "401 Unauthorized", "AccessDenied"]) => StoreError::Denied(message),
        _ => StoreError::Unavailable(message),
    }
}

/// The code and message of the store's XML response if there is one, and otherwise the error with its root cause.
fn message(error: &Error, text: &str) -> String {
    let element = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
    let cause = std::iter::successors(error.source(), |&e| e.source()).last().map(ToString::to_string);
    let full = match (element("Code"), element("Message"), cause) {
        (Some(code), Some(message), _) => format!("{code}: {message}"),
        (_, _, Some(cause)) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text.to_owned(),
    };
    full.chars().map(|c| if c.is_control() { ' ' } else { c }).take(MAX_MESSAGE_CHARS).collect()
}
