//! The plan for a Cluster with an invalid field (rule 13).
//!
//! Pod templates, Services and the other children stay as they are, because the field may be part of them. Budgets, backups, restores,
//! repairs and growth continue: none of them can wait until somebody corrects the spec.

use serde_json::Value;
use tidemill_crd::{ClusterSpec, Verdict};

use super::{
    Action, Draft, Input, Plan, StatusFields, backups, kept, offload, optional::live, rebuild, refuse,
    restore, routes,
};
use crate::{
    names::Role,
    observe::{CRON_JOB, JOB},
    render::FROM_BUCKET,
};

/// Conditions that compare the pods with the spec, and so keep their last value.
const FROZEN: [&str; 5] =
    ["CertificatesReady", "ClientsAuthenticated", "OffloadReady", "PasswordsWithoutTLS", routes::CONDITION];
const BUDGET: &str = "PodDisruptionBudget";

/// Plans with what is usable in the spec. `verdict` names the invalid field.
pub(super) fn plan(input: &Input<'_>, verdict: Verdict) -> Plan {
    let has_pods = input.observed.sets.contains_key(&input.names.set(Role::Meta, None));
    if !has_pods || input.cluster.spec.bookie_pools.is_empty() {
        return Plan::only(verdict);
    }
    let mut cluster = input.cluster.clone();
    let mut keeps_schedule = remove_invalid(input, &mut cluster.spec);
    let mut result = super::proceed(&Input { cluster: &cluster, ..*input }, true);
    if let (Err(_), Some(backups)) = (&result, &mut cluster.spec.backups) {
        // It is the only template that is left.
        backups.template = None;
        keeps_schedule = true;
        result = super::proceed(&Input { cluster: &cluster, ..*input }, true);
    }
    let Ok(mut plan) = result else { return Plan::only(verdict) };

    plan.actions.retain(|action| is_unaffected(input, action));
    if keeps_schedule {
        keep_job_template(input, &mut plan.actions);
    }
    plan.conditions.retain(|condition| !FROZEN.contains(&condition.type_));
    Plan {
        look_again_s: Some(if ["Restoring", rebuild::REASON].contains(&plan.verdict.reason.as_str()) {
            3
        } else {
            15
        }),
        verdict,
        status: plan.status.map(|fields| keep_status(input, fields)),
        ..plan
    }
}

/// Removes what is invalid, and what only the servers' templates need. Returns whether the backups' pods lose something by that.
fn remove_invalid(input: &Input<'_>, spec: &mut ClusterSpec) -> bool {
    spec.config.clear();
    spec.common_metadata = spec.common_metadata.without_invalid();
    spec.meta.template = None;
    spec.brokers.template = None;
    spec.bookie_pools.iter_mut().for_each(|pool| pool.template = None);
    // Jobs run the image that the servers still have.
    let running = input.cluster.status.as_ref().and_then(|status| status.image.as_ref());
    if let Some(image) = running.filter(|image| **image != kept::image(input)) {
        spec.image = Some(image.clone());
    }
    if let Some(set) = input.observed.sets.get(&input.names.set(Role::Meta, None))
        && (![1, 3, 5].contains(&spec.meta.replicas) || refuse::smaller_quorum(input).is_err())
    {
        spec.meta.replicas = set.replicas;
    }
    let is_bucket_invalid = offload::check(spec).and_then(|()| offload::check_unchanged(input)).is_err();
    if is_bucket_invalid
        && spec.restore_metadata.as_ref().is_none_or(|request| request.backup.as_deref() != Some(FROM_BUCKET))
    {
        spec.offload = None;
    }
    if backups::check(spec).is_err() {
        spec.backups = None;
    }
    if restore::check(spec).is_err() {
        spec.restore_metadata = None;
    }
    is_bucket_invalid
}

/// Gives the existing StatefulSets the number of pods that applying them would.
pub(super) fn scale(input: &Input<'_>, children: &[Value], draft: &mut Draft) {
    let has_external = input.cluster.spec.listeners.iter().any(|listener| listener.external.is_some());
    for child in children.iter().filter(|child| child["kind"] == "StatefulSet") {
        let name = child["metadata"]["name"].as_str().unwrap_or_default();
        let Some(set) = input.observed.sets.get(name).filter(|set| !set.deleting) else { continue };
        let desired = child["spec"]["replicas"].as_i64().and_then(|count| i32::try_from(count).ok());
        let Some(replicas) = desired.filter(|replicas| *replicas != set.replicas) else { continue };
        // A further broker would lack its external Service.
        let is_unreachable =
            set.role == Some(Role::Broker) && has_external && (1..replicas).contains(&set.replicas);
        if !is_unreachable {
            draft.actions.push(Action::ScaleSet {
                name: set.name.clone(),
                version: set.version.clone(),
                replicas,
            });
        }
    }
}

fn is_unaffected(input: &Input<'_>, action: &Action) -> bool {
    match action {
        Action::Apply(child) => [BUDGET, CRON_JOB.kind, JOB.kind].iter().any(|kind| child["kind"] == *kind),
        Action::Prune { kind, .. } => {
            kind == BUDGET
                || kind == JOB.kind
                || (kind == CRON_JOB.kind && input.cluster.spec.backups.is_none())
        }
        // No set is applied, so none could be created again, and none has to be held.
        Action::OrphanSet { .. } | Action::HoldSet { .. } => false,
        // It would remove a label whose new value is invalid.
        Action::LabelClaim { .. } => input.cluster.spec.common_metadata.check().is_ok(),
        // The data may be meant for a new pool, which cannot be created yet.
        Action::Drain { .. } => {
            input.cluster.spec.bookie_pools.iter().all(|pool| {
                input.observed.sets.contains_key(&input.names.set(Role::Bookie, Some(&pool.name)))
            })
        }
        _ => true,
    }
}

/// An existing CronJob keeps its pods as they are. Its schedule still changes, and a restore still suspends it.
fn keep_job_template(input: &Input<'_>, actions: &mut [Action]) {
    let Some((_, current)) = live(input, CRON_JOB).next() else { return };
    for action in actions {
        if let Action::Apply(child) = action
            && child["kind"] == CRON_JOB.kind
        {
            child["spec"]["jobTemplate"] = current["spec"]["jobTemplate"].clone();
        }
    }
}

/// The fields that describe the children which were not applied keep their values.
fn keep_status(input: &Input<'_>, fields: StatusFields) -> StatusFields {
    let old = input.cluster.status.clone().unwrap_or_default();
    StatusFields {
        security: old.security,
        endpoints: old.endpoints,
        plan: old.plan,
        offload_url: None,
        ..fields
    }
}
