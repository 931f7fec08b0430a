//! Reads of the schema table. They all include deleted versions.

use std::{ops::Bound, sync::Arc};

use tidemill_types::schema::{
    MAX_NUMBER, SchemaId, SchemaRecord, SubjectSettings, SubjectVersion, VersionKey, VersionState,
};

use super::SchemaTable;
use crate::cow::CowMap;

/// The second parts of the keys that start with `first`.
fn paired<A: Ord + Clone, B: Ord + Clone + Default>(
    index: &CowMap<(A, B), ()>,
    first: A,
) -> impl Iterator<Item = &B> {
    let from = (first, B::default());
    index.range(Bound::Included(&from)).map_while(move |((a, b), ())| (*a == from.0).then_some(b))
}

impl SchemaTable {
    /// The schema with this id.
    #[must_use]
    pub fn schema(&self, id: SchemaId) -> Option<&Arc<SchemaRecord>> {
        self.schemas.get(&id)
    }

    /// The ids of the schema with this fingerprint, in order.
    pub fn ids_of(&self, fingerprint: [u8; 32]) -> impl Iterator<Item = SchemaId> {
        paired(&self.fingerprints, fingerprint).copied()
    }

    /// The ids of the schema with this GUID, in order.
    pub fn ids_of_guid(&self, guid: [u8; 16]) -> impl Iterator<Item = SchemaId> {
        paired(&self.guids, guid).copied()
    }

    /// One version.
    #[must_use]
    pub fn version(&self, key: &VersionKey) -> Option<&SubjectVersion> {
        self.versions.get(key).map(|(_, version)| version)
    }

    /// The versions of the subjects with this prefix, in order of subject and number.
    pub fn versions_under(&self, prefix: &str) -> impl Iterator<Item = &SubjectVersion> + use<'_> {
        let from = VersionKey { subject: prefix.into(), number: 0 };
        let all = self.versions.range(Bound::Included(&from));
        all.map_while(move |(key, (_, version))| key.subject.starts_with(&*from.subject).then_some(version))
    }

    /// The versions of all subjects that follow `key`, in order of subject and number.
    pub fn versions_after(&self, key: &VersionKey) -> impl Iterator<Item = &SubjectVersion> + use<'_> {
        self.versions.range(Bound::Excluded(key)).map(|(_, (_, version))| version)
    }

    /// The versions of a subject, in order.
    pub fn versions(&self, subject: &str) -> impl Iterator<Item = &SubjectVersion> + use<'_> {
        self.versions_and_replaced(subject).take_while(|version| version.key.number <= MAX_NUMBER)
    }

    pub(super) fn versions_and_replaced(
        &self,
        subject: &str,
    ) -> impl Iterator<Item = &SubjectVersion> + use<'_> {
        let len = subject.len();
        self.versions_under(subject).take_while(move |version| version.key.subject.len() == len)
    }

    /// The versions that have this schema.
    pub fn versions_of(&self, id: SchemaId) -> impl Iterator<Item = &SubjectVersion> {
        paired(&self.uses, id).filter_map(|key| self.version(key))
    }

    /// The schemas that reference a version directly.
    pub fn referrers(&self, key: &VersionKey) -> impl Iterator<Item = SchemaId> + use<'_> {
        paired(&self.referrers, key.clone()).copied()
    }

    /// The first of a subject's versions `numbers`, which are sorted, that a live version outside them references.
    #[must_use]
    pub fn first_referenced(&self, subject: &Arc<str>, numbers: &[u32]) -> Option<VersionKey> {
        let stays = |v: &SubjectVersion| {
            v.state == VersionState::Live
                && (v.key.subject != *subject || numbers.binary_search(&v.key.number).is_err())
        };
        let mut keys = numbers.iter().map(|&number| VersionKey { subject: subject.clone(), number });
        keys.find(|key| self.referrers(key).any(|id| self.versions_of(id).any(stays)))
    }

    /// A subject's own settings.
    #[must_use]
    pub fn settings(&self, subject: &str) -> SubjectSettings {
        self.subjects.get(subject).map(|(_, settings)| *settings).unwrap_or_default()
    }
}
