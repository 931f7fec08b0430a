//! Sends a registry to the cluster, and adds up the responses.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_cli_common::error::CliError;
use tidemill_client::{Client, v1};
use tidemill_kafka_client::schema_import::{
    ImportProblem,
    ImportProblemKind::{Conflict, Unsupported, Warning},
    RegistrySnapshot,
};

use super::requests;

/// A referenced version can be in several requests, and counts once.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) problems: BTreeSet<ImportProblem>,
    /// Whether each changed version is new. The number 0 stands for a level.
    changes: BTreeMap<(String, u32), bool>,
    new_bytes: BTreeMap<u32, u64>,
    /// The subjects whose current version changes by a manifest's revert, or by its end.
    pub(super) current: BTreeSet<String>,
}

impl Outcome {
    pub(super) fn is_blocked(&self) -> bool {
        self.problems.iter().any(ImportProblem::blocks)
    }

    /// The versions that are added, those that are deleted or restored, and the levels.
    pub(super) fn counts(&self) -> [usize; 3] {
        let added = self.changes.values().filter(|is_added| **is_added).count();
        let levels = self.changes.keys().filter(|(_, number)| *number == 0).count();
        [added, self.changes.len().saturating_sub(added + levels), levels]
    }

    pub(crate) fn summary(&self, is_stored: bool) -> String {
        let ([added, changed, levels], suffix) =
            (self.counts(), if is_stored { "" } else { " (not stored)" });
        let current = match self.current.len() {
            0 => String::new(),
            count => format!(", current versions changed: {count}"),
        };
        format!(
            "schema versions added: {added}, deleted or restored: {changed}, levels changed: {levels}{current}{suffix}"
        )
    }

    /// Each request of a dry run has the whole room to itself.
    fn check_room(&mut self, (free_versions, free_bytes): (u64, u64)) {
        let added: Vec<_> =
            self.changes.iter().filter(|(_, is_added)| **is_added).map(|((name, _), _)| name).collect();
        let names: usize =
            added.iter().chain(added.iter().collect::<BTreeSet<_>>()).map(|name| name.len()).sum();
        let (versions, bytes) = (added.len() as u64, names as u64 + self.new_bytes.values().sum::<u64>());
        if versions > free_versions || bytes > free_bytes {
            let why = format!(
                "{versions} versions of {bytes} bytes are new, and the registry has room for {free_versions} of {free_bytes} bytes"
            );
            self.problems.insert(Conflict.at("", 0, &why));
        }
    }
}

/// Unless it is a dry run, whatever has no problem is stored.
pub(crate) async fn transfer(
    client: &Client,
    snapshot: &RegistrySnapshot,
    dry_run: bool,
) -> Result<Outcome, CliError> {
    let mut outcome = Outcome { problems: snapshot.problems.iter().cloned().collect(), ..Outcome::default() };
    let mut room = (0, 0);
    for request in requests::split(snapshot, &mut outcome.problems) {
        let request = v1::ImportSchemasRequest { dry_run, partial: true, ..request };
        let response = client.import_schemas(request).await?;
        room = (response.free_versions, response.free_bytes);
        for found in response.problems {
            let kind = [Unsupported, Warning].into_iter().find(|kind| kind.name() == found.kind);
            outcome.problems.insert(kind.unwrap_or(Conflict).at(
                &found.subject,
                found.version,
                &found.message,
            ));
        }
        for change in response.changes {
            if change.made_current {
                outcome.current.insert(change.subject);
                continue;
            }
            outcome.new_bytes.entry(change.id).or_insert(change.bytes);
            outcome.changes.insert((change.subject, change.version), change.added);
        }
    }
    if dry_run {
        outcome.check_room(room);
    }
    Ok(outcome)
}
