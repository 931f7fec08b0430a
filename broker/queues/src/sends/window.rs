//! The deduplication window of a partition. It is derived from the log, so it needs no storage of its own.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::Arc,
};

use tidemill_broker_base::{
    api::Isolation,
    memory::{Pool, Share},
};
use tidemill_fifo::Place;
use tidemill_partition_log::{FetchError, PartitionLog, ReadResult};
use tidemill_record::Record;
use tidemill_types::Offset;

use crate::{
    bodies::chunk::{Chunk, is_compressed},
    headers,
    records::unsigned,
};

/// Bytes in one read while the window is rebuilt.
const READ_BYTES: usize = 1 << 20;
/// The memory of one key in a tree whose nodes are about two thirds full.
const KEY_BYTES: u64 = 64;
/// The window's length is divided into this many generations.
const GENERATIONS: u64 = 8;
/// A forgetful window takes this part of what the pool would allow it, so that it leaves the configured ones their room.
const FORGETFUL_PART: u64 = 16;
/// The least and the most memory of a forgetful window.
const FORGETFUL_BYTES: Range<u64> = (8 << 10)..(8 << 20);

/// The deduplication keys that were appended within some time.
pub(super) struct Window {
    pub(super) length_ms: u64,
    /// Oldest first. Each is dropped as a whole, which saves a second index by time.
    generations: VecDeque<Generation>,
    len: u64,
    /// Keys that were appended up to this time are missing, because there was no memory to load them.
    missing_until_ms: i64,
    share: Share,
    /// Set if it forgets its oldest keys instead of refusing new ones.
    forgets_in: Option<Pool>,
    /// A generation with this many keys is closed early.
    generation_len: usize,
}

struct Generation {
    first_ms: i64,
    last_ms: i64,
    /// The offset and append time of each key's latest record. The lane of a position has its sequence instead of an offset.
    keys: BTreeMap<u128, (u64, i64)>,
}

pub(super) fn parse_key(value: &[u8]) -> Option<u128> {
    u128::from_str_radix(std::str::from_utf8(value).ok()?, 16).ok()
}

/// Reads up to the high watermark: an open transaction of another producer must not hide a key.
async fn read(log: &Arc<PartitionLog>, offset: Offset, max_bytes: usize) -> Result<ReadResult, FetchError> {
    log.read_with(offset, max_bytes, Isolation::ReadUncommitted).await
}

/// An offset such that every record before it was appended at or before `time_ms`. Append times never decrease.
pub(super) async fn appended_after(log: &Arc<PartitionLog>, time_ms: i64) -> Result<Offset, FetchError> {
    let (mut low, mut high) = (log.log_start(), log.high_watermark());
    while low < high {
        let middle = Offset(low.0 + (high.0 - low.0) / 2);
        match read(log, middle, 1).await?.batches.first() {
            Some(batch) if batch.append_time_ms <= time_ms => {
                low = Offset(middle.max(batch.base_offset).0 + 1);
            }
            _ => high = middle,
        }
    }
    Ok(low)
}

/// What a [`scan`] has read.
pub(super) struct Scanned {
    pub(super) bytes: usize,
    /// The earliest append time.
    pub(super) oldest_ms: i64,
}

/// Calls `visit` with the offset and append time of each record that a broker can have given a key. It stops after `max_bytes`.
pub(super) async fn scan(
    log: &Arc<PartitionLog>,
    offsets: Range<Offset>,
    max_bytes: usize,
    mut visit: impl FnMut(u64, i64, &Record),
) -> Result<Scanned, FetchError> {
    let (mut at, mut scanned) = (offsets.start, Scanned { bytes: 0, oldest_ms: i64::MAX });
    while at < offsets.end && scanned.bytes < max_bytes {
        let found = read(log, at, READ_BYTES).await?;
        for batch in found.batches.iter().take_while(|batch| batch.base_offset < offsets.end) {
            scanned.bytes += batch.bytes.len();
            scanned.oldest_ms = scanned.oldest_ms.min(batch.append_time_ms);
            // Brokers write the keys, and their batches are uncompressed and can always be decoded.
            if !is_compressed(batch)
                && let Ok(chunk) = Chunk::decode(batch)
            {
                chunk
                    .records_from(unsigned(at))
                    .take_while(|(offset, _)| *offset < unsigned(offsets.end))
                    .for_each(|(offset, record)| visit(offset, chunk.append_ms, &record));
            }
        }
        if found.next_offset <= at {
            return Err(FetchError::Unavailable(format!(
                "cannot read the deduplication window at offset {at}"
            )));
        }
        at = found.next_offset;
        tokio::task::yield_now().await;
    }
    Ok(scanned)
}

impl Window {
    pub(super) fn new(length_ms: u64, share: Share) -> Self {
        Self {
            length_ms,
            generations: VecDeque::new(),
            len: 0,
            missing_until_ms: i64::MIN,
            share,
            forgets_in: None,
            generation_len: usize::MAX,
        }
    }

    /// A window that forgets its oldest keys when it is full.
    pub(super) fn forgetful(length_ms: u64, pool: Pool) -> Self {
        Self { forgets_in: Some(pool.clone()), ..Self::new(length_ms, Share::new(pool)) }
    }

    /// Reads the keys of the last `length_ms` from the log.
    pub(super) async fn load(
        log: &Arc<PartitionLog>,
        length_ms: u64,
        now_ms: i64,
        share: Share,
    ) -> Result<Self, FetchError> {
        let mut window = Self::new(length_ms, share);
        let end = log.high_watermark();
        let start = appended_after(log, now_ms.saturating_sub_unsigned(length_ms)).await?;
        scan(log, start..end, usize::MAX, |offset, append_ms, record| {
            let Some(words) = headers::text(record, headers::DEDUP_KEY) else { return };
            for key in words.split(' ').filter_map(|word| parse_key(word.as_bytes())) {
                window.insert(key, offset, append_ms);
            }
            if let Some(place) = headers::text(record, headers::POSITION).and_then(Place::parse) {
                window.insert(place.lane, place.sequence, append_ms);
            }
            window.shed();
        })
        .await?;
        Ok(window)
    }

    /// The most keys that it keeps before it forgets some.
    pub(super) fn capacity(&self) -> usize {
        let Some(pool) = &self.forgets_in else { return usize::MAX };
        let bytes = pool.limit(self.share.bytes()) / FORGETFUL_PART;
        usize::try_from(bytes.clamp(FORGETFUL_BYTES.start, FORGETFUL_BYTES.end) / KEY_BYTES)
            .unwrap_or(usize::MAX)
    }

    /// Whether `count` more keys may be inserted. A forgetful window always takes them.
    pub(super) fn make_room(&mut self, count: usize, since_ms: i64) -> bool {
        if self.forgets_in.is_none() {
            return self.accepts(count, since_ms);
        }
        let capacity = self.capacity().max(count) as u64;
        self.generation_len = usize::try_from(capacity / GENERATIONS).unwrap_or(usize::MAX);
        while self.len + count as u64 > capacity && self.drop_oldest().is_some() {}
        true
    }

    /// The offset of the record with this key, if it was appended after `since_ms`.
    pub(super) fn find(&self, key: u128, since_ms: i64) -> Option<u64> {
        let (offset, append_ms) = self.generations.iter().rev().find_map(|g| g.keys.get(&key))?;
        (*append_ms > since_ms).then_some(*offset)
    }

    /// Whether it has every key that was appended after `since_ms`, and memory for `count` more.
    fn accepts(&self, count: usize, since_ms: i64) -> bool {
        self.missing_until_ms <= since_ms && self.share.can_add(KEY_BYTES * count as u64)
    }

    pub(super) fn insert(&mut self, key: u128, offset: u64, append_ms: i64) {
        let span_ms = self.length_ms / GENERATIONS;
        let is_closed = |g: &Generation| {
            append_ms > g.first_ms.saturating_add_unsigned(span_ms) || g.keys.len() >= self.generation_len
        };
        if self.generations.back().is_none_or(is_closed) {
            self.generations.push_back(Generation {
                first_ms: append_ms,
                last_ms: append_ms,
                keys: BTreeMap::new(),
            });
        }
        if let Some(newest) = self.generations.back_mut() {
            newest.last_ms = newest.last_ms.max(append_ms);
            self.len += u64::from(newest.keys.insert(key, (offset, append_ms)).is_none());
        }
        self.share.set(KEY_BYTES * self.len);
    }

    pub(super) fn expire(&mut self, now_ms: i64) {
        let limit = now_ms.saturating_sub_unsigned(self.length_ms);
        while self.generations.front().is_some_and(|oldest| oldest.last_ms <= limit) {
            self.drop_oldest();
        }
    }

    /// Gives up the oldest keys if the log has far more than this broker has memory for.
    fn shed(&mut self) {
        while self.share.is_excessive()
            && let Some(last_ms) = self.drop_oldest()
        {
            self.missing_until_ms = last_ms;
        }
    }

    /// Returns the last append time of the generation that it has dropped.
    fn drop_oldest(&mut self) -> Option<i64> {
        let oldest = self.generations.pop_front()?;
        self.len -= oldest.keys.len() as u64;
        self.share.set(KEY_BYTES * self.len);
        Some(oldest.last_ms)
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{config::BrokerConfig, memory::Memory};

    use super::*;

    #[test]
    fn a_forgetful_window_takes_every_key_and_leaves_room_for_configured_ones() {
        let pool = Pool::fixed(1 << 20);
        let mut window = Window::forgetful(100, pool.clone());
        for key in 0..10_000 {
            assert!(window.make_room(1, 900));
            window.insert(key.into(), key, 1_000);
        }
        assert!((9_600..10_000_u64).all(|key| window.find(key.into(), 900) == Some(key)));
        assert_eq!(window.find(9_000, 900), None);
        assert!(Window::new(100, Share::new(pool)).accepts(7_000, 900));
    }

    #[test]
    fn a_key_is_forgotten_after_the_window_unless_it_was_appended_again() {
        let mut window = Window::new(100, Share::new(Pool::fixed(1 << 20)));
        window.insert(1, 10, 1_000);
        window.insert(2, 11, 1_000);
        window.insert(2, 12, 1_060);
        assert_eq!((window.find(1, 999), window.find(1, 1_000)), (Some(10), None));
        window.expire(1_100);
        assert_eq!((window.find(1, 0), window.find(2, 0), window.len()), (None, Some(12), 1));
    }

    #[test]
    fn a_full_window_takes_no_new_key_until_old_ones_expire() {
        let pool = Pool::fixed(1 << 20);
        let mut window = Window::new(100, Share::new(pool.clone()));
        while window.accepts(1, 900) {
            window.insert(window.len().into(), window.len(), 1_000);
        }
        assert_eq!((window.len(), pool.used(), window.find(5, 900)), (8_192, 512 << 10, Some(5)));
        window.expire(1_100);
        assert_eq!((window.accepts(1, 1_000), pool.used()), (true, 0));
    }

    #[test]
    fn the_default_budget_has_room_for_three_million_keys_in_each_of_three_partitions() {
        let pool = Memory::new(&BrokerConfig::default()).pools().deduplication.clone();
        let mut windows: Vec<_> = (0..4).map(|_| Window::new(100, Share::new(pool.clone()))).collect();
        windows[..3].iter_mut().for_each(|window| window.share.set(KEY_BYTES * 3_000_000));
        windows[3].share.set(KEY_BYTES * 2_000_000);
        assert!(windows.iter().all(|window| window.accepts(1, 0)));
        windows[3].share.set(KEY_BYTES * 3_000_000);
        assert!(!windows[3].accepts(1, 0));
    }

    #[test]
    fn a_window_that_was_not_loaded_whole_takes_no_key_that_it_might_have_had() {
        let mut window = Window::new(100, Share::new(Pool::fixed(16 << 10)));
        (0..600).for_each(|key| window.insert(key, 0, 1_000));
        window.insert(600, 7, 1_050);
        window.shed();
        assert_eq!((window.len(), window.find(600, 0)), (1, Some(7)));
        assert_eq!((window.accepts(1, 999), window.accepts(1, 1_000)), (false, true));
    }
}
