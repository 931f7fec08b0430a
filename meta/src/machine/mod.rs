//! The replicated state: applied from the log, read by the service, written out as snapshots.

mod ring;
mod shared;
mod snapshot;
mod store;
mod wakeups;

#[cfg(test)]
mod tests;

#[cfg(feature = "test-util")]
pub(crate) use self::snapshot::{read_head, write_head};
pub(crate) use self::{
    ring::Resume,
    shared::Machine,
    snapshot::{MAX_SNAPSHOT, SnapshotFile, SnapshotFolder, read_newest_snapshot},
    store::MachineStore,
};
