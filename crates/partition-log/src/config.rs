//! Numbers of a partition log; the defaults are the product's.

use std::time::Duration;

use tidemill_runtime::defaults;
use tidemill_topic_config::roll::LEAST_ROLL_MS;
pub use tidemill_topic_config::roll::{roll_bytes, roll_ms};
pub use tidemill_types::cleanup::{
    MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, OVERFLOW_REJECT, RETENTION_OVERFLOW,
};
use tidemill_types::{TopicConfig, erasure::ErasureTime};

/// Limits and times that all partitions of a broker share. A broker replaces the sizes of memory with a
/// [`LogMemory`](crate::LogMemory).
#[derive(Clone, Debug)]
pub struct PartitionLogConfig {
    /// Bytes of produced data that are not acknowledged yet, over all partitions.
    pub in_flight_bytes: usize,
    /// Wait at that bound before a produce call is refused.
    pub produce_wait: Duration,
    /// Bytes of the tail cache, over all partitions.
    pub tail_cache_bytes: u64,
    /// Bytes of read-ahead of catch-up reads, over all partitions.
    pub catch_up_bytes: usize,
    /// Bytes that all takeovers together read at a time.
    pub takeover_bytes: u64,
    /// How much a catch-up read asks of the bookies at once.
    pub read_ahead_bytes: usize,
    /// A `state` entry after so many bytes of a ledger.
    pub state_entry_every: u64,
    /// Roll a ledger at this size unless the topic says otherwise, bytes.
    pub roll_bytes: u64,
    /// Roll a ledger that has data at this age unless the topic says otherwise.
    pub roll_age: Duration,
    /// An idle ledger is closed after.
    pub idle_close: Duration,
    /// Records are kept for so long unless the topic says otherwise.
    pub retention: Duration,
    /// State of a producer is forgotten after this much append time without a batch of it.
    pub producer_expiry: Duration,
    /// Largest batch unless the topic says otherwise, bytes.
    pub max_message_bytes: u32,
    /// Largest body of one entry, bytes: what the bookies accept less the envelope.
    pub max_entry_bytes: usize,
    /// With so many entries in flight further calls wait and go together as one entry; `usize::MAX` switches it off.
    pub coalesce_after: usize,
    /// Bytes of such a common entry.
    pub coalesce_bytes: usize,
    /// How long a close waits for its `index` entry; without it the ledger is closed without an index.
    pub index_wait: Duration,
    /// Share of dirty bytes from which on a partition is compacted unless the topic says otherwise, thousandths.
    pub min_dirty_permille: u16,
    /// Tombstones live so long after they were first compacted unless the topic says otherwise.
    pub delete_horizon: Duration,
    /// Largest ledger that compaction writes, bytes.
    pub compacted_ledger_bytes: u64,
    /// Bytes of the table of keys of the one compaction that runs at a time.
    pub compaction_keys_bytes: u64,
    /// Memory for the idempotent producers of all partitions.
    pub producer_bytes: u64,
    /// Bytes a second that compactions read and write.
    pub compaction_bytes_per_second: u64,
    /// The time within which deleted records are erased, if there is one.
    pub erasure: Option<ErasureTime>,
    /// Least and longest wait between tries of a metadata command or a recovery.
    pub retry: (Duration, Duration),
}

/// The size at which each partition of the topic refuses new records, if there is one.
#[must_use]
pub fn refusing_size(topic: &TopicConfig) -> Option<u64> {
    let bytes = topic.retention_bytes.filter(|_| topic.cleanup.policy.deletes())?;
    (topic.settings.get(RETENTION_OVERFLOW) == Some(OVERFLOW_REJECT)).then_some(bytes)
}

/// The age at which a ledger must be closed so that its first record can be compacted within the topic's maximum lag, in ms. Its
/// last record must then wait for the minimum lag. It is at least a 32nd of the maximum, which limits the length of the chain.
fn compaction_roll_ms(topic: &TopicConfig) -> Option<u64> {
    let max = topic.settings.parse::<u64>(MAX_COMPACTION_LAG).filter(|_| topic.cleanup.policy.compacts())?;
    let min = topic.settings.parse::<u64>(MIN_COMPACTION_LAG).unwrap_or(0);
    Some(max.saturating_sub(min).max(max / 32).max(LEAST_ROLL_MS))
}

fn millis(d: Duration) -> u64 {
    u64::try_from(d.as_millis()).unwrap_or(u64::MAX)
}

impl Default for PartitionLogConfig {
    fn default() -> Self {
        Self {
            in_flight_bytes: 16 << 20,
            produce_wait: defaults::PRODUCE_WAIT,
            tail_cache_bytes: 32 << 20,
            catch_up_bytes: 16 << 20,
            takeover_bytes: 16 << 20,
            read_ahead_bytes: 1 << 20,
            state_entry_every: defaults::STATE_ENTRY_EVERY,
            roll_bytes: defaults::ROLL_BYTES,
            roll_age: defaults::ROLL_AGE,
            idle_close: defaults::IDLE_CLOSE,
            retention: defaults::RETENTION,
            producer_expiry: defaults::PRODUCER_EXPIRY,
            max_message_bytes: defaults::MAX_MESSAGE_BYTES,
            max_entry_bytes: defaults::MAX_ENTRY_BYTES - (64 << 10),
            coalesce_after: 16,
            coalesce_bytes: 1 << 20,
            index_wait: Duration::from_secs(1),
            min_dirty_permille: defaults::MIN_DIRTY_PERMILLE,
            delete_horizon: defaults::DELETE_HORIZON,
            compacted_ledger_bytes: defaults::COMPACTED_LEDGER_BYTES,
            compaction_keys_bytes: defaults::COMPACTION_KEYS_BYTES,
            producer_bytes: crate::memory::UNLIMITED,
            compaction_bytes_per_second: defaults::COMPACTION_BYTES_PER_SECOND,
            erasure: None,
            retry: (Duration::from_millis(20), Duration::from_secs(1)),
        }
    }
}

impl PartitionLogConfig {
    pub(crate) fn roll_bytes(&self, topic: &TopicConfig) -> u64 {
        roll_bytes(topic, self.roll_bytes)
    }

    pub(crate) fn roll_age(&self, topic: &TopicConfig) -> Duration {
        let ms = roll_ms(topic, millis(self.roll_age), millis(self.retention));
        Duration::from_millis(compaction_roll_ms(topic).map_or(ms, |limit| ms.min(limit)))
    }

    /// The most append time that a merged ledger may cover, in ms. Only retention by time and the maximum lag limit it.
    pub(crate) fn merged_ms(&self, topic: &TopicConfig) -> u64 {
        let expires =
            topic.cleanup.policy.deletes() && topic.retention_ms.is_none_or(|ms| (0..i64::MAX).contains(&ms));
        let for_retention = expires.then(|| roll_ms(topic, millis(self.roll_age), millis(self.retention)));
        for_retention.into_iter().chain(compaction_roll_ms(topic)).min().unwrap_or(u64::MAX)
    }

    pub(crate) fn max_message_bytes(&self, topic: &TopicConfig) -> usize {
        (topic.max_message_bytes.unwrap_or(self.max_message_bytes) as usize).min(self.max_entry_bytes)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{Cleanup, CleanupPolicy};

    use super::*;

    #[test]
    fn a_ledger_is_rolled_in_time_for_the_maximum_compaction_lag() {
        let roll_ms = |policy, min: &str, max: &str| {
            let settings = [(MIN_COMPACTION_LAG, min), (MAX_COMPACTION_LAG, max)].into_iter().collect();
            let cleanup = Cleanup { policy, ..Cleanup::default() };
            let topic = TopicConfig { cleanup, settings, ..TopicConfig::default() };
            PartitionLogConfig::default().roll_age(&topic).as_millis()
        };
        assert_eq!(roll_ms(CleanupPolicy::Compact, "4000", "64000"), 60_000);
        assert_eq!(roll_ms(CleanupPolicy::Compact, "64000", "64000"), 2_000);
        assert_eq!(roll_ms(CleanupPolicy::Compact, "0", "1"), 1_000);
        assert_eq!(roll_ms(CleanupPolicy::Delete, "0", "1"), 86_400_000);
    }

    #[test]
    fn ledgers_are_a_quarter_of_what_is_kept_and_never_less_than_a_32nd() {
        let topic = |retention_bytes, roll_bytes| TopicConfig {
            retention_bytes,
            roll_bytes,
            ..TopicConfig::default()
        };
        assert_eq!(roll_bytes(&topic(None, None), 1 << 30), 1 << 30);
        assert_eq!(roll_bytes(&topic(Some(40 << 20), None), 1 << 30), 10 << 20);
        assert_eq!(roll_bytes(&topic(Some(1), None), 1 << 30), 1 << 20);
        assert_eq!(roll_bytes(&topic(Some(320 << 30), None), 1 << 30), 10 << 30);
        assert_eq!(roll_bytes(&topic(Some(320 << 20), Some(2 << 20)), 1 << 30), 10 << 20);
        let topic = |retention_ms, roll_ms| TopicConfig { retention_ms, roll_ms, ..TopicConfig::default() };
        let (day, week) = (86_400_000, 7 * 86_400_000);
        assert_eq!(roll_ms(&topic(None, None), day, week), day, "the defaults as they are documented");
        assert_eq!(roll_ms(&topic(Some(3_600_000), None), day, week), 900_000);
        assert_eq!(roll_ms(&topic(Some(i64::MAX), None), day, week), day);
        assert_eq!(roll_ms(&topic(Some(3_200_000), Some(1_000)), day, week), 100_000);
    }
}
