//! The effects of a change on users.

use serde_json::json;
use tidemill_cli_common::patterns::grant_problems;
use tidemill_crd::{
    Cluster, User,
    cluster::Security,
    plan::Declares,
    user::{ANNOTATION_ROTATE, Access, Allowed, decide},
};
use tidemill_types::user::{EVERYONE, Grant};

use super::{
    access::lost_grants,
    clusters::Clusters,
    finding::{Effect, Findings},
    objects::{Change, Item},
    steps::{self, Step},
};

pub(super) fn plan(change: &Change<User>, clusters: &Clusters, findings: &mut Findings) {
    let everyone: Vec<&User> =
        change.new.values().map(|item| &item.object).filter(|user| user.username() == EVERYONE).collect();
    for step in steps::of(change, "user", clusters, findings) {
        match step {
            Step::Apply { old, new } => {
                let shared = everyone.iter().find(|all| all.cluster_key() == new.object.cluster_key());
                let shared = shared.and_then(|all| allowed(all, clusters.after(*all)));
                apply(old, new, &shared.map(|all| all.grants).unwrap_or_default(), clusters, findings);
            }
            Step::Remove(old) => {
                let message = format!("user {} is deleted with its credentials", old.object.username());
                let grants = allowed(&old.object, clusters.before(&old.object)).map(|had| had.grants);
                let lost = lost_grants(&grants.unwrap_or_default(), &[]);
                findings.add(&old.origin, Effect::AccessLost, message).detail(lost);
            }
        }
    }
}

/// A Cluster that is not among the manifests is taken to delegate everything.
fn access(user: &User, cluster: Option<&Cluster>) -> Access {
    let Some(cluster) = cluster else {
        let delegation = json!({"namespace": user.own_namespace(), "grants": ["manage:cluster"], "usernames": [user.username()]});
        let security: Option<Security> = serde_json::from_value(json!({"delegations": [delegation]})).ok();
        return decide(user, security.as_ref());
    };
    decide(user, Some(cluster.spec.security_or_default()))
}

fn allowed(user: &User, cluster: Option<&Cluster>) -> Option<Allowed> {
    match access(user, cluster) {
        Access::Allowed(allowed) => Some(allowed),
        Access::Denied(_) => None,
    }
}

/// `shared` has the grants that all users have afterwards.
fn apply(
    old: Option<&Item<User>>,
    new: &Item<User>,
    shared: &[Grant],
    clusters: &Clusters,
    findings: &mut Findings,
) {
    if let Some(verdict) = clusters.removed(&new.object).and_then(|gate| gate.verdict()) {
        findings.add_if_blocked(&new.origin, &verdict);
        return;
    }
    let name = new.object.username();
    let before = old.and_then(|old| allowed(&old.object, clusters.before(&old.object)));
    let after = match access(&new.object, clusters.after(&new.object)) {
        Access::Allowed(after) => after,
        Access::Denied(verdict) => {
            findings.add_if_blocked(&new.origin, &verdict);
            if before.is_some() {
                findings.add(&new.origin, Effect::AccessLost, format!("user {name} loses all access"));
            }
            return;
        }
    };
    if let Some(problem) = &after.problem {
        findings.add_if_blocked(&new.origin, problem);
    }
    let had = before.as_ref().map(|before| before.grants.as_slice()).unwrap_or_default();
    if had != after.grants.as_slice() {
        findings.add_each(&new.origin, Effect::Advice, grant_problems(&after.grants));
    }
    let kept = after.grants.iter().chain(shared.iter().filter(|grant| !grant.is_denial()));
    let mut lost = lost_grants(had, &kept.cloned().collect::<Vec<_>>());
    if let (Some(old), Some(before)) = (old, &before) {
        let logins = before.identities.iter().filter(|identity| !after.identities.contains(identity));
        lost.extend(logins.map(|identity| format!("the login as {identity}")));
        lost.extend(lost_secrets(&old.object, &new.object));
    }
    // A new user has nothing to lose, but the denials of all users apply to the existing ones.
    if !lost.is_empty() && (before.is_some() || name == EVERYONE) {
        findings.add(&new.origin, Effect::AccessLost, format!("user {name} loses access")).detail(lost);
    }
    let gained = lost_grants(&after.grants, had);
    if !gained.is_empty() {
        findings.add(&new.origin, Effect::AccessGained, format!("user {name} gains access")).detail(gained);
    }
}

/// The generated credential or the password, if it stops working.
fn lost_secrets(old: &User, new: &User) -> Option<String> {
    let rotation = |user: &User| user.metadata.annotations.as_ref()?.get(ANNOTATION_ROTATE).cloned();
    let is_rotated = rotation(new).is_some() && rotation(new) != rotation(old);
    // A handover writes the same credential to the new Secret.
    let is_renamed = old.object_key() == new.object_key() && old.secret_name() != new.secret_name();
    if old.secret_name().is_some() && new.secret_name().is_none() {
        Some("its generated credential, which is revoked".to_owned())
    } else if old.secret_name().is_some() && (is_rotated || is_renamed) {
        let overlap = match new.keep_previous_ms() {
            0 => String::new(),
            ms => format!(" and stays valid for {}", tidemill_types::units::format_millis(ms)),
        };
        Some(format!("its current credential, which is replaced by a new one{overlap}"))
    } else {
        let before = old.password()?;
        let Some(after) = new.password() else { return Some("its password".to_owned()) };
        (before.secret_name != after.secret_name || before.key() != after.key())
            .then(|| "its password, unless the new Secret or key has the same one".to_owned())
    }
}
