//! Finds who loses or gains access.

use tidemill_crd::{
    Cluster, ClusterSpec,
    cluster::{CaRef, Delegation, Security},
    render,
};
use tidemill_types::user::Grant;

use super::{
    exposure,
    finding::{Effect, Findings, ObjectId},
    objects::Item,
};

/// What `old` allows and `new` may not. With the sides swapped, this is what is gained.
pub(super) fn lost_grants(old: &[Grant], new: &[Grant]) -> Vec<String> {
    let is_withdrawn = |grant: &&Grant| !grant.is_denial() && !new.iter().any(|kept| kept.covers(grant));
    let denied = new.iter().filter(|grant| grant.is_denial() && !old.contains(grant));
    let denied = denied.map(|denial| format!("what {denial} denies"));
    old.iter().filter(is_withdrawn).map(ToString::to_string).chain(denied).collect()
}

/// Reports the clients that a Cluster shuts out, including those that no manifest here declares.
pub(super) fn of_cluster(old: &Item<Cluster>, new: &Item<Cluster>, findings: &mut Findings) {
    let before = &old.object.spec;
    let after = &new.object.spec;
    let mut lost = closed_ports(before, after);
    lost.extend(lost_logins(&new.origin.id, before.security_or_default(), after.security_or_default()));
    if !lost.is_empty() {
        findings.add(&new.origin, Effect::AccessLost, "these clients lose access").detail(lost);
    }
    for namespace in before.access.iter().flat_map(|access| &access.topic_namespaces) {
        if !tidemill_crd::plan::allows_namespace(&new.object, namespace) {
            let message = format!("the objects of namespace {namespace} are no longer reconciled");
            findings.add(&new.origin, Effect::Advice, message);
        }
    }
}

/// The clients that rely on a security setting that the change takes away.
fn lost_logins(id: &ObjectId, before: &Security, after: &Security) -> Vec<String> {
    let mut lost = Vec::new();
    let audience = before.audience_of(&id.name, &id.namespace);
    let next_audience = after.audience_of(&id.name, &id.namespace);
    if audience != next_audience {
        lost.push(format!("clients with tokens for the audience {audience}"));
    }
    for issuer in before.oidc.iter().flat_map(|oidc| &oidc.issuers) {
        let kept = audiences(after, issuer, &next_audience);
        let dropped = audiences(before, issuer, &audience).into_iter().filter(|old| !kept.contains(old));
        lost.extend(dropped.map(|old| format!("clients with tokens of {issuer} for the audience {old}")));
        let ([groups, subject], [next_groups, next_subject]) =
            (claims(before, issuer), claims(after, issuer));
        if after.oidc.is_some() && groups != next_groups {
            lost.push(format!("members of groups of {issuer}, as far as they rely on the claim {groups}"));
        }
        if after.oidc.is_some() && subject != next_subject {
            lost.push(format!("clients of {issuer} whose Users name a subject from the claim {subject}"));
        }
    }
    lost.extend(closed_logins(before, after));
    lost.extend(before.delegations.iter().filter_map(|delegation| narrowed(delegation, after)));
    lost
}

/// The audiences that the tokens of an issuer may name.
fn audiences<'a>(security: &'a Security, issuer: &str, default: &'a str) -> Vec<&'a str> {
    let all = security.oidc.iter().flat_map(|oidc| &oidc.audiences);
    let own: Vec<&str> = all.filter(|own| own.issuer == issuer).map(|own| own.audience.as_str()).collect();
    if own.is_empty() { vec![default] } else { own }
}

/// The claims that list the groups and name the subject in the tokens of an issuer.
fn claims<'a>(security: &'a Security, issuer: &str) -> [&'a str; 2] {
    let oidc = || security.oidc.iter();
    let groups = oidc().flat_map(|oidc| &oidc.group_claims).find(|own| own.issuer == issuer);
    let subject = oidc().flat_map(|oidc| &oidc.subject_claims).find(|own| own.issuer == issuer);
    [groups.map_or("/groups", |own| own.claim.as_str()), subject.map_or("/sub", |own| own.claim.as_str())]
}

fn closed_ports(before: &ClusterSpec, after: &ClusterSpec) -> Vec<String> {
    let open = render::service_ports(after);
    let mut lost = Vec::new();
    for port in render::service_ports(before) {
        if !open.iter().any(|kept| kept.port == port.port && kept.target == port.target) {
            lost.push(format!("clients of the listener {} on port {}", port.name, port.port));
        }
    }
    lost.extend(exposure::lost(before, after));
    lost
}

fn closed_logins(before: &Security, after: &Security) -> Vec<String> {
    let mut lost = Vec::new();
    for issuer in before.oidc.iter().flat_map(|oidc| &oidc.issuers) {
        if !after.oidc.iter().any(|oidc| oidc.issuers.contains(issuer)) {
            lost.push(format!("clients with tokens of the issuer {issuer}"));
        }
    }
    let place = |ca: &CaRef| (ca.name.clone(), ca.key.clone().unwrap_or_else(|| "ca.crt".to_owned()));
    match (&before.client_ca, &after.client_ca) {
        (Some(_), None) => lost.push("clients that log in with a certificate".to_owned()),
        (Some(old), Some(new)) if place(old) != place(new) => {
            lost.push(
                "clients that log in with a certificate, unless the new clientCa has their CA".to_owned(),
            );
        }
        _ => {}
    }
    for listener in &before.passwords_without_tls {
        if !after.passwords_without_tls.contains(listener) {
            lost.push(format!("clients that send a password without TLS to the listener {listener:?}"));
        }
    }
    lost
}

fn narrowed(before: &Delegation, after: &Security) -> Option<String> {
    let users = format!("the Users of namespace {}", before.namespace);
    let Some(kept) = after.delegations.iter().find(|kept| kept.namespace == before.namespace) else {
        return Some(users);
    };
    let mut lost = lost_grants(&before.parsed_grants(), &kept.parsed_grants());
    let own_prefix = format!("{}.", before.namespace);
    let names = before
        .usernames
        .iter()
        .filter(|name| !kept.usernames.contains(name) && !name.starts_with(&own_prefix));
    lost.extend(names.map(|name| format!("the username {name}")));
    (!lost.is_empty()).then(|| format!("{users}, as far as they rely on {}", lost.join(", ")))
}
