//! The plan of a Mirror, and the verdict and conditions for the status that the cluster reports.

use tidemill_proto::v1;
use tidemill_types::{
    units::{format_millis, format_size},
    user::NamePattern,
};

use super::{Claim, ClusterGate, is_former};
use crate::{ConditionChange, Mirror, Outcome, Verdict, mirror, topic::Adoption};

const SOURCE_REACHABLE: &str = "SourceReachable";
const LAG_WITHIN_LIMIT: &str = "LagWithinLimit";
const SETTINGS_OVERRIDDEN: &str = "SettingsOverridden";
const SOURCE_UNREACHABLE: &str = "SourceUnreachable";
/// The reasons for which nothing can be read from a source.
const SOURCE_FAILURES: [&str; 2] = [SOURCE_UNREACHABLE, "SourceTooOld"];

/// The requests to send, in the order of the fields. There are none if the mirror matches its spec.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MirrorPlan {
    /// Frees the claim of an earlier object with the same name.
    pub release: Option<v1::ReleaseMirrorRequest>,
    /// Creates, adopts or updates the mirror.
    pub apply: Option<v1::ApplyMirrorRequest>,
    /// Each difference as `field: old -> new`.
    pub differences: Vec<String>,
}

fn rejected(reason: &str, message: String) -> Verdict {
    Verdict::new(Outcome::Rejected, reason, message)
}

fn config(mirror: &Mirror) -> Result<v1::MirrorConfig, Verdict> {
    mirror::config(mirror).map_err(|v| rejected("InvalidSpec", format!("{}: {}", v.field, v.message)))
}

/// Whether a Mirror in `namespace` is in the namespace of its Cluster. It uses that Cluster's credentials and can create any topic, so
/// no delegation extends to it.
#[must_use]
pub fn is_beside_its_cluster(mirror: &Mirror, namespace: &str) -> bool {
    mirror.spec.cluster_ref.namespace.as_deref().is_none_or(|of_cluster| of_cluster == namespace)
}

/// The verdict of a Mirror in `namespace` that cannot be reconciled, whatever its cluster holds.
#[must_use]
pub fn mirror_blocked(mirror: &Mirror, namespace: &str, gate: &ClusterGate) -> Option<Verdict> {
    if mirror.spec.paused {
        return Some(Verdict::new(Outcome::Paused, "Paused", "reconciliation is paused by spec.paused"));
    }
    if !is_beside_its_cluster(mirror, namespace) {
        let why = "spec.clusterRef.namespace: a Mirror must be in the namespace of its Cluster";
        return Some(rejected("NotAllowed", why.to_owned()));
    }
    config(mirror).err().or_else(|| gate.verdict())
}

fn fields(config: &v1::MirrorConfig) -> [(&'static str, String); 9] {
    let list = |names: &[String]| format!("{names:?}");
    let or_none = |value: Option<String>| value.unwrap_or_else(|| "(none)".to_owned());
    let (topics, groups) =
        (config.topics.clone().unwrap_or_default(), config.groups.clone().unwrap_or_default());
    let promote = |p: &v1::MirrorPromotion| {
        format!("{} {}", if p.forced { "Forced" } else { "Planned" }, list(&p.topics))
    };
    let resync =
        |r: &v1::MirrorResync| format!("id {:?}, which deletes the records of {}", r.id, list(&r.topics));
    [
        ("source", config.source.clone()),
        ("topics.include", list(&topics.include)),
        ("topics.exclude", list(&topics.exclude)),
        ("groups.include", list(&groups.include)),
        ("groups.exclude", list(&groups.exclude)),
        ("maxLag", or_none(config.max_lag_ms.map(format_millis))),
        ("bytesPerSecond", or_none(config.bytes_per_second.map(format_size))),
        ("promote", or_none(config.promote.as_ref().map(promote))),
        ("resync", or_none(config.resync.as_ref().map(resync))),
    ]
}

fn differences(old: &v1::MirrorConfig, new: &v1::MirrorConfig) -> Vec<String> {
    let changed = fields(old).into_iter().zip(fields(new)).filter(|(old, new)| old != new);
    changed.map(|((field, old), (_, new))| format!("{field}: {old} -> {new}")).collect()
}

/// What there is to do for a Mirror. `stored` is the mirror as the cluster has it.
///
/// # Errors
/// The verdict of a Mirror that is invalid, or may not have the stored mirror.
pub fn plan_mirror(
    mirror: &Mirror,
    claim: &Claim,
    stored: Option<&v1::Mirror>,
) -> Result<MirrorPlan, Verdict> {
    let (name, wanted) = (mirror.mirror_name(), config(mirror)?);
    let old = stored.and_then(|stored| stored.config.as_ref());
    let differences = old.map(|old| differences(old, &wanted)).unwrap_or_default();
    let holder = stored.and_then(|stored| stored.claim.clone()).map(|c| Claim { uid: c.uid, owner: c.owner });
    let (mut release, mut adoption) = (None, mirror.spec.adoption);
    match (holder, adoption) {
        _ if stored.is_none() => {}
        (Some(holder), _) if holder == *claim && differences.is_empty() => return Ok(MirrorPlan::default()),
        (Some(holder), _) if holder.uid == claim.uid => {}
        (Some(holder), _) if is_former(&holder, &claim.uid, &claim.owner) => {
            release = Some(v1::ReleaseMirrorRequest { name: name.to_owned(), claim_uid: holder.uid });
            adoption = Adoption::Take;
        }
        (Some(holder), _) => {
            return Err(rejected("Conflict", format!("mirror {name} is managed by {}", holder.owner)));
        }
        (None, Adoption::Fail) => {
            let why = "already exists and no object manages it; set adoption to IfMatches or Take";
            return Err(rejected("Exists", format!("mirror {name} {why}")));
        }
        (None, Adoption::IfMatches) if !differences.is_empty() => {
            let why = format!("already exists and differs from the spec: {}", differences.join(", "));
            return Err(rejected("Exists", format!("mirror {name} {why}")));
        }
        (None, Adoption::IfMatches | Adoption::Take) => {}
    }
    let adoption = match adoption {
        Adoption::Fail => v1::Adoption::Fail,
        Adoption::IfMatches => v1::Adoption::IfMatches,
        Adoption::Take => v1::Adoption::Take,
    };
    let apply = v1::ApplyMirrorRequest {
        name: name.to_owned(),
        config: Some(wanted),
        claim: Some(v1::MirrorClaim { uid: claim.uid.clone(), owner: claim.owner.clone() }),
        adoption: adoption.into(),
        dry_run: false,
    };
    Ok(MirrorPlan { release, apply: Some(apply), differences })
}

/// Whether the mirror's configuration already asks for what ends this problem: a forced promotion, or a resync that is pending.
fn is_being_resolved(problem: &v1::MirrorProblem, mirror: Option<&v1::Mirror>) -> bool {
    let Some((mirror, config)) = mirror.and_then(|mirror| Some((mirror, mirror.config.as_ref()?))) else {
        return false;
    };
    let names =
        |patterns: &[String]| patterns.iter().any(|text| NamePattern::parse(text).matches(&problem.topic));
    config.promote.as_ref().is_some_and(|promote| promote.forced && names(&promote.topics))
        || (mirror.pending_resyncs > 0 && config.resync.as_ref().is_some_and(|resync| names(&resync.topics)))
}

/// The verdict of a mirror that matches its spec. Its text has no figure that changes in a steady state.
#[must_use]
pub fn mirror_verdict(seen: &v1::MirrorStatus) -> Verdict {
    if seen.ready {
        let counts = seen.counts.unwrap_or_default();
        let why = match (counts.mirroring, counts.promoted) {
            (0, 0) => "the source has no selected topic yet",
            (0, _) => "every topic is promoted",
            (_, 0) => "every selected topic follows the source",
            _ => "every selected topic follows the source or is promoted",
        };
        return Verdict::new(Outcome::Done, "Ready", why);
    }
    let errors = || seen.problems.iter().filter(|problem| !problem.warning);
    let stalled = errors().find(|p| p.needs_intervention && !is_being_resolved(p, seen.mirror.as_ref()));
    let (outcome, problem) = match (stalled, errors().find(|problem| !problem.needs_intervention)) {
        (Some(problem), _) => (Outcome::Rejected, problem),
        (None, Some(problem)) if SOURCE_FAILURES.contains(&problem.reason.as_str()) => {
            (Outcome::Retrying, problem)
        }
        (None, Some(problem)) => (Outcome::Working, problem),
        (None, None) => {
            let why = "the brokers have not reported on the source and on every partition yet";
            return Verdict::new(Outcome::Working, "WaitingForBrokers", why);
        }
    };
    Verdict::new(outcome, &problem.reason, problem_text(problem))
}

/// A problem's message, after its topic.
#[must_use]
pub fn problem_text(problem: &v1::MirrorProblem) -> String {
    match problem.topic.as_str() {
        "" => problem.message.clone(),
        topic => format!("topic {topic}: {}", problem.message),
    }
}

/// The conditions `SourceReachable`, `LagWithinLimit` and `SettingsOverridden`. Each is absent while it has no meaning.
#[must_use]
pub fn mirror_conditions(seen: &v1::MirrorStatus) -> [ConditionChange; 3] {
    let reachable = match seen.source_reachable {
        None => ConditionChange::absent(SOURCE_REACHABLE),
        Some(true) => ConditionChange::new(SOURCE_REACHABLE, true, "Reachable", "the source responds"),
        Some(false) => {
            let cause =
                seen.problems.iter().find(|problem| SOURCE_FAILURES.contains(&problem.reason.as_str()));
            let why = cause.map_or("the source does not respond", |problem| problem.message.as_str());
            let reason =
                SOURCE_FAILURES.into_iter().find(|name| cause.is_some_and(|problem| problem.reason == *name));
            ConditionChange::new(SOURCE_REACHABLE, false, reason.unwrap_or(SOURCE_UNREACHABLE), why)
        }
    };
    let limit = seen.mirror.as_ref().and_then(|mirror| mirror.config.as_ref()?.max_lag_ms);
    let lag = match limit
        .map(format_millis)
        .filter(|_| seen.counts.is_some_and(|counts| counts.mirroring > 0))
    {
        None => ConditionChange::absent(LAG_WITHIN_LIMIT),
        Some(limit) if seen.lag_within_limit => {
            ConditionChange::new(LAG_WITHIN_LIMIT, true, "WithinLimit", format!("the lag is at most {limit}"))
        }
        Some(limit) => {
            ConditionChange::new(LAG_WITHIN_LIMIT, false, "Lagging", format!("the lag is above {limit}"))
        }
    };
    let overridden = match seen.problems.iter().find(|problem| problem.reason == SETTINGS_OVERRIDDEN) {
        None => ConditionChange::absent(SETTINGS_OVERRIDDEN),
        Some(problem) => ConditionChange::new(SETTINGS_OVERRIDDEN, true, "KeepsLess", problem_text(problem)),
    };
    [reachable, lag, overridden]
}
