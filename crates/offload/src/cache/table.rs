//! What the cache holds, and how its budget is shared.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use futures::future::{BoxFuture, Shared};
use tokio::{sync::OnceCell, time::Instant};

use super::Segment;
use crate::{ObjectKey, StoreError, format::Footer};

/// About 128 requests per GiB.
const SEGMENT_BYTES: u64 = 8 << 20;
/// Four requests in flight give one reader 100 MB/s even if each takes 300 ms.
pub(super) const WINDOW_BYTES: u64 = 32 << 20;
/// After this time without a read, a stream no longer has a share of the budget, and its read-ahead may be evicted.
const IDLE: Duration = Duration::from_secs(5);
/// How far a read may start before the end of the previous one and still belong to its stream.
const SLACK_BLOCKS: usize = 1;
const FOOTERS: usize = 256;

pub(super) type Download = Shared<BoxFuture<'static, Result<Arc<Segment>, StoreError>>>;
pub(super) type FooterCell = Arc<OnceCell<Arc<Footer>>>;

/// Why a block is wanted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// A search or a single entry: only that block is downloaded.
    Lookup,
    /// A consumer waits for it and will read on.
    Stream,
    /// Nobody waits for it yet.
    Ahead,
}

struct Slot {
    end: usize,
    len: u64,
    download: Download,
    finished: bool,
    /// No stream is expected to read it (again), so it is evicted first.
    consumed: bool,
    used_at: Instant,
}

struct Stream {
    /// It has completed a read. Until then it gets no read-ahead.
    established: bool,
    read_at: Instant,
}

pub(super) struct Table {
    budget: u64,
    used: u64,
    /// By object and first block. The slots of an object do not overlap.
    slots: BTreeMap<(ObjectKey, usize), Slot>,
    /// The block in which each sequential reader continues.
    streams: BTreeMap<(ObjectKey, usize), Stream>,
    footers: VecDeque<(ObjectKey, FooterCell)>,
}

impl Table {
    pub(super) fn new(budget: u64) -> Self {
        Self { budget, used: 0, slots: BTreeMap::new(), streams: BTreeMap::new(), footers: VecDeque::new() }
    }

    pub(super) fn used(&self) -> u64 {
        self.used
    }

    pub(super) fn footer(&mut self, key: ObjectKey) -> FooterCell {
        let known = self.footers.iter().position(|(k, _)| *k == key).and_then(|at| self.footers.remove(at));
        let cell = known.map(|(_, cell)| cell).unwrap_or_default();
        self.footers.truncate(FOOTERS - 1);
        self.footers.push_front((key, cell.clone()));
        cell
    }

    /// Requests and windows shrink as streams are added, so that they do not evict each other's unread blocks.
    fn share(&self) -> u64 {
        self.budget / self.streams.len().max(1) as u64
    }

    pub(super) fn window_bytes(&self) -> u64 {
        (self.share() / 2).min(WINDOW_BYTES)
    }

    /// The download that has a block, and the block after that download.
    pub(super) fn find(&mut self, key: ObjectKey, block: usize) -> Option<(usize, Download)> {
        let (_, slot) = self.slots.range_mut((key, 0)..=(key, block)).next_back()?;
        if block >= slot.end {
            return None;
        }
        slot.used_at = Instant::now();
        Some((slot.end, slot.download.clone()))
    }

    /// Chooses the blocks of a download that starts at `first`, and evicts enough for them. Returns them and their size.
    pub(super) fn reserve(
        &mut self,
        key: ObjectKey,
        footer: &Footer,
        first: usize,
        need: Need,
    ) -> Option<(Range<usize>, u64)> {
        let blocks = &footer.blocks;
        if need == Need::Stream {
            // It counts from now on, or many readers that start together would each take a whole share.
            self.streams
                .entry((key, first))
                .or_insert(Stream { established: false, read_at: Instant::now() });
        }
        let target = if need == Need::Lookup { 0 } else { (self.share() / 4).min(SEGMENT_BYTES) };
        let next_slot =
            self.slots.range((key, first)..(key, usize::MAX)).next().map_or(blocks.len(), |(k, _)| k.1);
        let len_to = |end: usize| blocks[end - 1].end() - blocks[first].start;
        let mut end = first + 1;
        while end < next_slot && len_to(end) < target {
            end += 1;
        }
        let len = len_to(end);
        while self.used + len > self.budget && (self.used > 0 || need == Need::Ahead) {
            let evictable = self.slots.iter().filter(|(_, slot)| {
                slot.finished && (need != Need::Ahead || slot.consumed || slot.used_at.elapsed() > IDLE)
            });
            let (&oldest, _) = evictable.min_by_key(|(_, slot)| (!slot.consumed, slot.used_at))?;
            self.remove(oldest);
        }
        Some((first..end, len))
    }

    pub(super) fn insert(
        &mut self,
        key: ObjectKey,
        blocks: Range<usize>,
        len: u64,
        need: Need,
        download: Download,
    ) {
        let consumed = need == Need::Lookup;
        let slot =
            Slot { end: blocks.end, len, download, finished: false, consumed, used_at: Instant::now() };
        self.used += len;
        self.slots.insert((key, blocks.start), slot);
    }

    /// A download ended. A failure is not cached.
    pub(super) fn finish(&mut self, key: ObjectKey, first: usize, succeeded: bool) {
        match self.slots.get_mut(&(key, first)) {
            Some(slot) if succeeded => slot.finished = true,
            _ => self.remove((key, first)),
        }
    }

    /// Forgets a segment that has a damaged block, so that the next read downloads it again.
    pub(super) fn discard(&mut self, key: ObjectKey, first: usize) {
        if self.slots.get(&(key, first)).is_some_and(|slot| slot.finished) {
            self.remove((key, first));
        }
    }

    fn remove(&mut self, at: (ObjectKey, usize)) {
        if let Some(slot) = self.slots.remove(&at) {
            self.used -= slot.len;
        }
    }

    /// Whether a recent read stopped in this block.
    pub(super) fn continues_stream(&self, key: ObjectKey, block: usize) -> bool {
        // A fetch that used only a part of what it read continues in an earlier block.
        self.streams.range((key, block)..=(key, block + SLACK_BLOCKS)).any(|(_, stream)| stream.established)
    }

    /// A stream read from block `from` of a segment, and will continue in block `next` of the object's `count` blocks.
    pub(super) fn advance(
        &mut self,
        key: ObjectKey,
        segment: &Range<usize>,
        from: usize,
        next: usize,
        count: usize,
    ) {
        let replaced = (key, from)..=(key, from + SLACK_BLOCKS);
        self.streams.retain(|at, stream| !replaced.contains(at) && stream.read_at.elapsed() < IDLE);
        if next < count {
            self.streams.insert((key, next), Stream { established: true, read_at: Instant::now() });
        }
        if let Some(slot) = self.slots.get_mut(&(key, segment.start)) {
            slot.consumed = next >= segment.end;
        }
    }
}
