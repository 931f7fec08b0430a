//! A partition: a chain of ledgers with one owner at a time.
//!
//! [`PartitionLog`] is what a broker holds for each partition that it owns: take-over, idempotent produce, rolling,
//! barriers, reads from the tail cache and from bookies. The protocol stands in `docs/protocol/partition-log.md`, the
//! bytes in front of every entry in `docs/formats/envelope.md`. Rules of the ledger protocol are named by their numbers
//! (`R10`, `1.8`), those of the layers above as `2.1`.

mod cache;
pub mod compaction;
mod config;
mod context;
pub mod envelope;
mod error;
mod failures;
pub mod index;
mod memory;
mod mirror;
mod partition;
pub mod pipeline;
pub mod producers;
mod queues;
pub mod rebuild;
pub mod retention;
mod returned_runs;
mod schedule;
mod source;
pub mod tier;
mod types;
mod write_mode;

pub use config::{
    MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, OVERFLOW_REJECT, PartitionLogConfig, RETENTION_OVERFLOW,
    refusing_size, roll_bytes, roll_ms,
};
pub use context::{LogContext, OwnerSession, PartitionMeta};
pub use error::{FetchError, ProduceError, WriteOutcome};
pub use failures::{Activity, Failure, Failures};
pub use memory::LogMemory;
pub use mirror::{Durable, MirrorError, MirrorPosition, MirroredAppend};
pub use partition::entries::stored_batches;
pub use partition::{
    ForceCloseError, INTERNAL_SETTING, LostRecords, MIN_MERGED_BATCHES, OFFSETS_GIVEN_UP, PartitionLog,
    ProduceHandle, Reservation, SizeMemo, StoredBytes, force_close, forecast_loss, release_removed,
};
pub use queues::QueueProgress;
pub use types::{
    BatchOutcome, CompactionCounters, CompactionStatus, Description, Gap, GapKind, Lag, ListedOffset,
    LogCounters, LogState, OffsetSpec, ProduceOutcome, ReadResult, StoredBatch,
};
pub use write_mode::{FinalEnd, WriteMode};
