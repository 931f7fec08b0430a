//! Which adds of a ledger may use the headroom of a bookie with full disks.

use tidemill_types::EntryId;

/// The entries of one ledger that must be acknowledged even on full disks.
///
/// Entries are acknowledged in order, so an essential entry also needs the unacknowledged ones before it. An entry uses the headroom
/// only if it is sent while it lacks its ack quorum. One full bookie among writable ones is therefore not filled with records.
#[derive(Clone, Copy, Debug)]
pub struct Essential {
    /// The last entry that is essential.
    until: EntryId,
    /// The first and last entry that use the headroom. All replicas get them in this way, not only the ack quorum.
    marked: (EntryId, EntryId),
}

impl Default for Essential {
    fn default() -> Self {
        Self { until: EntryId::NONE, marked: (EntryId::NONE, EntryId::NONE) }
    }
}

impl Essential {
    /// Makes the entries up to `entry` essential.
    pub fn extend_to(&mut self, entry: EntryId) {
        self.until = self.until.max(entry);
    }

    /// Whether an essential entry waits for its ack quorum, or can still be appended.
    #[must_use]
    pub fn is_pending(&self, lac: EntryId) -> bool {
        self.until > lac
    }

    /// Whether `entry`, which is sent now, may use the headroom.
    pub fn on_send(&mut self, entry: EntryId, lac: EntryId) -> bool {
        if entry > lac.max(self.marked.1) && entry <= self.until {
            self.marked = (lac.next(), self.until);
        }
        (self.marked.0..=self.marked.1).contains(&entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sends(essential: &mut Essential, lac: i64) -> Vec<i64> {
        (0..8).filter(|entry| essential.on_send(EntryId(*entry), EntryId(lac))).collect()
    }

    #[test]
    fn an_essential_entry_takes_the_unacknowledged_ones_before_it_along() {
        let mut essential = Essential::default();
        assert!(sends(&mut essential, -1).is_empty());
        essential.extend_to(EntryId(5));
        assert_eq!(sends(&mut essential, 2), [3, 4, 5]);
        assert_eq!(sends(&mut essential, 5), [3, 4, 5], "the last replica gets them too");
    }

    #[test]
    fn entries_that_other_bookies_acknowledged_leave_the_headroom_alone() {
        let mut essential = Essential::default();
        essential.extend_to(EntryId(5));
        assert!(essential.is_pending(EntryId(4)) && !essential.is_pending(EntryId(5)));
        assert!(sends(&mut essential, 5).is_empty());
    }
}
