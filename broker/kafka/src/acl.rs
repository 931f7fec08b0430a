//! Grants in the terms of Kafka's ACLs. Each ACL is one grant, so adding or deleting one leaves the others alone.

use tidemill_broker_core::{RequestContext, quoted};
use tidemill_kafka_wire::{
    Code,
    messages::{DescribeAclsRequest, NewAcl},
};
use tidemill_types::{
    GroupName,
    user::{Grant, NamePattern, Permission, ResourceKind, UserName},
};

use crate::{codes::Refusal, names};

/// The resource type of what Kafka does not have.
const UNKNOWN: i8 = 0;
/// In a filter, any resource type, pattern type, operation or permission type.
const ANY: i8 = 1;
/// Operations.
const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const DESCRIBE_CONFIGS: i8 = 10;
const ALTER_CONFIGS: i8 = 11;
const IDEMPOTENT_WRITE: i8 = 12;
/// Pattern types.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// The only permission type.
pub(crate) const ALLOW: i8 = 3;
/// Every host, or every name.
pub(crate) const WILDCARD: &str = "*";
const CLUSTER_NAME: &str = "kafka-cluster";
/// A principal starts with this.
pub(crate) const USER: &str = "User:";

fn resource_type(kind: ResourceKind) -> i8 {
    match kind {
        ResourceKind::Topic => 2,
        ResourceKind::Group => 3,
        ResourceKind::Cluster => 4,
        ResourceKind::Transaction => 5,
        ResourceKind::Exchange => UNKNOWN,
    }
}

/// The permission that an operation stands for.
fn permission(kind: ResourceKind, operation: i8) -> Option<Permission> {
    match (kind, operation) {
        (_, ALL) => Some(Permission::Full),
        (_, DESCRIBE) => Some(Permission::Describe),
        (_, CREATE) => Some(Permission::Create),
        (_, ALTER) => Some(Permission::Alter),
        (ResourceKind::Cluster, IDEMPOTENT_WRITE) => Some(Permission::Write),
        (ResourceKind::Cluster, _) => None,
        (_, READ) => Some(Permission::Read),
        (_, WRITE) => Some(Permission::Write),
        (_, DELETE) => Some(Permission::Delete),
        (_, DESCRIBE_CONFIGS) => Some(Permission::Inspect),
        (_, ALTER_CONFIGS) => Some(Permission::Configure),
        _ => None,
    }
}

/// The operations as which a grant is listed. A grant on exchanges has none, so ACLs neither show nor delete it.
pub(crate) fn operations(grant: &Grant) -> &'static [i8] {
    match (grant.permission, grant.kind) {
        (_, ResourceKind::Exchange) | (Permission::Replicate | Permission::Deny(_), _) => &[],
        (Permission::Describe, _) => &[DESCRIBE],
        (Permission::Read, _) => &[READ],
        (Permission::Write, ResourceKind::Cluster) => &[IDEMPOTENT_WRITE],
        (Permission::Write, _) => &[WRITE],
        (Permission::Create, _) => &[CREATE],
        (Permission::Delete, _) => &[DELETE],
        (Permission::Alter, _) | (Permission::Manage, ResourceKind::Transaction) => &[ALTER],
        (Permission::Configure, _) => &[ALTER_CONFIGS],
        (Permission::Inspect, _) => &[DESCRIBE_CONFIGS],
        (Permission::Full, _) | (Permission::Manage, ResourceKind::Cluster) => &[ALL],
        (Permission::Manage, ResourceKind::Topic) => &[CREATE, DELETE, ALTER, ALTER_CONFIGS],
        (Permission::Manage, ResourceKind::Group) => &[DELETE, ALTER_CONFIGS],
    }
}

/// A field of authorized operations, which has one bit for each. It is the lowest number unless it is `wanted`.
pub(crate) fn authorized(wanted: bool, ctx: &RequestContext, kind: ResourceKind, name: &str) -> i32 {
    if !wanted {
        return i32::MIN;
    }
    let all: &[i8] = match kind {
        ResourceKind::Topic => {
            &[READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS]
        }
        ResourceKind::Group => &[READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS],
        ResourceKind::Transaction => &[WRITE, DESCRIBE],
        ResourceKind::Cluster => &[CREATE, ALTER, DESCRIBE, DESCRIBE_CONFIGS],
        ResourceKind::Exchange => &[],
    };
    // These operations need the same permission on the cluster as on a topic.
    let is_allowed = |operation: &&i8| {
        permission(ResourceKind::Topic, **operation).is_some_and(|p| ctx.permits(p, kind, name))
    };
    all.iter().filter(is_allowed).map(|operation| 1 << operation).sum()
}

/// The resource type, name and pattern type of a grant.
pub(crate) fn resource(grant: &Grant) -> (i8, String, i8) {
    let text = grant.pattern.text();
    let name = match (grant.kind, GroupName::new(text)) {
        (ResourceKind::Group, Ok(group)) => names::group_id(&group),
        _ => text.to_owned(),
    };
    let (name, pattern_type) = match grant.pattern {
        _ if grant.kind == ResourceKind::Cluster => (CLUSTER_NAME.to_owned(), LITERAL),
        _ if text.is_empty() => (WILDCARD.to_owned(), LITERAL),
        NamePattern::Exact(_) => (name, LITERAL),
        NamePattern::Prefix(_) => (name, PREFIXED),
    };
    (resource_type(grant.kind), name, pattern_type)
}

fn invalid(field: &str, found: impl std::fmt::Display, allowed: &str) -> Refusal {
    Refusal(Code::INVALID_REQUEST, format!("invalid {field} {found}: expected {allowed}"))
}

/// The user of an ACL and its grant.
pub(crate) fn grant(acl: &NewAcl) -> Result<(UserName, Grant), Refusal> {
    let user = acl.principal.strip_prefix(USER).and_then(|name| UserName::new(name).ok());
    let user =
        user.ok_or_else(|| invalid("principal", quoted(&acl.principal), "User:NAME with one user's name"))?;
    if acl.permission != ALLOW {
        return Err(invalid("permission type", acl.permission, "ALLOW; whatever no grant allows is denied"));
    }
    if acl.host != WILDCARD {
        return Err(invalid("host", quoted(&acl.host), "*, because a grant applies to every host"));
    }
    let kind = ResourceKind::ALL.into_iter().find(|kind| resource_type(*kind) == acl.resource_type);
    let kind = kind.filter(|_| acl.resource_type != UNKNOWN).ok_or_else(|| {
        invalid("resource type", acl.resource_type, "TOPIC, GROUP, TRANSACTIONAL_ID or CLUSTER")
    })?;
    let pattern = pattern(kind, &acl.resource_name, acl.pattern_type)?;
    let permission = permission(kind, acl.operation).ok_or_else(|| match kind {
        ResourceKind::Cluster => {
            let allowed =
                "ALL, DESCRIBE, which includes its configuration, ALTER, CREATE or IDEMPOTENT_WRITE";
            invalid("cluster operation", acl.operation, allowed)
        }
        _ => {
            let allowed =
                "ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS or ALTER_CONFIGS";
            invalid("operation", acl.operation, allowed)
        }
    })?;
    let grant = Grant { kind, pattern, permission };
    grant.check().map_err(|e| Refusal(Code::INVALID_REQUEST, e.to_string()))?;
    Ok((user, grant))
}

fn pattern(kind: ResourceKind, name: &str, pattern_type: i8) -> Result<NamePattern, Refusal> {
    let stored = || match kind {
        ResourceKind::Group => names::group(name)
            .map(|group| group.to_string())
            .map_err(|_| invalid("resource name", quoted(name), "a group id of 1 to 249 bytes")),
        _ => Ok(name.to_owned()),
    };
    match (kind, name, pattern_type) {
        (ResourceKind::Cluster, CLUSTER_NAME, LITERAL) => Ok(Grant::cluster_itself(Permission::Full).pattern),
        (ResourceKind::Cluster, ..) => {
            Err(invalid("resource name", quoted(name), "the literal kafka-cluster"))
        }
        (_, WILDCARD, LITERAL) => Ok(NamePattern::Prefix(String::new())),
        (_, "", _) => Err(invalid("resource name", quoted(name), "a name, a prefix or *")),
        (_, _, LITERAL) => stored().map(NamePattern::Exact),
        (_, _, PREFIXED) => stored().map(NamePattern::Prefix),
        _ => Err(invalid("pattern type", pattern_type, "LITERAL or PREFIXED")),
    }
}

/// What is left of a grant after some of its ACLs are deleted. Only `manage` has more than one.
pub(crate) fn without(grant: &Grant, is_deleted: impl Fn(i8) -> bool) -> Vec<Grant> {
    let all = operations(grant);
    if !all.iter().any(|operation| is_deleted(*operation)) {
        return vec![grant.clone()];
    }
    let left = all.iter().filter(|operation| !is_deleted(**operation));
    let permissions = left.filter_map(|operation| permission(grant.kind, *operation));
    permissions.map(|permission| Grant { permission, ..grant.clone() }).collect()
}

/// Whether a filter selects the ACL of `user` with this grant and one of its [`operations`].
pub(crate) fn matches(filter: &DescribeAclsRequest, user: &UserName, grant: &Grant, operation: i8) -> bool {
    let is = |wanted: i8, found: i8| wanted == ANY || wanted == found;
    let has_name = || {
        let (_, name, pattern_type) = resource(grant);
        match (filter.resource_name.as_deref(), filter.pattern_type) {
            (None, MATCH) => true,
            (Some(wanted), MATCH) if pattern_type == PREFIXED => wanted.starts_with(&name),
            (Some(wanted), MATCH) => name == wanted || name == WILDCARD,
            (wanted, _) => {
                is(filter.pattern_type, pattern_type) && wanted.is_none_or(|wanted| name == wanted)
            }
        }
    };
    filter.principal.as_ref().is_none_or(|principal| principal.strip_prefix(USER) == Some(user.as_str()))
        && filter.host.as_ref().is_none_or(|host| host == WILDCARD)
        && is(filter.permission, ALLOW)
        && is(filter.resource_type, resource_type(grant.kind))
        && is(filter.operation, operation)
        && has_name()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl((resource_type, resource_name, pattern_type): (i8, String, i8), operation: i8) -> NewAcl {
        let (principal, host) = ("User:app".to_owned(), "*".to_owned());
        NewAcl { resource_type, resource_name, pattern_type, principal, host, operation, permission: ALLOW }
    }

    #[test]
    fn every_accepted_acl_reads_back_as_itself() {
        let mut accepted = 0;
        for (resource_type, name, pattern_type) in [
            (2, "a", LITERAL),
            (3, "my g", PREFIXED),
            (5, WILDCARD, LITERAL),
            (4, CLUSTER_NAME, LITERAL),
            (4, WILDCARD, LITERAL),
            (UNKNOWN, "a", LITERAL),
        ] {
            let given = (resource_type, name.to_owned(), pattern_type);
            for operation in 0..=20 {
                let Ok((_, stored)) = grant(&acl(given.clone(), operation)) else { continue };
                assert_eq!((resource(&stored), operations(&stored)), (given.clone(), &[operation][..]));
                accepted += 1;
            }
        }
        assert_eq!(accepted, 3 * 9 + 5);
    }

    #[test]
    fn deleting_one_acl_of_manage_keeps_the_others() {
        let left = |text: &str, deleted: i8| -> Vec<String> {
            let stored = Grant::parse(text).unwrap().remove(0);
            without(&stored, |operation| operation == deleted).iter().map(Grant::to_string).collect()
        };
        assert_eq!(left("manage:topic:t", DELETE), ["create:topic:t", "alter:topic:t", "configure:topic:t"]);
        assert_eq!(left("manage:topic:t", ALL), ["manage:topic:t"]);
        assert_eq!(left("read:topic:t", ALL), ["read:topic:t"]);
        assert!(left("manage:cluster", ALL).is_empty());
        assert_eq!(left("read:exchange:x", READ), ["read:exchange:x"]);
    }
}
