//! What a member tells its coordinator about its handler.

use tidemill_group::{FailingRecord, HandlerReport, MAX_REPORTED_PARTITIONS, PartitionReport};
use tidemill_types::HandlerFailures;

use super::Assignments;
use crate::messages::consume::stream::slot::Hold;

/// The coordinator keeps the error texts of this many partitions, so no more are sent.
const MAX_TEXTS: usize = 32;

impl Assignments {
    /// The failing partitions, beginning with the one that has failed for longest, and then the paused ones.
    pub(in crate::messages::consume::stream) fn report(&self) -> HandlerReport {
        let mut chosen = Vec::new();
        for (id, slot) in self.slots() {
            if slot.failures.is_some() || slot.failing.is_some() || slot.hold == Some(Hold::Paused) {
                chosen.push((slot.failures.as_ref().map(|(since, _)| *since), id, slot));
            }
        }
        chosen.sort_by_key(|(since, ..)| (since.is_none(), *since));
        let mut partitions = Vec::new();
        for (_, id, slot) in chosen.into_iter().take(MAX_REPORTED_PARTITIONS) {
            let has_text = partitions.len() < MAX_TEXTS;
            let failures = slot.failures.as_ref().map(|(_, f)| {
                HandlerFailures::new(f.count, if has_text { &f.last_error } else { "" }, f.last_ms)
            });
            // Each change of the record is stored, so its count stops where it no longer matters.
            let enough = self.rule.unwrap_or_default().enough_failures();
            let record = slot.failing.map(|r| FailingRecord { failures: r.failures.min(enough), ..r });
            partitions.push(PartitionReport {
                id,
                failures,
                paused: slot.hold == Some(Hold::Paused),
                record,
            });
        }
        HandlerReport { failures: self.failures.clone(), partitions, dead_letter_topic: None }
    }
}
