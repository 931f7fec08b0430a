//! The requests that Tidemill makes of a store. Keys are relative to the cluster's prefix.

mod adapter;
mod connect;
mod failure;
mod fallbacks;
#[cfg(feature = "test-util")]
pub(crate) mod memory;
mod signing;

use std::ops::Range;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryFutureExt, future::BoxFuture, stream::BoxStream};

pub(crate) use self::connect::connect;
use crate::StoreError;

pub(crate) type Response<'a, T> = BoxFuture<'a, Result<T, StoreError>>;

pub(crate) type Chunks<'a> = BoxStream<'a, Result<Bytes, StoreError>>;

/// The largest object that is read whole.
pub(crate) const MAX_WHOLE_OBJECT: u64 = 2 << 30;

pub(crate) struct Fetched {
    pub(crate) bytes: Bytes,
    /// Size of the whole object.
    pub(crate) size: u64,
}

pub(crate) struct Item {
    pub(crate) key: String,
    pub(crate) size: u64,
    pub(crate) modified_ms: i64,
}

pub(crate) trait Backend: Send + Sync {
    fn put<'a>(&'a self, key: &'a str, parts: Vec<Bytes>) -> Response<'a, ()>;

    /// Writes the object unless it exists. Both outcomes are a success, and some stores ignore the condition: read it back.
    fn create<'a>(&'a self, key: &'a str, bytes: Bytes) -> Response<'a, ()>;

    fn start_upload<'a>(&'a self, key: &'a str) -> Response<'a, Box<dyn Upload>>;

    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Response<'a, Fetched>;

    /// The bytes of a range as they arrive. They may end before the range does. A folder returns one chunk of at most `file_bytes`.
    fn stream<'a>(&'a self, key: &'a str, range: Range<u64>, _file_bytes: u64) -> Response<'a, Chunks<'a>> {
        self.get(key, Some(range)).map_ok(|got| futures::stream::iter([Ok(got.bytes)]).boxed()).boxed()
    }

    /// Everything under a folder, in any order.
    fn list(&self, folder: &str) -> BoxStream<'static, Result<Item, StoreError>>;

    /// A key that does not exist is not an error.
    fn delete(&self, keys: Vec<String>) -> Response<'_, ()>;
}

/// A multipart upload. The object appears when it is completed.
pub(crate) trait Upload: Send {
    fn put_part(&mut self, parts: Vec<Bytes>) -> Response<'static, ()>;
    fn complete(&mut self) -> Response<'_, ()>;
    fn abort(&mut self) -> Response<'_, ()>;
}
