//! Splits a registry into requests. Each one includes the versions that it references, so that a dry run can check it alone. Pure.

use std::collections::BTreeSet;

use tidemill_client::v1;
use tidemill_kafka_client::schema_import::{
    ImportProblem, ImportProblemKind::Unsupported, MAX_IMPORT_ITEMS, RegistrySnapshot, SourceVersion,
};
use tidemill_types::schema::{MAX_REFERENCES, VersionKey, VersionState};

/// A request ends once it has this many versions or bytes.
const FULL_VERSIONS: usize = 250;
const FULL_BYTES: usize = 256 << 10;
/// A version with its references must fit into the rest of a request.
const MAX_GROUP_BYTES: usize = 3 << 20;

fn message(source: &SourceVersion) -> v1::ImportedSchema {
    let version = &source.version;
    v1::ImportedSchema {
        subject: version.key.subject.to_string(),
        version: version.key.number,
        json: source.to_json(),
        deleted: version.state != VersionState::Live,
        purged: version.state == VersionState::Purged,
        current_version: 0,
    }
}

/// Adds the versions that no request can hold to `problems`.
pub(super) fn split(
    snapshot: &RegistrySnapshot,
    problems: &mut BTreeSet<ImportProblem>,
) -> Vec<v1::ImportSchemasRequest> {
    let (mut all, mut current) = (Vec::new(), v1::ImportSchemasRequest::default());
    let (mut included, mut bytes) = (BTreeSet::new(), 0);
    // A new version ends a revert, so the current version is set after all others of its subject. The latest version
    // of a reverted subject is first taken alone, so that a problem of the current one does not leave it out.
    let groups = snapshot.versions.keys().flat_map(|key| {
        let in_use = snapshot.current.get(key).map(|&number| VersionKey { number, ..key.clone() });
        let is_reverted = in_use.as_ref().is_some_and(|in_use| in_use != key);
        is_reverted.then_some((key, None)).into_iter().chain([(key, in_use)])
    });
    for (key, in_use) in groups {
        let mut group = snapshot.in_reference_order(in_use.iter().chain([key]).collect());
        let mut references = group.iter().flat_map(|&version| {
            version.content.references.iter().filter(move |r| !snapshot.has_lost(version, &r.version))
        });
        if let Some(missing) = references.find(|r| !snapshot.versions.contains_key(&r.version)) {
            let why = format!("it references {}, which is not copied", missing.version);
            problems.insert(Unsupported.at(&key.subject, key.number, &why));
            continue;
        }
        group.retain(|source| !included.contains(&source.version.key));
        let messages: Vec<_> = group.iter().copied().take(MAX_REFERENCES + 1).map(message).collect();
        let size: usize = messages.iter().map(|message| message.json.len()).sum();
        if size > MAX_GROUP_BYTES || messages.len() < group.len() {
            let why =
                format!("it has more than {MAX_REFERENCES} references, or {MAX_GROUP_BYTES} bytes with them");
            problems.insert(Unsupported.at(&key.subject, key.number, &why));
            continue;
        }
        included.extend(group.iter().map(|source| source.version.key.clone()));
        current.versions.extend(messages);
        let latest =
            current.versions.iter_mut().rfind(|v| v.version == key.number && *v.subject == *key.subject);
        if let Some((latest, in_use)) = latest.zip(in_use.as_ref()) {
            latest.current_version = in_use.number;
        }
        bytes += size;
        if bytes >= FULL_BYTES || included.len() >= FULL_VERSIONS {
            all.push(std::mem::take(&mut current));
            (included, bytes) = (BTreeSet::new(), 0);
        }
    }
    for (subject, level) in &snapshot.levels {
        let Some(level) = level else { continue };
        if current.levels.len() == MAX_IMPORT_ITEMS {
            all.push(std::mem::take(&mut current));
        }
        current.levels.push(v1::ImportedSchemaLevel {
            subject: subject.to_string(),
            level: level.api_name().to_owned(),
        });
    }
    all.push(current);
    all
}
