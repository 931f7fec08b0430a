//! When a ledger is closed. Both limits follow from a topic's retention.

use tidemill_types::TopicConfig;

/// Smallest ledger that a retention limit asks for, bytes.
const LEAST_ROLL_BYTES: u64 = 1 << 20;
/// Shortest life of a ledger that a retention limit asks for, ms.
pub const LEAST_ROLL_MS: u64 = 1_000;

/// At which size a ledger of the topic is rolled, bytes. Retention counts in whole ledgers, so without a word of the topic a
/// ledger has at most a quarter of what is kept; and whatever the topic says, at least a 32nd, so that a chain has at most
/// about 32 of them (ledger protocol 1.8).
#[must_use]
pub fn roll_bytes(topic: &TopicConfig, default: u64) -> u64 {
    let Some(kept) = topic.retention_bytes else { return topic.roll_bytes.unwrap_or(default) };
    let wished = topic.roll_bytes.unwrap_or_else(|| default.min((kept / 4).max(LEAST_ROLL_BYTES)));
    wished.max(kept / 32)
}

/// At which age a ledger of the topic that has records is rolled, ms. As [`roll_bytes`].
#[must_use]
pub fn roll_ms(topic: &TopicConfig, default: u64, default_retention: u64) -> u64 {
    let kept = topic.retention_ms.map_or(default_retention, |ms| u64::try_from(ms).unwrap_or(0));
    let given = topic.roll_ms.map(|ms| u64::try_from(ms).unwrap_or(0));
    // Kept for ever: there is nothing to count in ledgers.
    if topic.retention_ms == Some(i64::MAX) {
        return given.unwrap_or(default);
    }
    given.unwrap_or_else(|| default.min((kept / 4).max(LEAST_ROLL_MS))).max(kept / 32)
}
