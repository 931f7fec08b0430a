//! Records the builds of one side, and decides what a failed build means.
//!
//! | The build | Result |
//! | --- | --- |
//! | is rejected only on the new side, and has Tidemill objects | The plan ends with the program's message. |
//! | fails, and the base's list excludes it | It is taken to have no Tidemill objects, unless the base's build shows some. |
//! | fails otherwise | It passes only while its inputs stay the same. |

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    rc::Rc,
};

use tidemill_cli_common::error::CliError;

use super::{
    blame,
    build::{Builder, Built, Failure, Fingerprint, Job, Programs, helm::Chart},
    exclusions::Exclusions,
    finding::{MAX_CHARS, ObjectId, shorten},
    releases::Package,
    tree::{Document, Tree, mentions_our_api},
};

/// Characters of a cause, which leaves room for the rest of its finding.
const MAX_CAUSE_CHARS: usize = MAX_CHARS / 2;

/// What is built. It is the same on both sides.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// One of the sources of an object of Flux or Argo CD.
    Source(ObjectId, usize),
    /// A folder that no such object applies, by its path from the one that the user named.
    Folder(PathBuf),
}

/// A build without a result, which the list does not exclude.
#[derive(Clone, Debug)]
pub(super) struct Unbuilt {
    pub(super) cause: String,
    /// `None` if some of the inputs cannot be read.
    pub(super) inputs: Option<Fingerprint>,
    /// The line that would exclude it.
    pub(super) line: Option<String>,
}

pub(super) struct Outcome {
    /// After a failure, the base's objects stand in, so that they do not seem to be deleted.
    pub(super) built: Option<Rc<Built>>,
    pub(super) failure: Option<Failure>,
    pub(super) unbuilt: Option<Unbuilt>,
}

pub(super) struct Attempt {
    /// The applier or the folder.
    pub(super) at: String,
    pub(super) job: Job,
    result: Result<Rc<Built>, Failure>,
    is_excluded: bool,
}

/// The builds of one side.
#[derive(Default)]
pub(super) struct Attempts {
    pub(super) all: BTreeMap<Target, Attempt>,
    /// The targets whose output has Tidemill objects, or applies some.
    with_objects: BTreeSet<Target>,
    packages: BTreeMap<ObjectId, Package>,
    /// The HelmReleases whose changed chart Flux does not package again, each with its place.
    pub(super) held_back: BTreeMap<ObjectId, String>,
}

/// Builds for all states, the base first.
pub(super) struct Builds {
    builder: Builder,
    pub(super) exclusions: Exclusions,
    /// Empty while the base itself is read.
    pub(super) base: Attempts,
    /// Whether a HelmRelease gets the base's chart if Flux would keep that.
    pub(super) keeps_packages: bool,
    /// Those of the state that is being read.
    pub(super) attempts: Attempts,
}

impl Builds {
    pub(super) fn new(programs: Programs, exclusions: Exclusions) -> Self {
        let (base, attempts) = Default::default();
        Self { builder: Builder::new(programs), exclusions, base, keeps_packages: false, attempts }
    }

    pub(super) fn run(&mut self, target: &Target, at: &str, job: Job, line: String) -> Outcome {
        let result = self.builder.build(&job);
        let line = (!self.base.has_objects(target)).then_some(line);
        let is_excluded = line.as_ref().is_some_and(|line| self.exclusions.cover(line));
        let outcome = match &result {
            Ok(built) => Outcome { built: Some(Rc::clone(built)), failure: None, unbuilt: None },
            Err(failure) => {
                let (Failure::Rejected(mut cause) | Failure::Impossible(mut cause)) = failure.clone();
                shorten(&mut cause, MAX_CAUSE_CHARS);
                Outcome {
                    built: self.base.all.get(target).and_then(|before| before.result.clone().ok()),
                    failure: Some(failure.clone()),
                    unbuilt: (!is_excluded).then(|| Unbuilt { cause, inputs: job.fingerprint(), line }),
                }
            }
        };
        self.attempts.all.insert(target.clone(), Attempt { at: at.to_owned(), job, result, is_excluded });
        outcome
    }

    /// The chart that a HelmRelease renders, if its files give `package`.
    pub(super) fn chart(&mut self, release: &Document, package: Package) -> Chart {
        let owner = Package::owner(release);
        let kept = self.base.packages.get(&owner).filter(|earlier| package.is_held_back_by(earlier));
        if kept.is_some() {
            self.attempts.held_back.insert(release.id(), release.at.clone());
        }
        let chart = match kept {
            Some(earlier) if self.keeps_packages => earlier.chart.clone(),
            _ => package.chart.clone(),
        };
        self.attempts.packages.insert(owner, package);
        chart
    }
}

impl Attempts {
    pub(super) fn has_objects(&self, target: &Target) -> bool {
        self.with_objects.contains(target)
    }

    /// Notes which builds have led to the Tidemill objects of their side.
    pub(super) fn note_objects(&mut self, tree: &Tree) {
        let mut appliers: BTreeMap<ObjectId, &Document> =
            tree.related.iter().map(|object| (object.id(), object)).collect();
        let mut pending: Vec<&Document> = tree.documents.iter().filter(|object| !object.is_stray).collect();
        while let Some(object) = pending.pop() {
            self.with_objects.extend(object.build.iter().map(|(target, _)| target.clone()));
            pending.extend(object.applier.as_ref().and_then(|id| appliers.remove(id)));
        }
    }

    /// Ends the plan if the change breaks a build with Tidemill objects.
    pub(super) fn check(&self, base: &Self) -> Result<(), CliError> {
        for (target, attempt) in &self.all {
            let Err(Failure::Rejected(why)) = &attempt.result else { continue };
            let before = base.all.get(target);
            let was_rejected =
                before.is_some_and(|before| matches!(before.result, Err(Failure::Rejected(_))));
            // New objects are in no output yet. Their text can only turn exit code 1 into 2.
            let has_objects = base.has_objects(target) || attempt.job.inputs.any_text(mentions_our_api);
            if has_objects && !was_rejected && !attempt.is_excluded {
                let mut message = match target {
                    Target::Source(id, _) => format!("the manifests of {id} do not build: {why}"),
                    Target::Folder(_) => {
                        let inner = attempt.job.inputs.shown(&attempt.job.inputs.folder);
                        let folder = if inner.is_empty() { &attempt.at } else { &inner };
                        format!("the manifests in {folder} do not build: {why}")
                    }
                };
                shorten(&mut message, MAX_CHARS);
                return Err(CliError::usage(blame::rejected_file(before, attempt, why), message));
            }
        }
        Ok(())
    }
}
