//! The table of the schema registry. The quorum changes it, and each broker keeps a replica by reading the newer rows.

mod change;
mod claims;
mod import;
mod lookup;
mod share;

use std::{ops::Bound, sync::Arc};

use tidemill_types::Version;
use tidemill_types::schema::{
    MAX_NUMBER, SchemaId, SchemaPage, SchemaPosition, SchemaRecord, SchemaRow, SubjectControl,
    SubjectSettings, SubjectVersion, VersionKey,
};

use crate::cow::CowMap;

/// A page ends with the row that takes it above this size.
const PAGE_BYTES: usize = 1 << 20;
/// The memory of a row and its index entries, besides its text.
const ROW_BYTES: usize = 256;
/// More ids than a cluster assigns after its last backup. Clients have cached those.
const RESTORE_ID_GAP: u32 = 100_000;
/// Without a backup, the ids continue at the seconds since this time, which are more than a cluster assigns.
const ID_CLOCK_START_S: i64 = 1_700_000_000;
/// More rows than a cluster writes after its last backup.
const RESTORE_VERSION_GAP: u64 = 1 << 32;

/// Schemas, subjects and versions. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub struct SchemaTable {
    pub(crate) position: SchemaPosition,
    /// The highest id that was assigned, imported or skipped.
    pub(crate) last_id: SchemaId,
    /// By the version at which they were written. All other fields are derived from the rows.
    pub(crate) rows: CowMap<Version, SchemaRow>,
    schemas: CowMap<SchemaId, Arc<SchemaRecord>>,
    versions: CowMap<VersionKey, (Version, SubjectVersion)>,
    subjects: CowMap<Arc<str>, (Version, SubjectSettings)>,
    controls: CowMap<Arc<str>, (Version, SubjectControl)>,
    /// An import can give one schema several ids.
    fingerprints: CowMap<([u8; 32], SchemaId), ()>,
    guids: CowMap<([u8; 16], SchemaId), ()>,
    uses: CowMap<(SchemaId, VersionKey), ()>,
    referrers: CowMap<(VersionKey, SchemaId), ()>,
    bytes: usize,
}

fn text_bytes(row: &SchemaRow) -> usize {
    match row {
        SchemaRow::Schema { record, .. } => record.content.bytes(),
        SchemaRow::Version(version) => version.key.subject.len(),
        SchemaRow::Subject { name, .. } => name.len(),
        SchemaRow::Control { control, .. } => claims::bytes(control),
    }
}

impl SchemaTable {
    /// The versions, the subjects and the bytes that count against the registry's limits.
    pub(crate) fn sizes(&self) -> (usize, usize, usize) {
        (self.versions.len(), self.subjects.len(), self.bytes)
    }

    /// How far the table has been written or read.
    #[must_use]
    pub fn position(&self) -> SchemaPosition {
        self.position
    }

    /// An estimate of the memory that it takes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.bytes + self.rows.len() * ROW_BYTES
    }

    /// Adds the page that the quorum returned for [`Self::position`]. The replica is consistent only after the last page.
    pub fn follow(&mut self, page: SchemaPage) {
        if page.next.generation != self.position.generation {
            *self = Self::default();
        }
        for (at, row) in page.rows {
            self.insert(at, row);
        }
        self.position = page.next;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.position == SchemaPosition::default()
    }

    pub(crate) fn page(&self, after: SchemaPosition) -> SchemaPage {
        let continues = after.generation == self.position.generation;
        let from = if continues { Bound::Excluded(&after.version) } else { Bound::Unbounded };
        let (mut page, mut bytes) = (SchemaPage { rows: Vec::new(), next: self.position, more: false }, 0);
        for (at, row) in self.rows.range(from) {
            page.rows.push((*at, row.clone()));
            bytes += ROW_BYTES + text_bytes(row);
            if bytes > PAGE_BYTES {
                (page.next.version, page.more) = (*at, true);
                break;
            }
        }
        page
    }

    fn write(&mut self, row: SchemaRow) {
        self.position.version.0 += 1;
        self.insert(self.position.version, row);
    }

    pub(crate) fn insert(&mut self, at: Version, row: SchemaRow) {
        let replaced = match &row {
            SchemaRow::Schema { id, record } => {
                self.last_id = self.last_id.max(*id);
                self.schemas.insert(*id, record.clone());
                self.fingerprints.insert((record.fingerprint, *id), ());
                self.guids.insert((record.guid, *id), ());
                for reference in &record.content.references {
                    self.referrers.insert((reference.version.clone(), *id), ());
                }
                None
            }
            SchemaRow::Version(version) => {
                if let Some((_, old)) = self.versions.get(&version.key) {
                    self.uses.remove(&(old.id, old.key.clone()));
                }
                self.uses.insert((version.id, version.key.clone()), ());
                self.versions.insert(version.key.clone(), (at, version.clone())).map(|(old, _)| old)
            }
            SchemaRow::Subject { name, settings } => {
                self.subjects.insert(name.clone(), (at, *settings)).map(|(old, _)| old)
            }
            SchemaRow::Control { name, control } => {
                self.controls.insert(name.clone(), (at, control.clone())).map(|(old, _)| old)
            }
        };
        self.bytes += text_bytes(&row);
        self.bytes -= replaced.and_then(|old| self.rows.remove(&old)).map_or(0, |old| text_bytes(&old));
        self.rows.insert(at, row);
    }

    /// Replicas do not notice the removal, so the caller must start a generation.
    fn remove(&mut self, at: Version) {
        let Some(row) = self.rows.remove(&at) else { return };
        self.bytes -= text_bytes(&row);
        match row {
            SchemaRow::Schema { id, record } => {
                self.schemas.remove(&id);
                self.fingerprints.remove(&(record.fingerprint, id));
                self.guids.remove(&(record.guid, id));
                for reference in &record.content.references {
                    self.referrers.remove(&(reference.version.clone(), id));
                }
            }
            SchemaRow::Version(version) => {
                self.versions.remove(&version.key);
                self.uses.remove(&(version.id, version.key));
            }
            SchemaRow::Subject { name, .. } => {
                self.subjects.remove(&name);
            }
            SchemaRow::Control { name, .. } => {
                self.controls.remove(&name);
            }
        }
    }

    fn start_generation(&mut self, gap: u64) {
        let version = Version(self.position.version.0.saturating_add(gap));
        self.position = SchemaPosition { generation: version, version };
    }

    /// Skips the ids that the old cluster may have assigned after this backup.
    pub(crate) fn skip_lost_ids(&mut self) {
        self.last_id = SchemaId(self.last_id.0.saturating_add(RESTORE_ID_GAP).min(MAX_NUMBER));
        self.start_generation(RESTORE_VERSION_GAP);
    }

    /// Skips the ids of a cluster that has no backup, and may have been restored before.
    pub(crate) fn skip_all_lost_ids(&mut self, now_ms: i64) {
        let seconds = u32::try_from((now_ms / 1_000 - ID_CLOCK_START_S).max(0)).unwrap_or(MAX_NUMBER);
        self.last_id = SchemaId(self.last_id.0.max(seconds.min(MAX_NUMBER / 2)));
        self.start_generation(RESTORE_VERSION_GAP);
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        for (at, row) in self.rows.iter() {
            let is_complete = match row {
                SchemaRow::Schema { record, .. } => {
                    record.content.references.iter().all(|r| self.versions.contains(&r.version))
                }
                SchemaRow::Version(v) => {
                    self.schemas.contains(&v.id) && self.subjects.contains(&v.key.subject)
                }
                SchemaRow::Subject { .. } => true,
                SchemaRow::Control { name, control } => {
                    self.subjects.contains(name) && self.allows(name, control)
                }
            };
            if !is_complete || *at > self.position.version {
                return Err(format!(
                    "row {at} of the schema registry refers to something that does not exist"
                ));
            }
        }
        if self.rows.len()
            != self.schemas.len() + self.versions.len() + self.subjects.len() + self.controls.len()
            || self.bytes != self.rows.iter().map(|(_, row)| text_bytes(row)).sum::<usize>()
        {
            return Err("the indexes of the schema registry do not match its rows".to_owned());
        }
        Ok(())
    }
}
