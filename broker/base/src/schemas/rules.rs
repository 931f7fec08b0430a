//! Decisions about versions, modes and deletions. They only read the table.

use std::collections::BTreeSet;

pub(super) use tidemill_metadata::schema_rules::settings;
use tidemill_metadata::{SchemaTable, schema_rules};
use tidemill_types::schema::GLOBAL;

use super::Result;
use crate::{
    api::schemas::{
        Compatibility, Imported, Refusal, Registered, SchemaId, SchemaRecord, SettingChange, SubjectMode,
        SubjectSettings, SubjectVersion, VersionState, WhichVersion,
    },
    error::RequestError,
};

pub(super) fn check_subject(subject: &str) -> Result<()> {
    schema_rules::check_subject(subject).map_err(|why| Refusal::InvalidSubject.because(why))
}

pub(super) fn is_live(version: &SubjectVersion) -> bool {
    version.state == VersionState::Live
}

/// `deleted` includes soft-deleted versions.
pub(super) fn is_listed(version: &SubjectVersion, deleted: bool) -> bool {
    is_live(version) || (deleted && version.state == VersionState::SoftDeleted)
}

/// The versions of a subject, or only one of them. The list is never empty.
pub(super) fn select<'a>(
    table: &'a SchemaTable,
    subject: &str,
    which: Option<WhichVersion>,
    deleted: bool,
) -> Result<Vec<&'a SubjectVersion>> {
    let all: Vec<_> = table.versions(subject).filter(|v| is_listed(v, deleted)).collect();
    let Some(&latest) = all.last() else {
        return Err(Refusal::UnknownSubject.because(format!("subject {subject:?} not found")));
    };
    match which {
        None => Ok(all),
        Some(WhichVersion::Latest) => Ok(vec![latest]),
        Some(WhichVersion::Current) => Ok(vec![table.current(subject).unwrap_or(latest)]),
        Some(WhichVersion::Number(number)) => {
            let found = all.into_iter().find(|v| v.key.number == number).map(|v| vec![v]);
            found.ok_or_else(|| {
                Refusal::UnknownVersion.because(format!("version {number} of subject {subject:?} not found"))
            })
        }
    }
}

pub(super) fn registered(table: &SchemaTable, version: &SubjectVersion) -> Result<Registered> {
    let record = table
        .schema(version.id)
        .ok_or_else(|| RequestError::internal("read a version", "it has no schema"))?;
    Ok(Registered { version: version.clone(), record: record.clone() })
}

/// The newest version of the subject that has one of `ids`, and the id and number of `wanted`.
pub(super) fn find<'a>(
    table: &'a SchemaTable,
    subject: &str,
    ids: &BTreeSet<SchemaId>,
    wanted: Imported,
    deleted: bool,
) -> Option<&'a SubjectVersion> {
    let matches = |v: &&SubjectVersion| {
        ids.contains(&v.id)
            && wanted.id.is_none_or(|id| id == v.id)
            && wanted.number.is_none_or(|n| n == v.key.number)
    };
    table.versions(subject).filter(|v| is_listed(v, deleted)).filter(matches).last()
}

pub(super) fn check_writable(table: &SchemaTable, subject: &str) -> Result<()> {
    schema_rules::check_writable(table, subject).map_err(|why| Refusal::NotPermitted.because(why))
}

/// Checks that the mode and the references allow a new version.
pub(super) fn check_addition(
    table: &SchemaTable,
    subject: &str,
    record: &SchemaRecord,
    imported: Imported,
) -> Result<()> {
    check_writable(table, subject)?;
    let refuse = |why| Err(Refusal::NotPermitted.because(format!("subject {subject:?} {why}")));
    if settings(table, subject).mode == SubjectMode::Import {
        return if imported.id.is_some() {
            Ok(())
        } else {
            refuse("is in IMPORT mode, which requires an id")
        };
    }
    let next = table.versions(subject).last().map_or(1, |v| v.key.number + 1);
    if imported.id.is_some()
        || imported.guid.is_some()
        || imported.number.is_some_and(|number| number != next)
    {
        return refuse("is not in IMPORT mode, so the registry assigns the id, guid and version");
    }
    match record.content.references.iter().find(|r| !table.version(&r.version).is_some_and(is_live)) {
        Some(r) => {
            Err(Refusal::InvalidSchema.because(format!("invalid reference to {}: it is deleted", r.version)))
        }
        None => Ok(()),
    }
}

/// The versions that a schema is checked against, newest first. Without `which`, the level selects them.
pub(super) fn compared<'a>(
    table: &'a SchemaTable,
    subject: &str,
    which: Option<WhichVersion>,
    level: Compatibility,
    deleted: bool,
) -> Result<Vec<&'a SubjectVersion>> {
    let live = match which {
        Some(WhichVersion::Number(_)) => select(table, subject, which, deleted)?,
        _ => table.versions(subject).filter(|v| is_listed(v, deleted)).collect(),
    };
    let count = match level {
        Compatibility::None => 0,
        Compatibility::BackwardTransitive
        | Compatibility::ForwardTransitive
        | Compatibility::FullTransitive
            if which.is_none() =>
        {
            live.len()
        }
        _ => 1,
    };
    // After a revert, the newest records have the current version.
    let current = table.current(subject).filter(|_| count > 0 && which.is_none());
    let all = live.into_iter().rev().enumerate();
    Ok(all
        .filter(|(index, version)| *index < count || current == Some(*version))
        .map(|(_, version)| version)
        .collect())
}

/// The numbers of the versions that a deletion changes.
pub(super) fn deletion(
    table: &SchemaTable,
    subject: &str,
    which: Option<WhichVersion>,
    permanent: bool,
) -> Result<Vec<u32>> {
    check_writable(table, subject)?;
    let selected = select(table, subject, which, permanent || which != Some(WhichVersion::Latest))?;
    let (what, deleted, not_deleted) = match which {
        None => (format!("subject {subject:?}"), Refusal::SubjectDeleted, Refusal::SubjectNotDeleted),
        Some(_) => (selected[0].key.to_string(), Refusal::VersionDeleted, Refusal::VersionNotDeleted),
    };
    match (permanent, selected.iter().any(|v| is_live(v))) {
        (true, true) => return Err(not_deleted.because(format!("{what} must be soft-deleted first"))),
        (false, false) => return Err(deleted.because(format!("{what} is already soft-deleted"))),
        _ => {}
    }
    let numbers: Vec<u32> =
        selected.iter().filter(|v| is_listed(v, permanent)).map(|v| v.key.number).collect();
    match table.first_referenced(&subject.into(), &numbers) {
        Some(key) => {
            Err(Refusal::Referenced.because(format!("other schemas reference {key}; delete those first")))
        }
        None => Ok(numbers),
    }
}

pub(super) fn changed_settings(
    table: &SchemaTable,
    subject: &str,
    change: SettingChange,
) -> Result<SubjectSettings> {
    let old = settings(table, subject);
    match change {
        SettingChange::Compatibility(compatibility) => {
            check_writable(table, subject).map(|()| SubjectSettings { compatibility, ..old.own })
        }
        SettingChange::Mode { mode, force } => {
            let starts_import = mode == Some(SubjectMode::Import) && old.mode != SubjectMode::Import;
            let is_affected = |v: &SubjectVersion| is_live(v) && [GLOBAL, &*v.key.subject].contains(&subject);
            if starts_import && !force && table.versions_under(subject).any(is_affected) {
                return Err(Refusal::NotPermitted
                    .because("schemas are already registered, so IMPORT mode needs force=true"));
            }
            Ok(SubjectSettings { mode, ..old.own })
        }
    }
}
