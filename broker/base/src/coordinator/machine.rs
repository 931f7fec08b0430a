//! What the runner needs from a state machine.

use std::hash::Hash;

use tidemill_group::Now;
use tidemill_partition_log::StoredBatch;
use tidemill_record::Batch;
use tidemill_types::Offset;

/// What operations changed: records to append, and the keys whose parked requests must be checked again.
pub trait Effects: Default + Send + 'static {
    /// What a parked request waits on, such as one member of one group.
    type Key: Eq + Hash + Send + 'static;

    /// Adds the effects of a later operation.
    fn merge(&mut self, later: Self);

    /// The approximate size of the records, in bytes.
    fn size(&self) -> usize;

    /// The records as batches that fit one entry each; none if nothing has to be appended.
    fn encode(&self, now_ms: i64) -> Result<Vec<Batch>, String>;

    /// The keys whose state changed.
    fn touched(&self) -> impl Iterator<Item = &Self::Key>;
}

/// The records of a snapshot's part, in pieces that are created one at a time. No other record comes between them.
pub type Pieces<'a, E> = Box<dyn Iterator<Item = E> + Send + 'a>;

/// The state of one partition of an internal topic. No method blocks or does I/O.
///
/// Replaying the records of all effects so far must rebuild the durable part of the state.
pub trait StateMachine: Send + 'static {
    /// What its operations change.
    type Effects: Effects;
    /// Where a snapshot continues.
    type Cursor: Send;
    /// Whether ticks and snapshots are skipped while the disks are full, so that the state stays loaded and can be read.
    const PAUSES_ON_FULL_DISKS: bool = false;

    /// Applies the records of a stored batch whose offsets are at least `from`.
    fn replay(&mut self, batch: &StoredBatch, from: Offset) -> Result<(), String>;

    /// Called once after the replay, before any operation.
    fn start(&mut self, now: Now) -> Self::Effects;

    /// Resolves when outside input, such as the list of topics, has changed. False stops the coordinator. It must be cancel safe.
    fn input_changed(&mut self) -> impl Future<Output = bool> + Send;

    /// Applies the current outside input.
    fn apply_input(&mut self, now: Now) -> Self::Effects;

    /// Applies timeouts. Every operation that arrived before `now` has been applied. `stalled` means that the process was
    /// paused, so silence from clients proves nothing.
    fn tick(&mut self, now: Now, stalled: bool) -> Self::Effects;

    /// Whether one tick a second is enough until the next operation or input. It is called after a tick.
    fn is_idle(&self) -> bool {
        false
    }

    /// Called after `effects` have become durable.
    fn durable(&mut self, effects: &Self::Effects);

    /// The approximate size of a snapshot in bytes, or `None` if key compaction keeps the log short.
    fn snapshot_size(&self) -> Option<u64>;

    /// About `max_bytes` of the state after `after` as records, and where to continue unless that was the end.
    fn snapshot_part(
        &self,
        after: Option<&Self::Cursor>,
        max_bytes: usize,
    ) -> (Pieces<'_, Self::Effects>, Option<Self::Cursor>);
}
