//! Decides when a ledger gets its next producer snapshot. A new owner reads everything after the last one before it serves.

/// Small entries cost a read each, so their number is limited as well as their size.
const MAX_ENTRIES: u32 = 1_024;
/// For that limit, the entries must be this many times as large as the last snapshot.
const MIN_SIZE_RATIO: u64 = 16;
/// A takeover gets this much in one small read, so a snapshot would save nothing.
const SHORT_REPLAY_BYTES: u64 = 16 << 10;

/// What was appended after the last snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SinceSnapshot {
    bytes: u64,
    entries: u32,
    snapshot_bytes: u32,
}

impl SinceSnapshot {
    /// The state directly after a snapshot of `bytes`.
    pub(super) fn after(bytes: usize) -> Self {
        Self { snapshot_bytes: u32::try_from(bytes).unwrap_or(u32::MAX), ..Self::default() }
    }

    /// Counts an entry of `bytes`.
    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.entries = self.entries.saturating_add(1);
    }

    /// Whether a ledger that is closed without a successor should end with a snapshot, which its next owner then reads instead.
    pub(super) fn needs_a_final_one(self) -> bool {
        self.bytes > SHORT_REPLAY_BYTES.max(self.snapshot_bytes.into())
    }

    /// Whether a snapshot is due. One always is after `max_bytes`.
    pub(super) fn needs_another(self, max_bytes: u64) -> bool {
        self.bytes >= max_bytes
            || (self.entries >= MAX_ENTRIES && self.bytes >= MIN_SIZE_RATIO * u64::from(self.snapshot_bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_entries_get_a_snapshot_early_unless_snapshots_are_large() {
        let entries_between = |snapshot_bytes, entry_bytes| {
            let mut since = SinceSnapshot::after(snapshot_bytes);
            while !since.needs_another(16 << 20) {
                since.add(entry_bytes);
            }
            since.entries
        };
        assert_eq!(entries_between(400, 256 << 10), 64);
        assert_eq!(entries_between(400, 256), 1_024);
        assert_eq!(entries_between(64 << 10, 256), 4_096);
        assert_eq!(entries_between(8 << 20, 256), 65_536);
    }
}
