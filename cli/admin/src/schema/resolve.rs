//! Turns the references of a [`Set`] into versions, while its entries are sent to the cluster in order.

use std::collections::{BTreeMap, HashMap};

use tidemill_cli_common::error::CliError;
use tidemill_client::{Schemas, v1};
use tidemill_crd::plan;

use super::set::{Entry, Set, Target};

/// The versions of the entries that have been sent.
#[derive(Clone, Default)]
pub(crate) struct Resolver<'a> {
    entries: &'a [Entry],
    /// The current version of each subject, by the object that claims it.
    claimed: HashMap<String, (String, u32)>,
    /// By subject. One with the id 0 is not registered.
    versions: HashMap<String, v1::SchemaVersion>,
}

impl<'a> Resolver<'a> {
    pub(crate) async fn new(schemas: &Schemas, set: &'a Set) -> Result<Self, CliError> {
        let mut resolver = Self { entries: &set.entries, ..Self::default() };
        let mut targets = set.entries.iter().flat_map(|entry| &entry.references);
        if targets.any(|(_, target)| matches!(target, Target::Object { .. })) {
            let subjects = schemas.subjects("", false).await?;
            resolver.claimed = subjects
                .into_iter()
                .filter_map(|s| Some((s.claim?.owner, (s.name, s.current_version))))
                .collect();
        }
        Ok(resolver)
    }

    /// Records the version that an entry has, or would get.
    pub(crate) fn record(&mut self, version: v1::SchemaVersion) {
        self.versions.insert(version.subject.clone(), version);
    }

    /// The entry as a request needs it, or why one of its references has no version.
    pub(crate) fn definition(&self, entry: &Entry) -> Result<v1::SchemaDefinition, String> {
        let mut references = Vec::new();
        for (name, target) in &entry.references {
            let (subject, version) =
                self.version(target).map_err(|why| format!("the reference {name:?} needs {why}"))?;
            references.push(v1::SchemaReference { name: name.clone(), subject, version });
        }
        Ok(v1::SchemaDefinition {
            r#type: entry.language().into(),
            text: entry.definition.clone(),
            references,
        })
    }

    fn version(&self, target: &Target) -> Result<(String, u32), String> {
        match target {
            Target::Version { subject, version } => Ok((subject.clone(), *version)),
            Target::Entry(index) => {
                let subject = &self.entries[*index].subject;
                let found = self.versions.get(subject).map(|found| (subject.clone(), found.version));
                found.ok_or_else(|| format!("subject {subject:?}, which was not applied"))
            }
            Target::Object { namespace, name } => {
                let owner = plan::owner("Schema", namespace, name);
                let found = self.claimed.get(&owner).cloned();
                found.ok_or_else(|| format!("{owner}, which is neither in the files nor in the cluster"))
            }
        }
    }

    /// The direct and indirect references of a definition that are not registered.
    pub(crate) fn pending(&self, definition: &v1::SchemaDefinition) -> Vec<v1::SchemaVersion> {
        let (mut open, mut found) = (Vec::from_iter(&definition.references), BTreeMap::new());
        while let Some(reference) = open.pop() {
            if let Some(known) = self.versions.get(&reference.subject)
                && (known.id, known.version) == (0, reference.version)
                && found.insert(&known.subject, known).is_none()
            {
                open.extend(known.definition.iter().flat_map(|definition| &definition.references));
            }
        }
        found.into_values().cloned().collect()
    }
}
