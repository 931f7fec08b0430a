//! Reads one subject.

use std::{collections::BTreeMap, sync::Arc};

use futures::{StreamExt, stream};
use serde_json::Value;
use tidemill_auth::login::RegistryClient;
use tidemill_types::schema::{Compatibility, MAX_REGISTRY_BYTES, VersionKey, VersionState, is_valid_name};

use super::{Registry, Reply, Result, api::CONCURRENCY, memory::Part, reader::Index};
use crate::schema_import::{
    ImportProblem,
    ImportProblemKind::{Unsupported, Warning},
    SourceVersion, is_unset, parse_level, positive,
};

/// Apicurio lists no more versions than this, even with paging.
const APICURIO_VERSIONS: usize = 500;
/// The memory of one read. Versions that share a schema each have its text.
const MAX_READ_BYTES: usize = 2 * MAX_REGISTRY_BYTES;
/// The memory of a version or a subject, besides its text.
pub(super) const ITEM_BYTES: usize = 256;
const IGNORED_SETTINGS: [&str; 6] = [
    "alias",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
];

/// What shows that a subject has changed, without all its schemas.
#[derive(Clone, Default)]
pub struct Outline {
    states: BTreeMap<u32, VersionState>,
    pub(super) level: Option<Compatibility>,
    /// The number and id of the last listed version. A subject that is created again repeats its numbers.
    last: Option<(u32, u32)>,
    /// The highest id among its versions.
    pub highest_id: u32,
    /// Its current version, if its manifest was reverted.
    pub reverted_to: Option<u32>,
}

impl Outline {
    /// The latest live version, and the number of the current one.
    pub(super) fn current(&self, subject: &Arc<str>) -> Option<(VersionKey, u32)> {
        let is_live = |number: &u32| self.states.get(number) == Some(&VersionState::Live);
        let number = self.states.keys().copied().rfind(is_live)?;
        Some((
            VersionKey { subject: subject.clone(), number },
            self.reverted_to.filter(is_live).unwrap_or(number),
        ))
    }
}

#[derive(Default)]
pub(super) struct Subject {
    pub(super) name: Arc<str>,
    /// `None` if it cannot be read.
    pub(super) outline: Option<Outline>,
    pub(super) versions: Vec<SourceVersion>,
    pub(super) problems: Vec<ImportProblem>,
}

fn count(used: &Part, bytes: usize) -> Result<()> {
    if used.count(bytes + ITEM_BYTES) > MAX_READ_BYTES {
        return Err(format!("the registry has more than {} MiB of schemas", MAX_READ_BYTES >> 20));
    }
    Ok(())
}

fn versions_path(subject: &str) -> String {
    format!("/subjects/{}/versions", RegistryClient::segment(subject))
}

impl Registry {
    /// Returns `None` if the subject still has the outline `known`. `used` counts the bytes of the whole read.
    pub(super) fn subject<'a>(
        &'a self,
        index: &'a Index,
        name: Arc<str>,
        known: Option<&'a Outline>,
        used: &'a Part,
    ) -> Reply<'a, Option<Subject>> {
        Box::pin(async move {
            count(used, name.len())?;
            let mut found = Subject { name: name.clone(), ..Subject::default() };
            let mut states = match self.states(&name).await? {
                Ok(states) => states,
                Err(why) => {
                    return Ok(Some(Subject { problems: vec![Unsupported.at(&name, 0, why)], ..found }));
                }
            };
            if states.len() == APICURIO_VERSIONS && index.purged.is_none() {
                found.problems.push(Warning.at(
                    &name,
                    0,
                    "exactly 500 versions are listed; Apicurio hides any others",
                ));
            }
            let purged = index.purged.as_ref().and_then(|all| all.get(&name));
            for number in purged.into_iter().flat_map(BTreeMap::keys) {
                states.entry(*number).or_insert(VersionState::Purged);
            }
            let level = self.level(&name, &mut found.problems).await?;
            let reverted_to = index.reverted.get(&name).copied();
            if let Some(known) =
                known.filter(|k| k.states == states && k.level == level && k.reverted_to == reverted_to)
            {
                let Some((number, id)) = known.last else { return Ok(None) };
                if positive(&self.version(&name, number, None).await?.0["id"]) == Some(id) {
                    return Ok(None);
                }
            }
            let (mut outline, mut requests) =
                (Outline { level, reverted_to, ..Outline::default() }, Vec::new());
            for number in states.keys() {
                requests.push(self.version(&name, *number, purged.and_then(|ids| ids.get(number)).copied()));
            }
            let mut bodies = stream::iter(requests).buffered(CONCURRENCY);
            for (&number, &state) in &states {
                let (body, _memory) = bodies.next().await.transpose()?.unwrap_or_default();
                let id = positive(&body["id"]).unwrap_or_default();
                outline.highest_id = outline.highest_id.max(id);
                if state != VersionState::Purged {
                    outline.last = Some((number, id));
                }
                let version =
                    SourceVersion::from_json(VersionKey { subject: name.clone(), number }, state, &body);
                count(used, version.as_ref().map_or(name.len(), |version| version.content.bytes()))?;
                match version {
                    Ok(version) => found.versions.push(version),
                    Err(_) if body.is_null() => {
                        found.problems.push(Unsupported.at(
                            &name,
                            number,
                            "the registry lists it, but does not return it",
                        ));
                    }
                    Err(why) => found.problems.push(Unsupported.at(&name, number, &why)),
                }
            }
            Ok(Some(Subject { outline: Some(Outline { states, ..outline }), ..found }))
        })
    }

    /// The inner error concerns only this subject.
    async fn states(&self, name: &str) -> Result<Result<BTreeMap<u32, VersionState>, &'static str>> {
        if name.starts_with(":.") {
            return Ok(Err("contexts are not supported"));
        }
        if !is_valid_name(name) || matches!(name, "." | ".." | "*") {
            return Ok(Err("its name is too long, is reserved, or has control characters"));
        }
        let mut states = BTreeMap::new();
        // In this order, a version that is registered in between is not taken for a deleted one.
        for (deleted, state) in [(true, VersionState::SoftDeleted), (false, VersionState::Live)] {
            let response = self.list(format!("{}?deleted={deleted}", versions_path(name))).await?;
            match response.status {
                403 => return Ok(Err("the registry's user may not read it")),
                // Any other 404 comes from a proxy, for example for a name with a slash.
                404 if response.body["error_code"].as_u64() > Some(40_400) => continue,
                400 | 404 => return Ok(Err("the registry does not accept its name in a path")),
                _ => {}
            }
            for item in response.items()? {
                let Some(number) = positive(&item) else {
                    return Ok(Err("its versions are not numbers from 1"));
                };
                states.insert(number, state);
            }
        }
        Ok(Ok(states))
    }

    /// The version and its memory. It is null if the registry does not return it.
    fn version<'a>(
        &'a self,
        name: &'a str,
        number: u32,
        purged_id: Option<u32>,
    ) -> Reply<'a, (Value, Arc<Part>)> {
        Box::pin(async move {
            let path = match purged_id {
                Some(id) => format!("/schemas/ids/{id}"),
                None => format!("{}/{number}?deleted=true", versions_path(name)),
            };
            let response = self.get(path).await?;
            let memory = response.memory.clone();
            Ok((response.optional()?.unwrap_or_default(), memory))
        })
    }

    /// The own level of a subject, or the global one for the empty name.
    pub(super) async fn level(
        &self,
        name: &str,
        problems: &mut Vec<ImportProblem>,
    ) -> Result<Option<Compatibility>> {
        let path = format!("/config/{}", RegistryClient::segment(name));
        let response = self.get(path.trim_end_matches('/').to_owned()).await?;
        let is_forbidden = response.status == 403;
        let body = response.optional()?.unwrap_or_default();
        let text = body["compatibilityLevel"].as_str().or(body["compatibility"].as_str());
        let level = text.and_then(parse_level);
        if is_forbidden || level.is_some() != text.is_some() {
            problems.push(Warning.at(
                name,
                0,
                "the compatibility level is unknown, or the registry's user may not read it",
            ));
        }
        for key in IGNORED_SETTINGS.into_iter().filter(|key| !is_unset(&body[key])) {
            problems.push(Warning.at(name, 0, &format!("the setting {key} is not copied")));
        }
        Ok(level)
    }
}
