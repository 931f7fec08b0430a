//! Reads ledgers from the store: shared downloads, read-ahead and one memory budget.
//!
//! A *segment* is a run of blocks that one request downloads. Its bytes count against the budget from the start of the request
//! until it is evicted. A download runs in its own task, so it outlives the read that started it.

mod reader;
mod table;

use std::{fmt, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tidemill_types::entry::crc32c;
use tokio::sync::Notify;

pub use self::reader::ObjectReader;
use self::table::{Download, Need, Table};
use crate::{ObjectKey, ObjectRef, Store, StoreError, format::Footer};

/// The longest that a read takes, and that a download waits for its next bytes. A slow download outlasts the read, whose retry finds it.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The downloaded blocks of all partitions of a broker. Clones share them.
#[derive(Clone)]
pub struct BlockCache(Arc<Inner>);

struct Inner {
    table: Mutex<Table>,
    /// A download ended, so there may be something to evict.
    ended: Notify,
}

/// The result of a download.
struct Segment {
    blocks: Range<usize>,
    /// One per block; `None` if it is truncated or fails its checksum.
    bytes: Vec<Option<Bytes>>,
}

impl Segment {
    fn block(&self, index: usize) -> Option<&Bytes> {
        self.bytes.get(index.checked_sub(self.blocks.start)?)?.as_ref()
    }
}

/// An object whose footer is loaded.
#[derive(Clone, Copy)]
struct Object<'a> {
    store: &'a Store,
    key: ObjectKey,
    footer: &'a Arc<Footer>,
}

pub(crate) async fn within_timeout<T>(
    work: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let late = |_| StoreError::Unavailable(format!("a read took more than {} seconds", TIMEOUT.as_secs()));
    tokio::time::timeout(TIMEOUT, work).await.map_err(late)?
}

impl BlockCache {
    /// A cache that holds at most `budget_bytes`, or a single block if that is larger.
    #[must_use]
    pub fn new(budget_bytes: u64) -> Self {
        Self(Arc::new(Inner { table: Mutex::new(Table::new(budget_bytes)), ended: Notify::new() }))
    }

    /// Bytes that are cached or being downloaded.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.0.table.lock().used()
    }

    /// Opens a ledger's object, without I/O.
    #[must_use]
    pub fn open(&self, store: &Store, key: ObjectKey, object: ObjectRef) -> ObjectReader {
        let footer = self.0.table.lock().footer(key);
        ObjectReader::new(self.clone(), store.clone(), key, object, footer)
    }

    /// The segment that has a block. Waits for memory if it has to be downloaded.
    async fn segment(
        &self,
        object: Object<'_>,
        block: usize,
        need: Need,
    ) -> Result<Arc<Segment>, StoreError> {
        loop {
            let ended = self.0.ended.notified();
            let download = {
                let mut table = self.0.table.lock();
                let download = match table.find(object.key, block) {
                    Some((_, download)) => Some(download),
                    None => self.start(&mut table, object, block, need).map(|(_, download)| download),
                };
                if download.is_some() && need == Need::Stream && table.continues_stream(object.key, block) {
                    self.read_ahead(&mut table, object, block);
                }
                download
            };
            match download {
                Some(download) => return download.await,
                None => ended.await,
            }
        }
    }

    /// Starts the downloads that cover the window from `block` on, as far as memory is free.
    fn read_ahead(&self, table: &mut Table, object: Object<'_>, mut block: usize) {
        let blocks = &object.footer.blocks;
        let Some(limit) = blocks.get(block).map(|b| b.start + table.window_bytes()) else { return };
        while blocks.get(block).is_some_and(|b| b.start < limit) {
            let found =
                table.find(object.key, block).or_else(|| self.start(table, object, block, Need::Ahead));
            let Some((end, _)) = found else { return };
            block = end;
        }
    }

    /// Starts a download at `block` and returns the block after it, or `None` without memory.
    fn start(
        &self,
        table: &mut Table,
        object: Object<'_>,
        block: usize,
        need: Need,
    ) -> Option<(usize, Download)> {
        let (blocks, len) = table.reserve(object.key, object.footer, block, need)?;
        let (cache, store, key, footer) =
            (self.clone(), object.store.clone(), object.key, object.footer.clone());
        let wanted = blocks.clone();
        let task = tokio::spawn(async move {
            let segment = download(&store, key, &footer, wanted).await;
            cache.0.table.lock().finish(key, block, segment.is_ok());
            cache.0.ended.notify_waiters();
            segment
        });
        let download =
            task.map(|ended| ended.map_err(|e| StoreError::Unavailable(e.to_string()))?).boxed().shared();
        table.insert(key, blocks.clone(), len, need, download.clone());
        Some((blocks.end, download))
    }
}

/// Each block gets its own buffer, so that a reader can share it without keeping the whole segment alive.
async fn download(
    store: &Store,
    key: ObjectKey,
    footer: &Footer,
    blocks: Range<usize>,
) -> Result<Arc<Segment>, StoreError> {
    let range = footer.blocks[blocks.start].start..footer.blocks[blocks.end - 1].end();
    let (name, total) = (key.to_string(), range.end - range.start);
    let mut chunks = within_timeout(store.bucket_of(key)?.stream(&name, range, total)).await?.fuse();
    let (mut checked, mut rest) = (Vec::with_capacity(blocks.len()), Bytes::new());
    for block in &footer.blocks[blocks.clone()] {
        let len = block.len as usize;
        let mut bytes: Vec<u8> = Vec::with_capacity(len);
        while bytes.len() < len {
            if rest.is_empty() {
                let Some(chunk) = within_timeout(chunks.next().map(Option::transpose)).await? else { break };
                rest = chunk;
            }
            let part = rest.split_to(rest.len().min(len - bytes.len()));
            bytes.extend_from_slice(&part);
        }
        let is_intact = bytes.len() == len && crc32c(&[&bytes]) == block.crc;
        checked.push(is_intact.then(|| Bytes::from(bytes)));
    }
    Ok(Arc::new(Segment { bytes: checked, blocks }))
}

impl fmt::Debug for BlockCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockCache").finish_non_exhaustive()
    }
}
