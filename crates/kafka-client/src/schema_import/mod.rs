//! What is read from another schema registry, and what an import makes of it.

mod json;
mod plan;

use std::{collections::BTreeMap, fmt, sync::Arc};

use tidemill_types::{
    schema::{Compatibility, SchemaContent, SchemaId, SubjectVersion, VersionKey},
    text::quoted,
};

pub use self::{
    json::{is_unset, normal_metadata, parse_level, positive},
    plan::{Importer, Plan},
};

/// The most versions, and the most levels, in a client's request.
pub const MAX_IMPORT_ITEMS: usize = 1_000;
/// A cluster that follows a registry leaves it at least this many further ids.
pub const RESERVED_IDS: u32 = 1_000_000;
/// The number by which a reference names its subject's latest version, until it is resolved.
pub const LATEST_VERSION: u32 = u32::MAX;

/// A version in another registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceVersion {
    /// Its subject, number, id and state.
    pub version: SubjectVersion,
    /// Its GUID, if that registry has GUIDs.
    pub guid: Option<[u8; 16]>,
    /// Its schema.
    pub content: SchemaContent,
}

/// Some subjects of another registry.
#[derive(Clone, Debug, Default)]
pub struct RegistrySnapshot {
    /// The number of each subject's current version, by its latest live version. Only Tidemill tells them apart.
    pub current: BTreeMap<VersionKey, u32>,
    /// Their versions.
    pub versions: BTreeMap<VersionKey, SourceVersion>,
    /// The own level of each subject that was read. The empty name has the global level.
    pub levels: BTreeMap<Arc<str>, Option<Compatibility>>,
    /// What is left out.
    pub problems: Vec<ImportProblem>,
}

/// Why something is not copied, the most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImportProblemKind {
    /// It contradicts this registry.
    Conflict,
    /// No Tidemill registry can store it.
    Unsupported,
    /// It does not prevent an import or a promotion.
    Warning,
}

/// Something that is not copied.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImportProblem {
    /// Its kind.
    pub kind: ImportProblemKind,
    /// The number 0 stands for the whole subject, and the empty subject for the whole registry.
    pub key: VersionKey,
    /// What is wrong.
    pub message: String,
}

impl ImportProblemKind {
    /// Its name in the API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Conflict => "Conflict",
            Self::Unsupported => "Unsupported",
            Self::Warning => "Warning",
        }
    }

    /// A problem of this kind, with a shortened message.
    #[must_use]
    pub fn at(self, subject: &str, number: u32, message: &str) -> ImportProblem {
        let key = VersionKey { subject: subject.into(), number };
        ImportProblem { kind: self, key, message: message.chars().take(500).collect() }
    }
}

impl ImportProblem {
    /// Whether it is more than a warning.
    #[must_use]
    pub fn blocks(&self) -> bool {
        self.kind != ImportProblemKind::Warning
    }
}

impl fmt::Display for ImportProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&*self.key.subject, self.key.number) {
            ("", _) => f.write_str(&self.message),
            (subject, 0) => write!(f, "subject {}: {}", quoted(subject), self.message),
            (subject, number) => {
                write!(f, "version {number} of subject {}: {}", quoted(subject), self.message)
            }
        }
    }
}

/// A change of one version or level.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportChange {
    /// The number 0 stands for the level.
    pub key: VersionKey,
    /// The version's id.
    pub id: SchemaId,
    /// Whether the version is new here.
    pub is_added: bool,
    /// Whether the change is that the version becomes the subject's current one.
    pub is_made_current: bool,
    /// The size of its schema, if that is new here.
    pub bytes: usize,
}

/// What an import has changed, or would change.
#[derive(Clone, Debug, Default)]
pub struct ImportReport {
    /// What cannot be copied, including the problems of the snapshot.
    pub problems: Vec<ImportProblem>,
    /// What can.
    pub changes: Vec<ImportChange>,
    /// The versions and the bytes for which the registry had room before.
    pub room: (usize, usize),
}

/// How much an import stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportMode {
    /// Nothing.
    DryRun,
    /// Everything, or nothing if a problem blocks it.
    Complete,
    /// Whatever has no problem.
    Partial,
}

/// What the leader of a mirror has to do about its source's registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaDuty {
    /// Whether the source's versions replace those here. That ends with the first promotion.
    pub is_standby: bool,
    /// Whether a planned promotion waits for a pass over all subjects.
    pub needs_final_pass: bool,
}
