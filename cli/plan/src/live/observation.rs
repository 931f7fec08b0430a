//! What the live cluster adds to a plan.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_crd::{Outcome, Verdict};

use super::counts::Measure;
use crate::finding::{Effect, Findings, ObjectId, Origin};

/// How an observation relates to the finding that the manifests alone give for the same object and effect.
pub(super) enum Role {
    /// It only adds details to that finding.
    Detail,
    /// It adds details to that finding, or becomes one with this message.
    Confirm(String),
    /// It is another finding, with this message.
    Separate(String),
}

/// One effect on something in the cluster.
pub(super) struct Observation {
    origin: Origin,
    effect: Effect,
    role: Role,
    pub(super) details: Vec<String>,
    /// What has to be counted. Each adds a line to `details`.
    pub(super) measures: Vec<Measure>,
    pub(super) records: Option<u64>,
}

#[derive(Default)]
pub(super) struct Observations {
    pub(super) all: Vec<Observation>,
    /// The objects that were compared in full, so that no guess about them is needed.
    pub(super) known: BTreeSet<ObjectId>,
}

impl Observations {
    pub(super) fn add(&mut self, origin: &Origin, effect: Effect, role: Role) -> &mut Observation {
        let (origin, details, measures) = (origin.clone(), Vec::new(), Vec::new());
        self.all.push_mut(Observation { origin, effect, role, details, measures, records: None })
    }

    /// Reports a verdict with which the operator refuses an object, and returns whether it is one.
    pub(super) fn add_if_rejected(&mut self, origin: &Origin, verdict: &Verdict) -> bool {
        let is_rejected = verdict.outcome == Outcome::Rejected;
        if is_rejected {
            let message = format!("{}: {}", verdict.reason, verdict.message);
            self.add(origin, Effect::Rejected, Role::Separate(message));
        }
        is_rejected
    }

    pub(super) fn merge(self, findings: &mut Findings) {
        let is_known = |object: Option<&ObjectId>| object.is_some_and(|id| self.known.contains(id));
        findings.all.retain(|finding| !(finding.is_guess && is_known(finding.object.as_ref())));
        let mut by_object: BTreeMap<ObjectId, Vec<usize>> = BTreeMap::new();
        for (index, finding) in findings.all.iter().enumerate() {
            if let Some(id) = &finding.object {
                by_object.entry(id.clone()).or_default().push(index);
            }
        }
        for Observation { origin, effect, role, details, records, .. } in self.all {
            let mut of_object = by_object.get(&origin.id).into_iter().flatten().copied();
            let same = of_object.find(|index| findings.all[*index].effect == effect);
            let finding = match (role, same) {
                (Role::Detail, None) => continue,
                (Role::Detail | Role::Confirm(_), Some(index)) => &mut findings.all[index],
                (Role::Confirm(message), None) | (Role::Separate(message), _) => {
                    findings.add(&origin, effect, message)
                }
            };
            finding.records = records.or(finding.records);
            finding.detail(details);
        }
    }
}
