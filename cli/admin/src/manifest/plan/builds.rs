//! Records the builds of one side, and decides from both sides what a failed build means.
//!
//! | New side | Base | Result |
//! | --- | --- | --- |
//! | rejected | built, or needs no build | The plan ends with the program's message. |
//! | built, or needs no build | rejected | The base is unreadable there. |
//! | rejected | rejected | The fallback reader decides on both sides. |
//! | impossible on either | | The fallback reader decides on both sides. |

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use tidemill_cli_common::error::CliError;

use super::{
    build::{Builder, Built, Failure, Job},
    finding::{MAX_CHARS, ObjectId, shorten},
    tree::{Document, Tree},
};

/// What is built. It is the same on both sides.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// One of the sources of an object of Flux or Argo CD.
    Source(ObjectId, usize),
    /// A folder that no such object applies, by its path from the one that the user named.
    Folder(PathBuf),
}

/// The targets that neither side builds, each with the cause.
pub(super) type Fallbacks = BTreeMap<Target, String>;

pub(super) enum Outcome {
    Built(Built),
    Rejected,
    Fallback,
}

struct Attempt {
    at: String,
    job: Job,
    failure: Option<Failure>,
    is_skipped: bool,
}

/// The builds of one side.
#[derive(Default)]
pub(super) struct Attempts(BTreeMap<Target, Attempt>);

/// Builds for one side.
pub(super) struct Builds<'a> {
    pub(super) builder: &'a mut Builder,
    pub(super) fallbacks: &'a Fallbacks,
    pub(super) attempts: Attempts,
}

impl Builds<'_> {
    /// Without `is_needed`, a rejection is no mistake, because the folder may not be meant to be built by itself.
    pub(super) fn run(&mut self, target: &Target, at: &str, job: Job, is_needed: bool) -> Outcome {
        let is_skipped = self.fallbacks.contains_key(target);
        let (outcome, failure) = match (!is_skipped).then(|| self.builder.build(&job)) {
            None => (Outcome::Fallback, None),
            Some(Ok(built)) => (Outcome::Built(built), None),
            Some(Err(Failure::Rejected(why))) if is_needed => {
                (Outcome::Rejected, Some(Failure::Rejected(why)))
            }
            Some(Err(Failure::Rejected(why) | Failure::Impossible(why))) => {
                (Outcome::Fallback, Some(Failure::Impossible(why)))
            }
        };
        self.attempts.0.insert(target.clone(), Attempt { at: at.to_owned(), job, failure, is_skipped });
        outcome
    }
}

impl Target {
    fn subject(&self) -> String {
        match self {
            Self::Source(id, _) => format!("the manifests of {id}"),
            Self::Folder(_) => "its manifests".to_owned(),
        }
    }
}

impl Attempts {
    fn rejection(&self, target: &Target) -> Option<&str> {
        match &self.0.get(target)?.failure {
            Some(Failure::Rejected(why)) => Some(why),
            Some(Failure::Impossible(_)) | None => None,
        }
    }

    /// Why a target is not built, if that is certain from this side alone.
    pub(super) fn obstacle(&self, target: &Target) -> Option<&str> {
        match &self.0.get(target)?.failure {
            Some(Failure::Impossible(why)) => Some(why),
            Some(Failure::Rejected(_)) | None => None,
        }
    }

    /// Each rejected build with its place and the message.
    pub(super) fn rejections(&self) -> impl Iterator<Item = (String, String)> {
        self.0.iter().filter_map(|(target, attempt)| {
            let why = self.rejection(target)?;
            let mut message = format!("{} do not build: {why}", target.subject());
            shorten(&mut message, MAX_CHARS);
            Some((attempt.at.clone(), message))
        })
    }

    /// Ends the plan at a rejected build of the new side.
    pub(super) fn check(&self) -> Result<(), CliError> {
        self.rejections().next().map_or(Ok(()), |(at, why)| Err(CliError::usage(at, why)))
    }
}

/// Adds the targets that need the fallback reader, and returns whether a side has to be read again for that.
pub(super) fn fall_back(base: &Attempts, new: &Attempts, fallbacks: &mut Fallbacks) -> bool {
    let mut is_outdated = false;
    for target in base.0.keys().chain(new.0.keys()) {
        let both_fail = base.rejection(target).and(new.rejection(target));
        let Some(cause) = new.obstacle(target).or(base.obstacle(target)).or(both_fail) else { continue };
        fallbacks.insert(target.clone(), cause.to_owned());
        is_outdated |= [base, new].iter().any(|side| {
            side.0.get(target).is_some_and(|attempt| !attempt.is_skipped) && side.obstacle(target).is_none()
        });
    }
    is_outdated
}

/// The place and the warning for each target that is not built, although the change touches it.
pub(super) fn warnings(base: &Attempts, new: &Attempts, fallbacks: &Fallbacks) -> Vec<(String, String)> {
    let warning = |(target, cause): (&Target, &String)| {
        let (before, after) = (base.0.get(target), new.0.get(target));
        if before.zip(after).is_some_and(|(before, after)| before.job.is_same(&after.job)) {
            return None;
        }
        let mut message = format!("{} are read without a build: {cause}", target.subject());
        shorten(&mut message, MAX_CHARS);
        Some((after.or(before)?.at.clone(), message))
    };
    fallbacks.iter().filter_map(warning).collect()
}

/// A built object is reported with the file that declares it. If it changes although that file does not, this looks for the
/// patch or the values that change it.
pub(super) fn name_changed_files(base: (&Tree, &Attempts), new: (&mut Tree, &Attempts)) {
    let ((base, before), (new, after)) = (base, new);
    let old: BTreeMap<ObjectId, &Document> = base
        .documents
        .iter()
        .filter(|object| object.build.is_some())
        .map(|object| (object.id(), object))
        .collect();
    let declaring: BTreeSet<_> = new.documents.iter().filter_map(|object| object.build.clone()).collect();
    let mut changes = BTreeMap::new();
    for object in &mut new.documents {
        let Some((target, file)) = &object.build else { continue };
        let id = object.id();
        let Some((before, after)) = before.0.get(target).zip(after.0.get(target)) else { continue };
        if old.get(&id).is_none_or(|old| old.value == object.value) {
            continue;
        }
        let inputs = &after.job.inputs;
        let changed =
            changes.entry(target.clone()).or_insert_with(|| inputs.changed_since(&before.job.inputs));
        if changed.contains_key(file) {
            continue;
        }
        let mut candidates: Vec<_> = changed
            .iter()
            .filter(|(path, _)| !declaring.contains(&(target.clone(), (*path).clone())))
            .collect();
        if candidates.len() > 1 {
            candidates.retain(|(_, text)| text.contains(&id.name));
        }
        if let [(path, _)] = candidates[..] {
            object.at = super::paths::normalise(&inputs.folder.join(path)).display().to_string();
        } else if changed.is_empty() && !after.job.is_same(&before.job) {
            object.at.clone_from(&after.at);
        }
    }
}
