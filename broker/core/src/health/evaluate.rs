//! Turns what a check has observed into the list that every tool shows. It does no I/O.

use std::collections::BTreeMap;

use tidemill_broker_base::api::{HealthReason as Reason, HealthReport, Problem, ReportedReason, Severity};

use super::{
    finding::{Finding, MAX_PER_REASON, summarize},
    members::MemberObservations,
};

/// What a check has observed.
#[derive(Default)]
pub(super) struct Observations {
    /// What this broker's parts and the metadata show, however briefly it has lasted.
    pub(super) findings: Vec<Finding>,
    /// `None` if the check concerns only this broker.
    pub(super) members: Option<MemberObservations>,
    /// What other brokers and the quorum's leader have described themselves.
    pub(super) reported: Vec<Problem>,
}

/// `broker` is the name of this broker. `message` describes a finding with the names that the caller may see.
pub(super) fn evaluate(
    observed: Observations,
    broker: &str,
    message: impl Fn(&Finding) -> String,
) -> HealthReport {
    let Observations { mut findings, members, reported } = observed;
    findings.extend(members.iter().flat_map(MemberObservations::findings));
    findings.retain(Finding::counts);
    // These already fail the check, and say why so little is known.
    let is_explained = findings
        .iter()
        .any(|f| matches!(f.reason, Reason::QuorumUnavailable | Reason::Rebuilding | Reason::RebuildWaiting));
    if is_explained {
        findings.retain(|finding| finding.reason != Reason::RedundancyUnknown);
    }
    let mut all = summarize(&findings, broker, message);
    for problem in reported {
        // Several brokers can report the same recovery point.
        if !all.iter().any(|known| known.reason == problem.reason && known.message == problem.message) {
            all.push(problem);
        }
    }
    // A task often fails because of another problem, on any broker.
    all.sort_by_key(|problem| (problem.severity, problem.reason == Reason::BackgroundTaskFailing));
    let mut counts: BTreeMap<(Severity, ReportedReason), usize> = BTreeMap::new();
    all.retain(|problem| {
        let count = counts.entry((problem.severity, problem.reason.clone())).or_default();
        *count += 1;
        *count <= MAX_PER_REASON
    });
    HealthReport { findings: all }
}
