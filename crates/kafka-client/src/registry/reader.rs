//! Finds a registry's subjects, and reads them together with those that they reference.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use futures::{StreamExt, stream};
use serde_json::Value;
use tidemill_metadata::schema_rules::WhichSchema;
use tidemill_types::schema::GLOBAL;
use uuid::Uuid;

use super::{
    Registry, Reply,
    api::CONCURRENCY,
    memory::Part,
    subject::{ITEM_BYTES, Outline},
};
use crate::schema_import::{ImportProblemKind::Warning, LATEST_VERSION, RegistrySnapshot, positive};

/// Apicurio's default limit for a list of subjects.
const APICURIO_SUBJECTS: usize = 1_000;
const SCHEMA_NOT_FOUND: u32 = 40_403;

/// Names of subjects.
pub type Names = BTreeSet<Arc<str>>;
/// Outlines by subject.
pub type Outlines = BTreeMap<Arc<str>, Outline>;

/// What a registry lists, without its schemas.
#[derive(Default)]
pub struct Index {
    /// All subjects, including deleted ones.
    pub subjects: Names,
    /// The ids of permanently deleted versions, by subject and number. Only Tidemill keeps and lists them.
    pub(super) purged: Option<BTreeMap<Arc<str>, BTreeMap<u32, u32>>>,
    /// The current version of each subject whose manifest was reverted. Only Tidemill has them.
    pub reverted: BTreeMap<Arc<str>, u32>,
    /// The global level and warnings.
    pub global: RegistrySnapshot,
    memory: Part,
}

fn listed_version(item: &Value) -> Option<(&str, u32, u32)> {
    Some((item["subject"].as_str()?, item["version"].as_u64()?.try_into().ok()?, positive(&item["id"])?))
}

/// Replaces [`LATEST_VERSION`], which a registry can return as it was registered. If the subject has no latest version, the
/// reference names its first.
fn number_references(snapshot: &mut RegistrySnapshot, outlines: &Outlines) {
    let references = snapshot.versions.values_mut().flat_map(|version| &mut version.content.references);
    for key in references.map(|r| &mut r.version).filter(|key| key.number == LATEST_VERSION) {
        let current = outlines.get(&key.subject).and_then(|outline| outline.current(&key.subject));
        key.number = current.map_or(1, |(latest, _)| latest.number);
    }
}

impl Registry {
    /// Reads every subject that the user may list.
    pub fn read_all(&self) -> Reply<'_, RegistrySnapshot> {
        Box::pin(async move {
            let index = self.index().await?;
            let (mut all, _) = self.read(&index, index.subjects.clone(), &Outlines::new()).await?;
            all.levels.extend(index.global.levels);
            all.problems.extend(index.global.problems);
            Ok(all)
        })
    }

    /// Lists the subjects, and reads the global level.
    pub fn index(&self) -> Reply<'_, Index> {
        Box::pin(async move {
            let mut index = Index { memory: self.memory.part(), ..Index::default() };
            for name in self.list("/subjects?deleted=true".to_owned()).await?.items()? {
                index.subjects.insert(name.as_str().ok_or("GET /subjects does not return names")?.into());
            }
            let response = self.get("/schemas/purged".to_owned()).await?;
            // Other registries and their proxies refuse an unknown path in many ways.
            if response.body.is_array() || matches!(response.status, 429 | 502..=504) {
                let purged = index.purged.insert(BTreeMap::new());
                for item in response.items()? {
                    let (name, number, id) =
                        listed_version(&item).ok_or("GET /schemas/purged does not return versions")?;
                    purged.entry(name.into()).or_default().insert(number, id);
                }
                index.subjects.extend(purged.keys().cloned());
                for item in self.get("/schemas/reverted".to_owned()).await?.items()? {
                    let (name, number, _) =
                        listed_version(&item).ok_or("GET /schemas/reverted does not return versions")?;
                    index.reverted.insert(name.into(), number);
                }
            } else if index.subjects.len() == APICURIO_SUBJECTS {
                let why = "exactly 1000 subjects are listed; on Apicurio, raise ccompat.max-subjects to list any others";
                index.global.problems.push(Warning.at(GLOBAL, 0, why));
            }
            let level = self.level(GLOBAL, &mut index.global.problems).await?;
            index.global.levels.insert(GLOBAL.into(), level);
            index.memory.count(index.subjects.iter().map(|name| name.len() + ITEM_BYTES).sum());
            Ok(index)
        })
    }

    /// Leaves out the subjects that still have their `known` outline, unless another one references them.
    pub fn read<'a>(
        &'a self,
        index: &'a Index,
        mut names: Names,
        known: &'a Outlines,
    ) -> Reply<'a, (RegistrySnapshot, Outlines)> {
        Box::pin(async move {
            let (mut snapshot, mut outlines) = (RegistrySnapshot::default(), Outlines::new());
            let (used, mut done) = (self.memory.part(), Names::new());
            while !names.is_empty() {
                let mut requests = Vec::new();
                for name in std::mem::take(&mut names) {
                    let outline = known.get(&name).filter(|_| done.is_empty());
                    requests.push(self.subject(index, name, outline, &used));
                }
                let mut subjects = stream::iter(requests).buffered(CONCURRENCY);
                while let Some(subject) = subjects.next().await {
                    let Some(subject) = subject? else { continue };
                    for version in subject.versions {
                        names.extend(version.content.references.iter().map(|r| r.version.subject.clone()));
                        snapshot.versions.insert(version.version.key.clone(), version);
                    }
                    if let Some(outline) = subject.outline {
                        snapshot.levels.insert(subject.name.clone(), outline.level);
                        if index.purged.is_some() {
                            snapshot.current.extend(outline.current(&subject.name));
                        }
                        outlines.insert(subject.name.clone(), outline);
                    }
                    snapshot.problems.extend(subject.problems);
                    done.insert(subject.name);
                }
                names.retain(|name| !done.contains(name));
            }
            number_references(&mut snapshot, &outlines);
            Ok((snapshot, outlines))
        })
    }

    /// The subjects of a schema as far as the registry names them, or `None` if it lacks the schema.
    ///
    /// Tidemill passes a request for the schema itself on to its own source. That one therefore comes last, so that two
    /// clusters that follow each other do not loop.
    pub fn subjects_of(&self, which: WhichSchema) -> Reply<'_, Option<Names>> {
        Box::pin(async move {
            let path = match which {
                WhichSchema::Id(id) => format!("/schemas/ids/{id}"),
                WhichSchema::Guid(guid) => format!("/schemas/guids/{}", Uuid::from_bytes(guid)),
            };
            let response = self.get(format!("{path}/versions?deleted=true")).await?;
            if response.body["error_code"] == SCHEMA_NOT_FOUND {
                return Ok(None);
            }
            let items = match response.optional()? {
                Some(Value::Array(items)) if !items.is_empty() => items,
                _ => match self.get(path).await?.optional()? {
                    Some(schema) => vec![schema],
                    None => return Ok(None),
                },
            };
            Ok(Some(items.iter().filter_map(|item| item["subject"].as_str()).map(Arc::from).collect()))
        })
    }
}
