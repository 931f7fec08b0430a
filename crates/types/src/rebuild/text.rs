//! The phrases that the CLI, the cluster's health and the operator share.

use super::{MissingBookie, RebuildStatus};

/// A phrase names this many bookies, and counts the rest.
const NAMED: usize = 10;

/// What a rebuild reports instead of a result if the bookies have lost their data too.
pub const NO_BOOKIE_DATA: &str = "no bookie has data, although the cluster had records, so nothing was rebuilt and the bucket is \
    unchanged. If the bookies' disks still exist, start the bookies with them. If they are lost, restore from the bucket instead: \
    create a new cluster with empty disks and --restore-from URL (spec.restoreFrom in a manifest). To continue here with only the \
    offloaded records, restart the brokers with --restore-accept-gaps";

fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Such as `2 bookies (bookie-1, 1 whose name is unknown)`.
#[must_use]
pub fn describe_bookies(known: &[MissingBookie], unnamed: u32) -> String {
    let name = |b: &MissingBookie| if b.name.is_empty() { b.id.to_string() } else { b.name.clone() };
    let mut parts: Vec<String> = known.iter().take(NAMED).map(name).collect();
    if known.len() > NAMED {
        parts.push(format!("{} more", known.len() - NAMED));
    }
    if unnamed > 0 {
        parts.push(format!("{unnamed} whose name is unknown"));
    }
    format!("{} ({})", count(known.len() as u64 + u64::from(unnamed), "bookie"), parts.join(", "))
}

impl RebuildStatus {
    /// Whether a running rebuild has reported [`NO_BOOKIE_DATA`].
    #[must_use]
    pub fn finds_no_data(&self) -> bool {
        let progress = self.record.as_ref().filter(|_| self.is_rebuilding()).map(|record| &record.progress);
        progress.is_some_and(|p| {
            p.activity == NO_BOOKIE_DATA || p.at_risk.iter().any(|risk| risk == NO_BOOKIE_DATA)
        })
    }

    /// The bookies that a running rebuild waits for, if any.
    #[must_use]
    pub fn describe_missing(&self) -> Option<String> {
        let progress = &self.record.as_ref()?.progress;
        (self.is_rebuilding() && progress.is_waiting())
            .then(|| describe_bookies(&progress.missing, progress.unnamed))
    }

    /// Such as `2 orphaned ledgers with 4096 bytes`, if there are any.
    #[must_use]
    pub fn describe_orphans(&self) -> Option<String> {
        let (ledgers, bytes) = (count(self.orphans, "orphaned ledger"), count(self.orphan_bytes, "byte"));
        (self.orphans > 0).then(|| format!("{ledgers} with {bytes}"))
    }
}
