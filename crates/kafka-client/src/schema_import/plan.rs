//! Decides what an import changes. Pure. Each step is tried on a clone of the table, so a plan follows the quorum's own rules.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_metadata::{
    SchemaTable,
    schema_rules::{self as rules, SchemaSource},
};
use tidemill_types::{
    meta::Rejection,
    schema::{
        Compatibility, GLOBAL, ImportStep, SchemaPosition, SchemaRecord, SubjectVersion, VersionKey,
        VersionState,
    },
};

use super::{
    ImportChange, ImportProblem,
    ImportProblemKind::{self, Conflict, Unsupported, Warning},
    ImportReport, RegistrySnapshot, SourceVersion,
};

/// Who imports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Importer {
    /// Modes and claims apply.
    User,
    /// A mirror of a source that no longer has the only writers.
    Mirror,
    /// A mirror whose source wins over the versions here. It began to read when the table was at this position.
    Standby(SchemaPosition),
}

/// The steps and the report of one import, while they are found.
pub struct Plan<'a> {
    snapshot: &'a RegistrySnapshot,
    importer: Importer,
    table: SchemaTable,
    pending: std::vec::IntoIter<&'a SourceVersion>,
    /// The source's versions that the table does not have so far.
    missing: BTreeSet<&'a VersionKey>,
    steps: Vec<ImportStep>,
    report: ImportReport,
}

impl RegistrySnapshot {
    /// The versions `keys` and all that they reference, each after its references unless those form a cycle.
    #[must_use]
    pub fn in_reference_order<'a>(&'a self, keys: Vec<&'a VersionKey>) -> Vec<&'a SourceVersion> {
        let (mut ordered, mut seen) = (Vec::new(), BTreeSet::new());
        let mut stack: Vec<_> = keys.into_iter().rev().map(|key| (key, false)).collect();
        while let Some((key, is_expanded)) = stack.pop() {
            let Some(version) = self.versions.get(key) else { continue };
            if is_expanded {
                ordered.push(version);
            } else if seen.insert(key) {
                stack.push((key, true));
                stack.extend(version.content.references.iter().map(|r| (&r.version, false)));
            }
        }
        ordered
    }

    /// Whether the source has permanently deleted the version `key` that `referrer` references. Confluent allows that once the
    /// referrer is deleted. For a live one, the version may only be hidden, or newer than the read of its subject.
    #[must_use]
    pub fn has_lost(&self, referrer: &SourceVersion, key: &VersionKey) -> bool {
        referrer.version.state != VersionState::Live
            && !self.versions.contains_key(key)
            && !self.problems.iter().any(|problem| problem.blocks() && problem.key.subject == key.subject)
    }

    /// The problems of an import into an empty registry. It blocks while it parses.
    #[must_use]
    pub fn check(&self, validate: &dyn Fn(&SchemaSource) -> Result<(), String>) -> Vec<ImportProblem> {
        let mut plan = Plan::new(SchemaTable::default(), self, Importer::User);
        while let Some((version, input)) = plan.next_to_parse() {
            // The source is trusted to have one schema for each id, so identities are not computed.
            let record = SchemaRecord {
                guid: version.guid.unwrap_or_default(),
                fingerprint: [0; 32],
                content: version.content.clone(),
            };
            plan.add(version, record, input.and_then(|input| validate(&input)).err().as_deref());
        }
        plan.finish().1.problems
    }
}

impl<'a> Plan<'a> {
    /// Starts to plan an import of `snapshot` into `table`.
    pub fn new(table: SchemaTable, snapshot: &'a RegistrySnapshot, importer: Importer) -> Self {
        Self {
            pending: snapshot.in_reference_order(snapshot.versions.keys().collect()).into_iter(),
            missing: snapshot.versions.keys().chain(snapshot.problems.iter().map(|p| &p.key)).collect(),
            steps: Vec::new(),
            report: ImportReport {
                problems: snapshot.problems.clone(),
                changes: Vec::new(),
                room: table.room(),
            },
            snapshot,
            importer,
            table,
        }
    }

    /// Plans versions until one has to be parsed, and resolves its references. Give the result to [`Self::add`].
    pub fn next_to_parse(&mut self) -> Option<(&'a SourceVersion, Result<Arc<SchemaSource>, String>)> {
        loop {
            let next = self.pending.next()?;
            let (key, content) = (&next.version.key, &next.content);
            if let Some(r) = content.references.iter().find(|r| self.missing.contains(&r.version)) {
                self.note(Unsupported, key, &format!("it references {}, which is not copied", r.version));
            } else if let Err(error) = rules::check_subject(&key.subject) {
                self.note(Unsupported, key, &error);
            } else if self.table.schema(next.version.id).is_some_and(|stored| stored.content == *content) {
                self.store(next, None);
            } else {
                return Some((next, rules::resolve(&self.table, content)));
            }
        }
    }

    /// Plans a version. `unparsed` says why its text cannot be parsed, which does not keep it from being copied.
    pub fn add(&mut self, version: &SourceVersion, mut record: SchemaRecord, unparsed: Option<&str>) {
        let key = &version.version.key;
        // A stored reference must lead to a version.
        record.content.references.retain(|r| {
            self.table.version(&r.version).is_some() || !self.snapshot.has_lost(version, &r.version)
        });
        self.store(version, Some(Arc::new(record)));
        if let Some(why) = unparsed.filter(|_| !self.missing.contains(key)) {
            let effect = "its id is kept, but Tidemill cannot decode its records or validate their payloads";
            self.note(Warning, key, &format!("{effect}: {why}"));
        }
    }

    fn store(
        &mut self,
        SourceVersion { version, guid, .. }: &SourceVersion,
        record: Option<Arc<SchemaRecord>>,
    ) {
        let (key, id) = (&version.key, version.id);
        let (old, stored) = (self.table.version(key), self.table.schema(id));
        let has_other_guid = stored.zip(*guid).is_some_and(|(stored, guid)| stored.guid != guid);
        let bytes = record.as_ref().filter(|_| stored.is_none()).map_or(0, |record| record.content.bytes());
        let change = ImportChange {
            key: key.clone(),
            id,
            is_added: old.is_none_or(|old| old.id != id),
            is_made_current: false,
            bytes,
        };
        let replaces =
            old.filter(|old| self.is_standby() || old.state == VersionState::Purged).map(|old| old.id);
        if old != Some(version) && !self.may_change(key) {
            return;
        }
        let step = ImportStep::Version { version: version.clone(), record: record.clone(), replaces };
        if self.take(step, change.clone()) {
            self.missing.remove(key);
            if has_other_guid {
                self.note(Warning, key, "it keeps the other GUID that it has here");
            }
        } else if self.table.version(key).is_some() && self.table.schema(id).is_none() {
            // Another schema has its number, but records need only its id.
            self.take(ImportStep::Version { version: version.replaced(), record, replaces: None }, change);
        }
    }

    /// Plans the levels and the current versions, and returns all steps with their report.
    pub fn finish(mut self) -> (Vec<ImportStep>, ImportReport) {
        let troubled: BTreeSet<Arc<str>> =
            self.report.problems.iter().map(|p| p.key.subject.clone()).collect();
        for (subject, level) in &self.snapshot.levels {
            if let Importer::Standby(since) = self.importer
                && !troubled.contains(subject)
            {
                self.purge_others(subject, since);
            }
            self.set_level(subject, *level);
        }
        for (latest, number) in &self.snapshot.current {
            self.set_current(latest, *number);
        }
        self.report.problems.sort();
        (self.steps, self.report)
    }

    /// Hides the versions that the source no longer has. Their ids stay readable.
    fn purge_others(&mut self, subject: &str, since: SchemaPosition) {
        let is_gone =
            |key| !self.snapshot.versions.contains_key(key) && self.table.is_listed_since(key, since);
        for old in self.table.versions(subject).filter(|v| is_gone(&v.key)).cloned().collect::<Vec<_>>() {
            let change = ImportChange { key: old.key.clone(), id: old.id, ..ImportChange::default() };
            let version = SubjectVersion { state: VersionState::Purged, ..old };
            self.take(ImportStep::Version { version, record: None, replaces: None }, change);
        }
    }

    fn set_level(&mut self, subject: &Arc<str>, compatibility: Option<Compatibility>) {
        let (key, old) =
            (VersionKey { subject: subject.clone(), number: 0 }, rules::settings(&self.table, subject));
        let is_same = old.own.compatibility == compatibility
            || (**subject == *GLOBAL && compatibility == Some(old.compatibility));
        // The level of a claimed subject belongs to its resource.
        let is_kept =
            self.table.control(subject).claim.is_some() || (compatibility.is_none() && !self.is_standby());
        if !is_same && !is_kept && self.may_change(&key) {
            let step = ImportStep::Level { subject: subject.clone(), compatibility };
            self.take(step, ImportChange { key, ..ImportChange::default() });
        }
    }

    /// Follows a manifest's revert at the source, or its end, unless the subject has a newer version here.
    fn set_current(&mut self, latest: &VersionKey, number: u32) {
        let (subject, key) = (&latest.subject, VersionKey { number, ..latest.clone() });
        if self.missing.contains(&key) || self.missing.contains(latest) {
            return;
        }
        let Some(source) = self.snapshot.versions.get(&key) else {
            return self.note(
                Unsupported,
                latest,
                &format!("the current version {number} is not in the request"),
            );
        };
        let last = self.table.versions(subject).filter(|v| v.state == VersionState::Live).last();
        let is_kept = last.is_none_or(|last| last.key != *latest)
            || self.table.current(subject).is_some_and(|current| current.key == key)
            || (self.table.control(subject).claim.is_some() && !self.is_standby());
        if !is_kept && self.may_change(&key) {
            let (step, id) = (ImportStep::Current(key.clone()), source.version.id);
            self.take(step, ImportChange { key, id, is_made_current: true, ..ImportChange::default() });
        }
    }

    fn is_standby(&self) -> bool {
        matches!(self.importer, Importer::Standby(_))
    }

    fn may_change(&mut self, key: &VersionKey) -> bool {
        if self.importer != Importer::User {
            return true;
        }
        let why =
            match (&self.table.control(&key.subject).claim, rules::check_writable(&self.table, &key.subject))
            {
                (Some(claim), _) => format!("the subject is managed by {}", claim.owner),
                (None, Err(error)) => error,
                (None, Ok(())) => return true,
            };
        self.note(Conflict, key, &why);
        false
    }

    fn take(&mut self, step: ImportStep, change: ImportChange) -> bool {
        let before = self.table.position();
        let result = self.table.import(&step);
        match &result {
            Ok(()) if self.table.position() == before => {}
            Ok(()) => {
                self.steps.push(step);
                self.report.changes.push(change);
            }
            Err(Rejection::Conflict { why }) => self.note(Conflict, &change.key, why),
            Err(other) => self.note(Unsupported, &change.key, &other.to_string()),
        }
        result.is_ok()
    }

    fn note(&mut self, kind: ImportProblemKind, key: &VersionKey, why: &str) {
        self.report.problems.push(kind.at(&key.subject, key.number, why));
    }
}
