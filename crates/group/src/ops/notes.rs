//! Stores the records on which a group fails, and where its redriven records end.

use tidemill_types::{GroupName, PartitionId};

use crate::{
    Coordinator, Effects, FailingRecord, GroupError, GroupState, HandlerReport, MemberId, Now, Outcome,
    log::Record,
};

impl Coordinator {
    /// Lets it write notes and histories, which requires feature level 20. Until then, no failure outlives its member.
    pub fn allow_notes(&mut self) {
        self.stores_notes = true;
    }

    /// Stores the failing records that a member reports for its partitions.
    pub(super) fn note_failures(
        &mut self,
        name: &GroupName,
        id: &MemberId,
        report: &HandlerReport,
        now: Now,
    ) -> Effects {
        let mut effects = Effects::default();
        let Some(g) = self.groups.get_mut(name).filter(|_| self.stores_notes) else { return effects };
        let own = report.partitions.iter().filter(|p| g.owners.get(&p.id) == Some(id));
        for (partition, reported) in own.filter_map(|p| Some((p.id, p.record?))) {
            if g.state.edit_note(partition, |note| note.failing = Some(merged(note.failing, reported, now))) {
                effects.records.push(Record::note(name, partition, &g.state));
            }
        }
        effects
    }

    /// Notes that the failing record at `offset` has a dead letter, so that its consumers skip it. It does nothing if the group
    /// has got past that record.
    ///
    /// # Errors
    /// In the outcome: `UnknownGroup`.
    pub fn note_dead_letter(&mut self, name: &GroupName, partition: PartitionId, offset: i64) -> Outcome<()> {
        let Some(g) = self.groups.get_mut(name) else { return Outcome::refused(GroupError::UnknownGroup) };
        let mut effects = Effects::default();
        let has_changed = g.state.edit_note(partition, |note| {
            if let Some(record) = note.failing.as_mut().filter(|record| record.offset == offset) {
                record.is_dead_letter = true;
            }
        });
        if has_changed {
            effects.records.push(Record::note(name, partition, &g.state));
            effects.changed.extend(g.owners.get(&partition).map(|id| (name.clone(), id.clone())));
        }
        Outcome { effects, answer: Ok(()) }
    }

    /// Notes that records were redriven to the group before each of these offsets.
    ///
    /// # Errors
    /// In the outcome: `UnknownGroup`.
    pub fn note_redriven(&mut self, name: &GroupName, ends: &[(PartitionId, i64)]) -> Outcome<()> {
        let Some(g) = self.groups.get_mut(name) else { return Outcome::refused(GroupError::UnknownGroup) };
        let mut effects = Effects::default();
        for &(partition, end) in ends.iter().filter(|_| self.stores_notes) {
            if g.state.edit_note(partition, |note| note.redriven_until = note.redriven_until.max(Some(end))) {
                effects.records.push(Record::note(name, partition, &g.state));
            }
        }
        Outcome { effects, answer: Ok(()) }
    }

    /// Kafka's consumers fetch without naming their group, so they would pass over its redriven records.
    pub(crate) fn check_no_redriven(&self, name: &GroupName) -> Result<(), GroupError> {
        match self.group(name).is_some_and(GroupState::has_redriven) {
            true => Err(GroupError::Redriven),
            false => Ok(()),
        }
    }
}

/// The member has continued the stored clock, so its times count. Only the coordinator knows of crashes.
fn merged(stored: Option<FailingRecord>, reported: FailingRecord, now: Now) -> FailingRecord {
    let stored = stored.filter(|stored| stored.offset == reported.offset).unwrap_or_default();
    // A report that is repeated must not differ from the stored one, so only a time that is far ahead is replaced.
    let is_plausible = reported.since_ms <= now.wall_ms.saturating_add(MAX_SKEW_MS);
    FailingRecord {
        failures: reported.failures.max(stored.failures),
        since_ms: if is_plausible { reported.since_ms } else { now.wall_ms },
        crashed_ms: stored.crashed_ms,
        is_dead_letter: reported.is_dead_letter || stored.is_dead_letter,
        ..reported
    }
}

/// How far the clock of a member's broker may be ahead.
const MAX_SKEW_MS: i64 = 60_000;
