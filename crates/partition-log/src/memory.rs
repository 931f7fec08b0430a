//! The memory that all partitions of a broker share.

use tidemill_memory::Pool;

use crate::PartitionLogConfig;

/// A size that no pool reaches.
pub(crate) const UNLIMITED: u64 = 1 << 50;

/// The pools that partition logs use.
#[derive(Clone, Debug)]
pub struct LogMemory {
    /// Produced data that is not acknowledged yet.
    pub in_flight: Pool,
    /// The read-ahead of catch-up reads.
    pub catch_up: Pool,
    /// What takeovers are reading.
    pub takeovers: Pool,
    /// The newest entries.
    pub tail_cache: Pool,
    /// What partitions remember of idempotent producers.
    pub producers: Pool,
    /// The keys of the partition that is being compacted.
    pub compaction_keys: Pool,
    /// The buffers of uploads to the bucket.
    pub uploads: Pool,
}

impl LogMemory {
    /// Pools of the sizes in `config`, for logs outside a broker.
    pub(crate) fn fixed(config: &PartitionLogConfig) -> Self {
        Self {
            in_flight: Pool::fixed(config.in_flight_bytes as u64),
            catch_up: Pool::fixed(config.catch_up_bytes as u64),
            takeovers: Pool::fixed(config.takeover_bytes),
            tail_cache: Pool::fixed(config.tail_cache_bytes),
            producers: Pool::fixed(config.producer_bytes),
            compaction_keys: Pool::fixed(config.compaction_keys_bytes),
            uploads: Pool::fixed(UNLIMITED),
        }
    }
}
