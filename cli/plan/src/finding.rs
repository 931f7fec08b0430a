//! What a plan consists of.

use std::{collections::BTreeSet, fmt::Display, path::PathBuf};

use serde::Serialize;
use serde_json::Value;
use tidemill_cli_common::error::CliError;
use tidemill_crd::{Outcome, Reason, Verdict, plan::owner};

/// Lines of detail of one finding.
const MAX_DETAILS: usize = 50;
/// Characters of a message or of a line of detail.
pub(super) const MAX_CHARS: usize = 4_000;

/// How much attention a finding needs, the most first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    Refused,
    Destructive,
    Warning,
    Safe,
}

/// What happens. The names are part of the JSON output, so they never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) enum Effect {
    Invalid,
    Rejected,
    SchemaIncompatible,
    ClusterDeleted,
    TopicDeleted,
    RecordsDeleted,
    GroupDeleted,
    OffsetsReset,
    ExchangeDeleted,
    SubjectDeleted,
    StorageRemoved,
    AccessLost,
    ClusterOpened,
    ClusterExposed,
    UnknownDeletion,
    PodsRestart,
    PodsRemoved,
    KeysMove,
    BindingsRemoved,
    SchemaBreaksReaders,
    TopicsPromoted,
    MirrorStopped,
    ClientsStop,
    UnknownReference,
    EmptyBase,
    Waits,
    NotChecked,
    Advice,
    Created,
    Updated,
    HandedOver,
    Retained,
    PodsAdded,
    AccessGained,
}

impl Effect {
    fn level(self) -> Level {
        use Effect::*;
        match self {
            Invalid | Rejected | SchemaIncompatible => Level::Refused,
            ClusterDeleted | TopicDeleted | RecordsDeleted | GroupDeleted | OffsetsReset
            | ExchangeDeleted | SubjectDeleted | StorageRemoved | AccessLost | ClusterOpened
            | ClusterExposed | UnknownDeletion => Level::Destructive,
            PodsRestart | PodsRemoved | KeysMove | BindingsRemoved | SchemaBreaksReaders | TopicsPromoted
            | MirrorStopped | ClientsStop | UnknownReference | EmptyBase | Waits | NotChecked | Advice => {
                Level::Warning
            }
            Created | Updated | HandedOver | Retained | PodsAdded | AccessGained => Level::Safe,
        }
    }
}

/// The identity of a Kubernetes object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct ObjectId {
    pub(super) kind: String,
    pub(super) namespace: String,
    pub(super) name: String,
}

impl ObjectId {
    pub(super) fn new(kind: &str, namespace: &str, name: &str) -> Self {
        Self { kind: kind.to_owned(), namespace: namespace.to_owned(), name: name.to_owned() }
    }

    /// The owner that a claim of this object names.
    pub(super) fn owner(&self) -> String {
        owner(&self.kind, &self.namespace, &self.name)
    }

    /// The object with the `name` and the `namespace` of a reference, which leads to the namespace `from` by default.
    pub(super) fn referred(kind: &str, reference: &Value, from: &str) -> Self {
        let [namespace, name] = ["namespace", "name"].map(|field| reference[field].as_str());
        Self::new(kind, namespace.unwrap_or(from), name.unwrap_or_default())
    }
}

impl Display for ObjectId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

/// One effect of the change.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Finding {
    pub(super) level: Level,
    pub(super) effect: Effect,
    /// `None` for a document that cannot be read.
    pub(super) object: Option<ObjectId>,
    /// The file and document.
    pub(super) source: String,
    pub(super) message: String,
    pub(super) details: Vec<String>,
    /// The pods that restart, or are added or removed.
    pub(super) pods: Vec<String>,
    /// How many records it deletes, if a cluster was asked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) records: Option<u64>,
    /// It only guesses what the cluster has under the object's name. Comparing the object with a live cluster replaces it.
    #[serde(skip)]
    pub(super) is_guess: bool,
}

impl Finding {
    pub(super) fn detail(&mut self, lines: impl IntoIterator<Item = impl Into<String>>) {
        self.details.extend(lines.into_iter().map(Into::into));
    }
}

/// The object that a finding is about, and where it was read.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    pub(super) id: ObjectId,
    pub(super) at: String,
}

/// All effects of the change.
#[derive(Debug)]
pub(super) struct Findings {
    /// The number of Tidemill objects in the new manifests.
    pub(super) objects: usize,
    /// The number of their other documents.
    pub(super) skipped: usize,
    pub(super) all: Vec<Finding>,
    /// The repositories, which are left out of the paths that people read.
    pub(super) roots: Vec<PathBuf>,
    /// What the plan has not validated.
    pub(super) notes: Vec<String>,
}

impl Findings {
    pub(super) fn new(objects: usize, skipped: usize) -> Self {
        Self { objects, skipped, all: Vec::new(), roots: Vec::new(), notes: Vec::new() }
    }

    /// The plan of manifests that cannot be read.
    pub(super) fn of_error(error: &CliError) -> Self {
        let mut findings = Self::new(0, 0);
        findings.add_for_file(&error.what, Effect::Invalid, &error.why).detail(&error.help);
        findings.finish();
        findings
    }

    pub(super) fn add(
        &mut self,
        origin: &Origin,
        effect: Effect,
        message: impl Into<String>,
    ) -> &mut Finding {
        let finding = self.add_for_file(&origin.at, effect, message);
        finding.object = Some(origin.id.clone());
        finding
    }

    pub(super) fn add_for_file(
        &mut self,
        at: &str,
        effect: Effect,
        message: impl Into<String>,
    ) -> &mut Finding {
        self.all.push_mut(Finding {
            level: effect.level(),
            effect,
            object: None,
            source: at.to_owned(),
            message: message.into(),
            details: Vec::new(),
            pods: Vec::new(),
            records: None,
            is_guess: false,
        })
    }

    pub(super) fn add_each(&mut self, origin: &Origin, effect: Effect, messages: Vec<String>) {
        for message in messages {
            self.add(origin, effect, message);
        }
    }

    /// Reports a spec that the operator cannot plan.
    pub(super) fn unless_invalid<T>(
        &mut self,
        origin: &Origin,
        result: Result<T, impl Display>,
    ) -> Option<T> {
        result.inspect_err(|why| _ = self.add(origin, Effect::Rejected, format!("InvalidSpec: {why}"))).ok()
    }

    /// Reports a verdict with which the operator would not apply an object, and returns whether it is one.
    pub(super) fn add_if_blocked(&mut self, origin: &Origin, verdict: &Verdict) -> bool {
        let effect = match verdict.outcome {
            Outcome::Rejected => Effect::Rejected,
            _ if verdict.is(Reason::WaitingForCluster) => Effect::Waits,
            _ => return false,
        };
        self.add(origin, effect, format!("{}: {}", verdict.reason, verdict.message));
        true
    }

    /// Sorts the findings by level and limits their size. The safe changes of a refused object do not happen.
    pub(super) fn finish(&mut self) {
        let refused = self.all.iter().filter(|finding| finding.level == Level::Refused);
        let refused: BTreeSet<Option<ObjectId>> = refused.map(|finding| finding.object.clone()).collect();
        self.all.retain(|finding| finding.level != Level::Safe || !refused.contains(&finding.object));
        self.sort();
        for finding in &mut self.all {
            if finding.details.len() > MAX_DETAILS {
                let more = finding.details.split_off(MAX_DETAILS).len();
                finding.details.push(format!("and {more} more"));
            }
            for text in finding.details.iter_mut().chain([&mut finding.message]) {
                shorten(text, MAX_CHARS);
            }
        }
    }

    pub(super) fn sort(&mut self) {
        self.all.sort_by_key(|finding| (finding.level, finding.effect == Effect::Updated));
    }

    pub(super) fn worst(&self) -> Level {
        self.all.iter().map(|finding| finding.level).min().unwrap_or(Level::Safe)
    }
}

/// Cuts `text` after `chars` characters, and marks the cut.
pub(super) fn shorten(text: &mut String, chars: usize) {
    if let Some((end, _)) = text.char_indices().nth(chars) {
        text.truncate(end);
        text.push_str("...");
    }
}
