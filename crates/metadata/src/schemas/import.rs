//! Copies rows from another registry. A broker tries each step on a clone of its replica before it sends it to the quorum.

use std::sync::Arc;

use tidemill_types::meta::Rejection;
use tidemill_types::schema::{
    GLOBAL, ImportStep, MAX_NUMBER, MAX_REGISTRY_BYTES, MAX_VERSIONS, SchemaId, SchemaPosition, SchemaRecord,
    SchemaRow, SubjectControl, SubjectSettings, SubjectVersion, VersionKey, VersionState,
};

use super::{SchemaTable, change::check_name};
use crate::reject::{conflict, invalid, not_found};

impl SchemaTable {
    /// Takes one step, which is safe to repeat.
    ///
    /// # Errors
    /// It contradicts a stored row, or exceeds a limit. The table is then unchanged.
    pub fn import(&mut self, step: &ImportStep) -> Result<(), Rejection> {
        match step {
            ImportStep::Version { version, record, replaces } => {
                self.import_version(version, record.as_ref(), *replaces)?;
            }
            ImportStep::Level { subject, compatibility } => {
                let settings = SubjectSettings { compatibility: *compatibility, ..self.settings(subject) };
                if **subject != *GLOBAL {
                    check_name("subject", subject)?;
                    self.check_room(subject, 0, 0)?;
                }
                if settings != self.settings(subject) {
                    self.write(SchemaRow::Subject { name: subject.clone(), settings });
                }
            }
            ImportStep::Current(key) => self.import_current(key)?,
            ImportStep::ReserveIds(count) => {
                let highest = self.schemas.iter().last().map_or(0, |(id, _)| id.0);
                // Near the limit, half of the remaining ids stay available here.
                let reserved = SchemaId(highest + (*count).min(MAX_NUMBER.saturating_sub(highest) / 2));
                if reserved > self.last_id {
                    // A table that is still at its first position is not stored.
                    (self.last_id, self.position.version.0) = (reserved, self.position.version.0 + 1);
                }
            }
        }
        Ok(())
    }

    fn import_current(&mut self, key: &VersionKey) -> Result<(), Rejection> {
        let (subject, is_live) = (&key.subject, |v: &SubjectVersion| v.state == VersionState::Live);
        if !self.version(key).is_some_and(is_live) {
            return Err(not_found("the current", key));
        }
        if self.current(subject).is_none_or(|current| current.key != *key) {
            let has_newer = self.versions(subject).any(|v| is_live(v) && v.key.number > key.number);
            let reverted_to = has_newer.then_some(key.number);
            self.set_control(subject, SubjectControl { reverted_to, ..self.control(subject).clone() });
            self.write(SchemaRow::Subject { name: subject.clone(), settings: self.settings(subject) });
        }
        Ok(())
    }

    pub(super) fn import_version(
        &mut self,
        version: &SubjectVersion,
        record: Option<&Arc<SchemaRecord>>,
        replaces: Option<SchemaId>,
    ) -> Result<(), Rejection> {
        let (key, id) = (&version.key, version.id);
        check_name("subject", &key.subject)?;
        let is_valid = |number| (1..=MAX_NUMBER).contains(&number);
        if !is_valid(id.0) || !(is_valid(key.number) || *version == version.replaced()) {
            return Err(invalid("id and version", format_args!("1 to {MAX_NUMBER}")));
        }
        let new = self.new_record(id, record)?;
        let old = self.version(key).cloned();
        let replaced = old.as_ref().filter(|old| old.id != id).map(SubjectVersion::replaced);
        if let Some(old) = &replaced {
            let why = format!("it has id {id} at the source, and id {} here", old.id);
            if replaces != Some(old.id) {
                return Err(conflict(why));
            }
            // The reference would lead to the new schema, and records would be decoded with it.
            let uses_it = new.is_some_and(|new| new.content.references.iter().any(|r| r.version == *key));
            if let Some(referrer) = self.referrers(key).next().or(uses_it.then_some(id)) {
                return Err(conflict(format_args!("{why}, where schema {referrer} references it")));
            }
        }
        if old.is_none() || replaced.is_some() {
            self.check_room(&key.subject, 1, new.map_or(0, |new| new.content.bytes()))?;
        }
        if old.as_ref() != Some(version) {
            if let Some(record) = new {
                self.write(SchemaRow::Schema { id, record: record.clone() });
            }
            for version in replaced.into_iter().chain([version.clone()]) {
                self.write(SchemaRow::Version(version));
            }
            self.adapt_control(&key.subject, version.state == VersionState::Live);
            self.write(SchemaRow::Subject {
                name: key.subject.clone(),
                settings: self.settings(&key.subject),
            });
        }
        Ok(())
    }

    /// As elsewhere, a revert ends with a new version or with its own, and a claim with the last live version.
    fn adapt_control(&mut self, subject: &Arc<str>, is_added: bool) {
        let mut control = self.control(subject).clone();
        if is_added || !self.allows(subject, &control) {
            control.reverted_to = None;
        }
        self.set_control(
            subject,
            if self.allows(subject, &control) { control } else { SubjectControl::default() },
        );
    }

    /// The record to store, unless the id has it already.
    fn new_record<'a>(
        &self,
        id: SchemaId,
        record: Option<&'a Arc<SchemaRecord>>,
    ) -> Result<Option<&'a Arc<SchemaRecord>>, Rejection> {
        let Some(record) = record else {
            return self.schema(id).map(|_| None).ok_or_else(|| not_found("schema", id));
        };
        self.check_record(record, true)?;
        let differs = |id| self.schema(id).is_some_and(|stored| stored.fingerprint != record.fingerprint);
        if differs(id) {
            return Err(conflict(format_args!("id {id} belongs to another schema here")));
        }
        if self.ids_of_guid(record.guid).any(differs) {
            return Err(conflict("its GUID belongs to another schema here"));
        }
        Ok(self.schema(id).is_none().then_some(record))
    }

    /// Whether a version is not purged, and has not been written after `position`.
    #[must_use]
    pub fn is_listed_since(&self, key: &VersionKey, position: SchemaPosition) -> bool {
        self.versions
            .get(key)
            .is_some_and(|(at, v)| *at <= position.version && v.state != VersionState::Purged)
    }

    /// The versions and the bytes that can still be added.
    #[must_use]
    pub fn room(&self) -> (usize, usize) {
        (MAX_VERSIONS.saturating_sub(self.versions.len()), MAX_REGISTRY_BYTES.saturating_sub(self.bytes))
    }
}
