//! The claims of subjects. Brokers enforce them, and every change is conditional on the claim that its broker has read.

use std::sync::Arc;

use tidemill_types::meta::Rejection;
use tidemill_types::schema::{
    SchemaChange, SchemaRow, SubjectControl, SubjectUpdate, SubjectVersion, VersionState,
};

use super::SchemaTable;
use crate::{command::control::check_claim, reject::invalid};

static UNCLAIMED: SubjectControl = SubjectControl { claim: None, reverted_to: None };

/// What a claim counts towards the size of the registry.
pub(super) fn bytes(control: &SubjectControl) -> usize {
    control.claim.as_ref().map_or(0, |claim| claim.uid.len() + claim.owner.len())
}

impl SchemaTable {
    /// The claim of a subject.
    #[must_use]
    pub fn control(&self, subject: &str) -> &SubjectControl {
        self.controls.get(subject).map_or(&UNCLAIMED, |(_, control)| control)
    }

    /// The version for records without framing: the latest, unless a claim has reverted to an earlier one.
    #[must_use]
    pub fn current(&self, subject: &str) -> Option<&SubjectVersion> {
        self.selected(subject, self.control(subject))
    }

    fn selected(&self, subject: &str, control: &SubjectControl) -> Option<&SubjectVersion> {
        let live = self.versions(subject).filter(|v| v.state == VersionState::Live);
        live.filter(|v| control.reverted_to.is_none_or(|number| number == v.key.number)).last()
    }

    /// Whether the subject has the live version that `control` needs.
    pub(super) fn allows(&self, subject: &str, control: &SubjectControl) -> bool {
        *control == UNCLAIMED || self.selected(subject, control).is_some()
    }

    pub(super) fn set_control(&mut self, subject: &Arc<str>, control: SubjectControl) {
        if *self.control(subject) != control {
            self.write(SchemaRow::Control { name: subject.clone(), control });
        }
    }

    /// The caller discards the table after an error.
    pub(super) fn apply(&mut self, change: &SchemaChange, update: &SubjectUpdate) -> Result<(), Rejection> {
        let (subject, control) = (&change.subject, &update.control);
        control.claim.as_ref().map_or(Ok(()), check_claim)?;
        self.check_unchanged(change)?;
        if let Some(record) = &update.record {
            self.register(change, record, None, None)?;
        }
        let is_restored = |v: &&SubjectVersion| update.undelete && v.state == VersionState::SoftDeleted;
        for version in self.versions(subject).filter(is_restored).cloned().collect::<Vec<_>>() {
            self.write(SchemaRow::Version(SubjectVersion { state: VersionState::Live, ..version }));
        }
        if self.selected(subject, control).is_none() {
            return Err(invalid("version", "one that is not deleted"));
        }
        self.check_room(subject, 0, bytes(control).saturating_sub(bytes(self.control(subject))))?;
        self.set_control(subject, control.clone());
        self.write(SchemaRow::Subject { name: subject.clone(), settings: update.settings });
        Ok(())
    }

    /// The resources of a restored cluster have new uids.
    pub(crate) fn release_all_claims(&mut self) {
        for (subject, (_, control)) in self.controls.clone().iter() {
            self.set_control(subject, SubjectControl { claim: None, reverted_to: control.reverted_to });
        }
    }
}
