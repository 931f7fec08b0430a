//! The deduplication window of a partition. It is derived from the log, so it needs no storage of its own.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use tidemill_partition_log::{FetchError, PartitionLog, ReadResult};
use tidemill_types::Offset;

use super::{bodies::Chunk, headers};
use crate::api::Isolation;

/// Bytes in one read while the window is rebuilt.
const READ_BYTES: usize = 1 << 20;

/// The deduplication keys that were appended within some time.
pub(super) struct Window {
    pub(super) length_ms: u64,
    /// The offset and append time of each key's latest record.
    keys: BTreeMap<u128, (u64, i64)>,
    order: VecDeque<(i64, u128)>,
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

impl Window {
    fn new(length_ms: u64) -> Self {
        Self { length_ms, keys: BTreeMap::new(), order: VecDeque::new() }
    }

    /// Reads the keys of the last `length_ms` from the log.
    pub(super) async fn load(
        log: &Arc<PartitionLog>,
        length_ms: u64,
        now_ms: i64,
    ) -> Result<Self, FetchError> {
        let mut window = Self::new(length_ms);
        let end = log.high_watermark();
        let mut at = appended_after(log, now_ms.saturating_sub_unsigned(length_ms)).await?;
        while at < end {
            let found = read(log, at, READ_BYTES).await?;
            // Brokers write the keys, and their batches can always be decoded.
            for chunk in found.batches.iter().filter_map(|batch| Chunk::decode(batch).ok()) {
                for (offset, record) in &chunk.records {
                    if let Some(key) =
                        headers::text(record, headers::DEDUP_KEY).and_then(|k| parse_key(k.as_bytes()))
                    {
                        window.insert(key, *offset, chunk.append_ms);
                    }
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
        Ok(window)
    }

    /// The offset of the record with this key, if it was appended after `since_ms`.
    pub(super) fn find(&self, key: u128, since_ms: i64) -> Option<u64> {
        self.keys.get(&key).filter(|(_, append_ms)| *append_ms > since_ms).map(|(offset, _)| *offset)
    }

    pub(super) fn insert(&mut self, key: u128, offset: u64, append_ms: i64) {
        self.keys.insert(key, (offset, append_ms));
        self.order.push_back((append_ms, key));
    }

    pub(super) fn expire(&mut self, now_ms: i64) {
        let limit = now_ms.saturating_sub_unsigned(self.length_ms);
        while let Some((append_ms, key)) =
            self.order.front().copied().filter(|(append_ms, _)| *append_ms <= limit)
        {
            self.order.pop_front();
            if self.keys.get(&key).is_some_and(|(_, latest_ms)| *latest_ms == append_ms) {
                self.keys.remove(&key);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.order.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_forgotten_after_the_window_unless_it_was_appended_again() {
        let mut window = Window::new(100);
        window.insert(1, 10, 1_000);
        window.insert(2, 11, 1_000);
        window.insert(2, 12, 1_060);
        assert_eq!((window.find(1, 999), window.find(1, 1_000)), (Some(10), None));
        window.expire(1_100);
        assert_eq!((window.find(1, 0), window.find(2, 0), window.len()), (None, Some(12), 1));
    }
}
