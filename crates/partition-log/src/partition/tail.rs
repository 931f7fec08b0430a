//! The state that acknowledgements change: entries in flight, the high watermark, and the partition's share of the
//! tail cache.
//!
//! The ledger writer calls [`Tail::ack`] while it holds its own lock. So nothing here may call a writer, or take the
//! appender's lock, under which writers are called.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering},
    },
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_record::BatchHeader;
use tidemill_types::{EntryId, LedgerId, Offset};
use tokio::sync::Notify;

use super::{
    found::Found,
    pending::{Content, LogPosition, PendingEntry, Waiter},
};
use crate::{
    Lag, StoredBatch,
    cache::{Tail as Evict, TailCache},
};

/// How many entries without batches a read passes in order to return at least one batch.
const MAX_SKIPPED_ENTRIES: usize = 1_024;

/// A reader with more entries or more bytes ahead of it is catching up, even if they are cached.
const TAIL_ENTRIES: usize = 256;
const TAIL_BYTES: usize = 1 << 20;

/// The memory of a cached entry besides its batches: its header and envelope, their allocation, and its places in two queues.
const ENTRY_OVERHEAD: usize = 352;

/// An acknowledged entry in the cache.
struct CachedEntry {
    content: Content,
    base: Offset,
    end: Offset,
    append_time_ms: i64,
    batches: Vec<(u32, Bytes)>,
    bytes: usize,
}

struct Inner {
    /// The open ledger, while its acknowledgements count.
    ledger: Option<LedgerId>,
    lac: EntryId,
    /// Submitted to the open ledger, in order.
    pending: VecDeque<PendingEntry>,
    /// The position after the last acknowledged record.
    acked: LogPosition,
    cached: VecDeque<CachedEntry>,
    cached_bytes: usize,
    /// Entries that were discarded before the shared cache evicted them. That many evictions are skipped.
    discarded: u32,
    /// Records and bytes that were acknowledged in this epoch. The count of records wraps around.
    acked_records: u32,
    acked_bytes: u64,
}

/// Shared by the parts of a partition log and by the callbacks of its ledger writers.
pub(super) struct Tail {
    inner: Mutex<Inner>,
    high_watermark: AtomicI64,
    in_flight: AtomicU32,
    /// Queued entries are waiting for an acknowledgement to make room.
    pub(super) flush_wanted: AtomicBool,
    /// Notified when the high watermark, the log's phase or its write mode changes.
    pub(super) progress: Notify,
    /// Wakes the driver.
    pub(super) wake_driver: Notify,
    /// `None` if the partition keeps no entries after their acknowledgement.
    cache: Option<Arc<TailCache>>,
    me: Weak<Self>,
}

impl Tail {
    pub(super) fn new(cache: Option<Arc<TailCache>>) -> Arc<Self> {
        Arc::new_cyclic(|me| Self {
            inner: Mutex::new(Inner {
                ledger: None,
                lac: EntryId::NONE,
                pending: VecDeque::new(),
                acked: LogPosition::start(Offset(0)),
                cached: VecDeque::new(),
                cached_bytes: 0,
                discarded: 0,
                acked_records: 0,
                acked_bytes: 0,
            }),
            high_watermark: AtomicI64::new(0),
            in_flight: AtomicU32::new(0),
            flush_wanted: AtomicBool::new(false),
            progress: Notify::new(),
            wake_driver: Notify::new(),
            cache,
            me: me.clone(),
        })
    }

    pub(super) fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    pub(super) fn acked(&self) -> LogPosition {
        self.inner.lock().acked
    }

    /// The last acknowledged entry of the open ledger.
    pub(super) fn lac(&self) -> EntryId {
        self.inner.lock().lac
    }

    /// The position after the last acknowledged record, and the open ledger with its last acknowledged entry.
    pub(super) fn acked_entry(&self) -> (LogPosition, Option<(LedgerId, EntryId)>) {
        let t = self.inner.lock();
        (t.acked, t.ledger.map(|ledger| (ledger, t.lac)))
    }

    /// Entries in flight.
    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Acquire) as usize
    }

    pub(super) fn acknowledged(&self) -> (u32, u64) {
        let t = self.inner.lock();
        (t.acked_records, t.acked_bytes)
    }

    pub(super) fn pending_bytes(&self) -> usize {
        self.inner.lock().pending.iter().map(|o| o.bytes).sum()
    }

    pub(super) fn cached_bytes(&self) -> usize {
        self.inner.lock().cached_bytes
    }

    /// Starts at the position where the previous owner stopped.
    pub(super) fn adopt(&self, place: LogPosition) {
        self.inner.lock().acked = place;
        self.high_watermark.store(place.next_offset.0, Ordering::Release);
        self.progress.notify_waiters();
    }

    /// Starts accepting acknowledgements of this ledger.
    pub(super) fn open(&self, ledger: LedgerId) {
        let mut t = self.inner.lock();
        t.ledger = Some(ledger);
        t.lac = EntryId::NONE;
    }

    /// Tracks an entry that was submitted to the open ledger. Its acknowledgement may already have arrived.
    pub(super) fn push(&self, ledger: LedgerId, entry: PendingEntry) {
        self.in_flight.fetch_add(1, Ordering::AcqRel);
        let late = {
            let mut t = self.inner.lock();
            let late = entry.id <= t.lac;
            t.pending.push_back(entry);
            late.then_some(t.lac)
        };
        if let Some(lac) = late {
            self.ack(ledger, lac);
        }
    }

    /// Completes all entries up to `lac`.
    pub(super) fn ack(&self, ledger: LedgerId, lac: EntryId) {
        let mut waiters: Vec<Waiter> = Vec::new();
        let (mut sizes, mut n) = (Vec::<u64>::new(), 0);
        {
            let mut t = self.inner.lock();
            if t.ledger != Some(ledger) {
                return;
            }
            t.lac = t.lac.max(lac);
            while let Some(mut entry) = t.pending.pop_front_if(|entry| entry.id <= lac) {
                n += 1;
                t.acked = entry.end_position();
                t.acked_records = t.acked_records.wrapping_add(entry.records());
                t.acked_bytes += entry.bytes as u64;
                waiters.append(&mut entry.waiters);
                if self.cache.is_none() {
                    continue;
                }
                sizes.push(
                    (entry.bytes + ENTRY_OVERHEAD + entry.batches.capacity() * size_of::<(u32, Bytes)>())
                        as u64,
                );
                t.cached_bytes += entry.bytes;
                t.cached.push_back(CachedEntry {
                    content: entry.content,
                    base: entry.base,
                    end: entry.end(),
                    append_time_ms: entry.append_time_ms,
                    batches: entry.batches,
                    bytes: entry.bytes,
                });
            }
            self.in_flight.fetch_sub(n, Ordering::AcqRel);
            self.high_watermark.store(t.acked.next_offset.0, Ordering::Release);
        }
        if self.flush_wanted.swap(false, Ordering::AcqRel) {
            self.wake_driver.notify_one();
        }
        if n == 0 {
            return;
        }
        // Readers first, so that a fetch session that skips idle partitions sees every acknowledged record.
        self.progress.notify_waiters();
        waiters.into_iter().for_each(Waiter::written);
        if let Some(cache) = &self.cache {
            let me: Weak<dyn Evict> = self.me.clone();
            cache.admit(&me, &sizes);
        }
    }

    /// Stops accepting acknowledgements, and returns the entries in flight, in order.
    pub(super) fn stop(&self) -> VecDeque<PendingEntry> {
        let mut t = self.inner.lock();
        t.ledger = None;
        self.in_flight.store(0, Ordering::Release);
        std::mem::take(&mut t.pending)
    }

    /// Attaches a waiter to the entry that contains `offset`. Returns the waiter if that entry is not in flight.
    pub(super) fn wait_for(&self, offset: Offset, waiter: Waiter) -> Option<Waiter> {
        let mut t = self.inner.lock();
        let i = t.pending.partition_point(|entry| entry.end() <= offset);
        match t.pending.get_mut(i) {
            Some(entry) if entry.base <= offset => {
                entry.waiters.push(waiter);
                None
            }
            _ => Some(waiter),
        }
    }

    /// The cached batches from `offset` on: at least one entry, about `max_bytes`. `None` on a cache miss.
    pub(super) fn cached(&self, offset: Offset, max_bytes: usize) -> Option<Found> {
        let t = self.inner.lock();
        let first = first_ending_after(&t.cached, |c| c.end <= offset);
        if t.cached.get(first).is_none_or(|c| c.base > offset) {
            return None;
        }
        let (mut found, mut bytes) = (Found::default(), 0);
        for (passed, c) in t.cached.range(first..).enumerate() {
            if (!found.batches.is_empty() || passed >= MAX_SKIPPED_ENTRIES) && bytes + c.bytes > max_bytes {
                break;
            }
            match c.content {
                Content::Produced => {}
                Content::Mirrored => found.enter_mirrored(c.base, c.end),
                Content::Lost | Content::Start if passed == 0 => return Some(Found::gap(c.end, true)),
                Content::Lost | Content::Start => break,
            }
            bytes += c.bytes;
            split(c, offset, &mut found.batches);
        }
        Some(found)
    }

    /// How far a reader at `offset` is behind.
    pub(super) fn lag(&self, offset: Offset) -> Lag {
        if offset >= self.high_watermark() {
            return Lag::Tail;
        }
        let t = self.inner.lock();
        let first = first_ending_after(&t.cached, |c| c.end <= offset);
        if t.cached.get(first).is_none_or(|c| c.base > offset) {
            return Lag::Stored;
        }
        // One large entry is as new as a small one, so the first does not count.
        let is_near = t.cached.len() - first <= TAIL_ENTRIES
            && t.cached
                .range(first + 1..)
                .try_fold(TAIL_BYTES, |left, c| left.checked_sub(c.bytes))
                .is_some();
        if is_near { Lag::Tail } else { Lag::Cached }
    }

    /// Drops the cached entries that end at or before `offset`, because the log no longer contains them as they were written.
    pub(super) fn discard_before(&self, offset: Offset) {
        let mut t = self.inner.lock();
        while let Some(c) = t.cached.pop_front_if(|c| c.end <= offset) {
            t.cached_bytes -= c.bytes;
            t.discarded += 1;
        }
    }

    /// Frees memory that an idle partition does not need.
    pub(super) fn shrink(&self) {
        let mut t = self.inner.lock();
        t.pending.shrink_to_fit();
        t.cached.shrink_to_fit();
    }
}

/// The index of the first entry that ends after an offset. Most readers want one of the newest, which a binary search would reach
/// through a dozen cache misses.
fn first_ending_after<T>(cached: &VecDeque<T>, ends_before: impl Fn(&T) -> bool) -> usize {
    const NEWEST: usize = 8;
    let newest = cached.iter().rev().take(NEWEST).position(&ends_before);
    newest.map_or_else(|| cached.partition_point(ends_before), |after| cached.len() - after)
}

/// Collects the batches of an entry that end after `offset`.
fn split(entry: &CachedEntry, offset: Offset, out: &mut Vec<StoredBatch>) {
    let (mut at, time) = (entry.base.0, entry.append_time_ms);
    for (count, bytes) in &entry.batches {
        if entry.content == Content::Mirrored {
            at = BatchHeader::parse(bytes).map_or(at, |header| header.base_offset.0);
        }
        let end = at + i64::from(*count);
        if end > offset.0 {
            out.push(StoredBatch { base_offset: Offset(at), append_time_ms: time, bytes: bytes.clone() });
        }
        at = end;
    }
}

impl Drop for Tail {
    fn drop(&mut self) {
        if let Some(cache) = &self.cache {
            let t = self.inner.get_mut();
            cache.note_dropped(t.cached.len() + t.discarded as usize);
        }
    }
}

impl Evict for Tail {
    fn evict_oldest(&self) {
        let mut t = self.inner.lock();
        if t.discarded > 0 {
            t.discarded -= 1;
        } else if let Some(c) = t.cached.pop_front() {
            t.cached_bytes -= c.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_reader_at_the_tail_looks_at_two_entries() {
        let ends: VecDeque<usize> = (1..=10_000).collect();
        let looks = |offset| {
            let count = Cell::new(0);
            let ends_before = |end: &usize| {
                count.set(count.get() + 1);
                *end <= offset
            };
            assert_eq!(first_ending_after(&ends, ends_before), offset);
            count.get()
        };
        assert_eq!(looks(9_999), 2);
        assert!([0, 5_000, 9_992, 9_993, 10_000].into_iter().all(|offset| looks(offset) <= 24));
    }
}
