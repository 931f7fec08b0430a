//! How a consumer fetches.

use std::time::Duration;

/// Configuration of a [`crate::Consumer`].
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// Bytes on their way from one broker, a quarter of them in each of four fetches; at most 64 MiB.
    /// Memory is about twice this per broker, plus decompressed records.
    pub fetch_bytes: u32,
    /// Bytes of one partition in one fetch.
    pub partition_bytes: u32,
    /// A broker answers once it has so many bytes ...
    pub min_bytes: u32,
    /// ... or after so long.
    pub max_wait: Duration,
    /// Largest size of a batch after decompression, bytes. Also the budget for decompressed records that wait for a poll (at least
    /// `fetch_bytes`), which up to four batches may exceed.
    pub max_inflated_bytes: usize,
    /// A partition that answers with retryable errors for so long is reported by an event (and tried further).
    pub report_after: Duration,
    /// How often the assigned topics are checked for added partitions and re-creation.
    pub follow_every: Duration,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            fetch_bytes: 8 << 20,
            partition_bytes: 1 << 20,
            min_bytes: 1,
            max_wait: Duration::from_millis(500),
            max_inflated_bytes: tidemill_runtime::defaults::MAX_INFLATED_BYTES,
            report_after: Duration::from_secs(30),
            follow_every: crate::topology::REFRESH_EVERY,
        }
    }
}
