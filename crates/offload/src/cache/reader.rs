//! Reads the entries of one object.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_pack::{UNPACKED_OVERHEAD, entries_of, unpack, within};
use tidemill_types::{
    EntryHeader, EntryId, EntryRun, LedgerId, PackedRun, RunPiece,
    block::{Block, BlockHeader},
    entry::HEADER_LEN,
};

use super::{
    BlockCache, Object, Segment,
    table::{FooterCell, Need, WINDOW_BYTES},
    within_timeout,
};
use crate::{ObjectKey, ObjectRef, Store, StoreError, format::Footer};

/// The most headers that one call returns, unless more entries are packed together.
const MAX_HEADS: i64 = 4_096;

/// A ledger's object, open for reading. Reads end within 30 seconds and can be cancelled by dropping them.
#[derive(Clone)]
pub struct ObjectReader {
    cache: BlockCache,
    store: Store,
    key: ObjectKey,
    object: ObjectRef,
    footer: FooterCell,
}

/// The header of an entry, or of several that are packed.
#[derive(Clone, Copy)]
enum Header {
    Entry(EntryHeader),
    Packed(BlockHeader),
}

impl Header {
    fn parse(bytes: &[u8]) -> Result<Self, String> {
        match EntryHeader::parse(bytes) {
            Ok(header) => Ok(Self::Entry(header)),
            Err(error) => BlockHeader::parse(bytes).map(Self::Packed).ok_or_else(|| error.to_string()),
        }
    }

    /// The first and the last entry.
    fn span(&self) -> (EntryId, EntryId) {
        match self {
            Self::Entry(header) => (header.entry, header.entry),
            Self::Packed(header) => (header.contents.first, header.contents.last()),
        }
    }

    /// Its stored bytes, and `per_packed_batch` more for each packed batch.
    fn size(&self, per_packed_batch: usize) -> usize {
        match self {
            Self::Entry(header) => header.total_len(),
            Self::Packed(header) => header.total_len() + header.contents.batches as usize * per_packed_batch,
        }
    }
}

/// An entry in a cached block, or several that are packed.
struct Found<'a> {
    header: Header,
    bytes: &'a [u8],
    block: &'a Bytes,
    /// Its position in the block.
    start: usize,
}

impl Found<'_> {
    fn end(&self) -> usize {
        self.start + self.bytes.len()
    }
}

impl ObjectReader {
    pub(super) fn new(
        cache: BlockCache,
        store: Store,
        key: ObjectKey,
        object: ObjectRef,
        footer: FooterCell,
    ) -> Self {
        Self { cache, store, key, object, footer }
    }

    /// Reads entries of `from..=to`, about `max_bytes` in all and at least one. It may stop early. Whole blocks are shared with
    /// the cache and parts of blocks are copied, so the entries keep only their own bytes alive.
    /// Unless `from` equals `to`, the blocks after them are downloaded in the background.
    ///
    /// # Errors
    /// The store's error, [`StoreError::Corrupt`] for the block of `from`, or [`StoreError::Invalid`] if there is no such entry.
    pub fn read_range(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<EntryRun, StoreError>> {
        Box::pin(async move {
            let cut = |run, _| entries_of(run, from, to.max(from), max_bytes).into();
            let run = self.read(from, to, max_bytes, UNPACKED_OVERHEAD, &cut).await?;
            run.into_entries().map_err(|_| self.corrupt(format!("entry {from} cannot be unpacked")))
        })
    }

    /// As [`Self::read_range`], but packed entries stay packed if all of them are wanted.
    ///
    /// # Errors
    /// As [`Self::read_range`].
    pub fn read_packed(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
    ) -> BoxFuture<'_, Result<PackedRun, StoreError>> {
        Box::pin(async move {
            self.read(from, to, max_bytes, 0, &|run, ledger| within(run, ledger, from, to.max(from))).await
        })
    }

    /// `cut` removes the packed entries that are not wanted.
    async fn read(
        &self,
        from: EntryId,
        to: EntryId,
        max_bytes: usize,
        per_packed_batch: usize,
        cut: &(dyn Fn(PackedRun, LedgerId) -> PackedRun + Sync),
    ) -> Result<PackedRun, StoreError> {
        let need = if to > from { Need::Stream } else { Need::Lookup };
        let (footer, block, segment) = within_timeout(self.load(from, need)).await?;
        let mut left = max_bytes;
        let mut found = self.scan(footer, &segment, block, from, to, |header| {
            let size = header.size(per_packed_batch);
            let fits = size <= left;
            left = left.saturating_sub(size);
            fits
        })?;
        // Stop before a block that does not fit, so that the next read gets all of it.
        if found.last().is_some_and(|last| last.header.span().1 < to && last.end() < last.block.len())
            && let Some(first_in_block) = found.iter().rposition(|entry| entry.start == 0)
            && first_in_block > 0
        {
            found.truncate(first_in_block);
        }
        let ledger = footer.info.ledger.ledger;
        let run = cut(self.verify(&found, ledger, from)?, ledger);
        let end = run.end().ok_or_else(|| self.corrupt(format!("entry {from} cannot be unpacked")))?;
        if need == Need::Stream {
            let count = footer.blocks.len();
            let next = footer.block_of(end).unwrap_or(count);
            self.cache.0.table.lock().advance(self.key, &segment.blocks, block, next, count);
        }
        Ok(run)
    }

    fn verify(&self, found: &[Found<'_>], ledger: LedgerId, from: EntryId) -> Result<PackedRun, StoreError> {
        let pieces = found.chunk_by(|_, next| next.start > 0).map(|in_block| {
            let first = &in_block[0];
            let part = &first.block[first.start..in_block[in_block.len() - 1].end()];
            let is_whole = part.len() == first.block.len();
            RunPiece::from(if is_whole { first.block.clone() } else { Bytes::copy_from_slice(part) })
        });
        let run = PackedRun::verify_overlapping(ledger, from, EntryId(i64::MAX), pieces);
        let entry = run.end().unwrap_or(from);
        if found.last().is_some_and(|last| entry <= last.header.span().1) {
            return Err(
                self.corrupt(format!("entry {entry} fails its checksum, or belongs to another ledger"))
            );
        }
        Ok(run)
    }

    /// Reads headers and envelopes of `from..=to`, at least one. It downloads at most one block.
    ///
    /// # Errors
    /// As [`Self::read_range`].
    pub fn read_heads(
        &self,
        from: EntryId,
        to: EntryId,
    ) -> BoxFuture<'_, Result<Vec<(EntryHeader, Bytes)>, StoreError>> {
        Box::pin(async move {
            let (footer, block, segment) = within_timeout(self.load(from, Need::Lookup)).await?;
            let mut count = 0;
            let found = self.scan(footer, &segment, block, from, to, |header| {
                let (first, last) = header.span();
                count += last.0 - first.0 + 1;
                count <= MAX_HEADS
            })?;
            let mut heads = Vec::new();
            for item in &found {
                if let Header::Entry(header) = item.header {
                    heads.push((header, Bytes::copy_from_slice(&item.bytes[HEADER_LEN..header.head_len()])));
                    continue;
                }
                let entries = Block::decode(item.block.slice(item.start..item.end()))
                    .and_then(|packed| unpack(&packed))
                    .ok_or_else(|| {
                        self.corrupt(format!("entry {} cannot be unpacked", item.header.span().0))
                    })?;
                let wanted =
                    entries.iter().filter(|entry| (from..=to.max(from)).contains(&entry.header().entry));
                heads.extend(wanted.map(|entry| (*entry.header(), Bytes::copy_from_slice(entry.envelope()))));
            }
            Ok(heads)
        })
    }

    /// Downloads the whole object and checks its size and all of its checksums. The cache is not used. It takes as long as the rate
    /// limit requires, and fails if no byte arrives for 30 seconds.
    ///
    /// # Errors
    /// The store's error, or [`StoreError::Corrupt`].
    pub fn check(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move { self.store.verify(self.key, self.object).await })
    }

    /// Whether the read-ahead from `entry` reaches the end of the object, so that the next ledger should be prefetched.
    #[must_use]
    pub fn is_near_end(&self, entry: EntryId) -> bool {
        self.footer.get().is_some_and(|footer| {
            footer
                .block_of(entry)
                .is_none_or(|block| self.object.size - footer.blocks[block].start <= WINDOW_BYTES)
        })
    }

    /// Downloads the footer and the first blocks in the background, as far as memory is free. Repeating it is cheap.
    pub fn prefetch(&self) {
        let this = self.clone();
        tokio::spawn(async move {
            match within_timeout(this.footer()).await {
                Ok(footer) => this.cache.read_ahead(&mut this.cache.0.table.lock(), this.with(footer), 0),
                // The read that follows tries again and reports the error.
                Err(error) => tracing::debug!(key = %this.key, %error, "cannot prefetch an object"),
            }
        });
    }

    fn with<'a>(&'a self, footer: &'a Arc<Footer>) -> Object<'a> {
        Object { store: &self.store, key: self.key, footer }
    }

    fn corrupt(&self, why: String) -> StoreError {
        StoreError::corrupt(&self.key.to_string(), why)
    }

    async fn footer(&self) -> Result<&Arc<Footer>, StoreError> {
        self.footer
            .get_or_try_init(|| async { self.store.footer(self.key, self.object).await.map(Arc::new) })
            .await
    }

    /// The block that has `entry`, and a segment in which that block is intact.
    async fn load(
        &self,
        entry: EntryId,
        need: Need,
    ) -> Result<(&Arc<Footer>, usize, Arc<Segment>), StoreError> {
        let footer = self.footer().await?;
        let block = footer
            .block_of(entry)
            .ok_or_else(|| StoreError::Invalid(format!("{} has no entry {entry}", self.key)))?;
        // The damage may have happened in transit, so the block is downloaded a second time.
        for _ in 0..2 {
            let segment = self.cache.segment(self.with(footer), block, need).await?;
            if segment.block(block).is_some() {
                return Ok((footer, block, segment));
            }
            self.cache.0.table.lock().discard(self.key, segment.blocks.start);
        }
        Err(self.corrupt(format!("block {block} is truncated or fails its checksum")))
    }

    /// The entry `from`, and those after it up to `to` while they are intact in the segment and `wanted` accepts them.
    fn scan<'a>(
        &self,
        footer: &Footer,
        segment: &'a Segment,
        mut block: usize,
        from: EntryId,
        to: EntryId,
        mut wanted: impl FnMut(&Header) -> bool,
    ) -> Result<Vec<Found<'a>>, StoreError> {
        let mut found = Vec::new();
        let mut expected = footer.blocks[block].first_entry;
        while let Some(whole) = segment.block(block) {
            let mut rest: &[u8] = whole;
            while !rest.is_empty() {
                let header = Header::parse(rest).map_err(|why| self.corrupt(why))?;
                let (first, last) = header.span();
                let split = rest.split_at_checked(header.size(0)).filter(|_| first == expected);
                let (bytes, after) =
                    split.ok_or_else(|| self.corrupt(format!("entry {expected} is missing")))?;
                if last >= from {
                    let accepted = wanted(&header) && expected <= to;
                    if !accepted && !found.is_empty() {
                        return Ok(found);
                    }
                    found.push(Found { header, bytes, block: whole, start: whole.len() - rest.len() });
                }
                (rest, expected) = (after, last.next());
            }
            block += 1;
        }
        if found.is_empty() {
            return Err(self.corrupt(format!("entry {from} is missing")));
        }
        Ok(found)
    }
}
