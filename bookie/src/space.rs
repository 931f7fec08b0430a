//! Room on the disks.

use tidemill_storage::{EngineInfo, SpaceState};

/// Plain adds are refused: by wish, or because no lane has room for them. One full lane of several refuses its own ledgers
/// only, but a new ledger may hash to it, so the bookie as a whole says read-only.
pub(crate) fn is_read_only(info: &EngineInfo) -> bool {
    info.read_only || info.lanes.iter().any(|l| l.space != SpaceState::ReadWrite)
}

/// Whether brokers may rely on this bookie for essential adds.
pub(crate) fn has_headroom(info: &EngineInfo) -> bool {
    !info.read_only && info.lanes.iter().all(|l| l.has_headroom)
}

/// The spare headroom of the fullest lane, because one ledger may use all of it.
pub(crate) fn spare_headroom_bytes(info: &EngineInfo) -> u64 {
    info.lanes.iter().map(|l| l.spare_headroom_bytes).min().unwrap_or(0)
}

/// Bytes that plain adds can still write, if they spread evenly over the lanes.
pub(crate) fn writable_bytes(info: &EngineInfo) -> u64 {
    let least = info.lanes.iter().map(|l| l.writable_bytes).min().unwrap_or(0);
    least.saturating_mul(info.lanes.len() as u64)
}

/// Bytes that drains and moves may still write, if they spread evenly over the lanes. They stop at `percent` of a disk, and a
/// twentieth of it before the bookie would become read-only, which comes first on a small disk.
pub(crate) fn copy_room_bytes(info: &EngineInfo, percent: u8) -> u64 {
    let rooms = info.lanes.iter().map(|l| {
        let kept = l.total_bytes / 100 * u64::from(100_u8.saturating_sub(percent));
        l.free_bytes.saturating_sub(kept).min(l.writable_bytes.saturating_sub(l.total_bytes / 20))
    });
    rooms.min().unwrap_or(0).saturating_mul(info.lanes.len() as u64)
}

/// Free bytes of the fullest lane times their number: what ledgers that are spread evenly can still get.
pub(crate) fn free_bytes(info: &EngineInfo) -> u64 {
    let least = info.lanes.iter().map(|l| l.free_bytes).min().unwrap_or(0);
    least.saturating_mul(info.lanes.len() as u64)
}

/// Bytes of all lanes' file systems.
pub(crate) fn total_bytes(info: &EngineInfo) -> u64 {
    info.lanes.iter().map(|l| l.total_bytes).sum()
}

/// Less than a quarter is free, or less than a fifth can be written. Brokers then drop offloaded ledgers, whose space should return
/// before writes are refused.
pub(crate) fn is_short_of_space(info: &EngineInfo) -> bool {
    is_read_only(info)
        || free_bytes(info) < total_bytes(info) / 4
        || writable_bytes(info) < total_bytes(info) / 5
}
