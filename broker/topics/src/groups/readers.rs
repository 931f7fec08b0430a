//! Who reads each partition of a group, and what that member reports about it.

use std::collections::BTreeMap;

use tidemill_group::{GroupState, HandlerReport, MemberId, PartitionReport};
use tidemill_types::PartitionId;

use super::stalls::Sample;

pub(super) struct Readers<'a> {
    pub(super) state: &'a GroupState,
    pub(super) holders: BTreeMap<PartitionId, &'a MemberId>,
    pub(super) reports: BTreeMap<PartitionId, PartitionReport>,
    has_kafka_members: bool,
}

impl<'a> Readers<'a> {
    pub(super) fn of(state: &'a GroupState, reports: BTreeMap<MemberId, HandlerReport>) -> Self {
        let mut readers = Self {
            state,
            holders: BTreeMap::new(),
            reports: BTreeMap::new(),
            has_kafka_members: state.has_kafka_members(),
        };
        for (id, member) in &state.members {
            readers.holders.extend(member.assigned.keys().chain(member.revoking.keys()).map(|p| (*p, id)));
        }
        for partition in reports.into_values().flat_map(|report| report.partitions) {
            readers.reports.insert(partition.id, partition);
        }
        readers
    }

    pub(super) fn sample(&self, id: PartitionId) -> Sample {
        let report = self.reports.get(&id);
        let failing = self.state.note(id).failing.filter(|record| !record.is_dead_letter);
        // A consumer that keeps crashing holds its partitions only for moments, and reports nothing.
        let is_held = self.holders.contains_key(&id) || failing.is_some_and(|r| r.crashed_ms.is_some());
        let reported =
            report.and_then(|report| report.failures.as_ref()).map_or(0, |failures| failures.count);
        Sample {
            committed: self.state.offsets.get(&id).map(|c| c.offset),
            is_read: is_held && !report.is_some_and(|report| report.paused),
            obeys_marks: is_held && !self.has_kafka_members,
            failures: reported.max(failing.map_or(0, |record| record.failures.into())),
        }
    }
}
