//! Grants in the terms of Kafka's ACLs.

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

/// In a filter, any resource type, pattern type, operation or permission type.
pub(crate) const ANY: i8 = 1;
/// Operations.
pub(crate) const ALL: i8 = 2;
const READ: i8 = 3;
pub(crate) const WRITE: i8 = 4;
pub(crate) const CREATE: i8 = 5;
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
    }
}

/// The permissions that an operation stands for. A grant on the cluster reaches far, so narrow operations have none there.
fn permissions(kind: ResourceKind, operation: i8) -> &'static [Permission] {
    match (kind, operation) {
        (_, DESCRIBE) => &[Permission::Describe],
        (ResourceKind::Cluster, ALL) => &[Permission::Manage],
        (ResourceKind::Cluster, _) => &[],
        (_, ALL) => &[Permission::Read, Permission::Write, Permission::Manage],
        (_, READ) => &[Permission::Read],
        (_, WRITE) => &[Permission::Write],
        (_, DESCRIBE_CONFIGS) => &[Permission::Describe],
        (_, CREATE | DELETE | ALTER | ALTER_CONFIGS) => &[Permission::Manage],
        _ => &[],
    }
}

/// The operations as which a grant is listed.
pub(crate) fn operations(grant: &Grant) -> &'static [i8] {
    match (grant.permission, grant.kind) {
        (Permission::Describe, _) => &[DESCRIBE],
        (Permission::Read, _) => &[READ],
        (Permission::Write, _) => &[WRITE],
        (Permission::Manage, ResourceKind::Topic) => &[CREATE, DELETE, ALTER, ALTER_CONFIGS],
        (Permission::Manage, ResourceKind::Group) => &[DELETE, ALTER_CONFIGS],
        (Permission::Manage, ResourceKind::Transaction) => &[ALTER],
        (Permission::Manage, ResourceKind::Cluster) => &[ALL],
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
    };
    // These operations need the same permission on the cluster as on a topic.
    let is_allowed = |operation: &&i8| {
        permissions(ResourceKind::Topic, **operation).iter().all(|p| ctx.permits(*p, kind, name))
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

/// The user of an ACL and the grants that it adds.
pub(crate) fn grants(acl: &NewAcl) -> Result<(UserName, Vec<Grant>), Refusal> {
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
    let kind = kind.ok_or_else(|| {
        invalid("resource type", acl.resource_type, "TOPIC, GROUP, TRANSACTIONAL_ID or CLUSTER")
    })?;
    let pattern = pattern(kind, &acl.resource_name, acl.pattern_type)?;
    let permissions = match (permissions(kind, acl.operation), kind) {
        // Whoever may write may do so idempotently.
        (none, ResourceKind::Cluster) if acl.operation == IDEMPOTENT_WRITE => none,
        ([], ResourceKind::Cluster) => {
            let allowed = "DESCRIBE, which describes every resource, or ALL, which allows everything on every resource. \
                           To allow creating topics, add CREATE on a topic prefix";
            return Err(invalid("cluster operation", acl.operation, allowed));
        }
        ([], _) => {
            let allowed =
                "ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS or ALTER_CONFIGS";
            return Err(invalid("operation", acl.operation, allowed));
        }
        (some, _) => some,
    };
    let grants: Vec<_> =
        permissions.iter().map(|&permission| Grant { kind, pattern: pattern.clone(), permission }).collect();
    grants.iter().try_for_each(Grant::check).map_err(|e| Refusal(Code::INVALID_REQUEST, e.to_string()))?;
    Ok((user, grants))
}

fn pattern(kind: ResourceKind, name: &str, pattern_type: i8) -> Result<NamePattern, Refusal> {
    let stored = || match kind {
        ResourceKind::Group => names::group(name)
            .map(|group| group.to_string())
            .map_err(|_| invalid("resource name", quoted(name), "a group id of 1 to 249 bytes")),
        _ => Ok(name.to_owned()),
    };
    match (kind, name, pattern_type) {
        (_, WILDCARD, LITERAL) | (ResourceKind::Cluster, CLUSTER_NAME, LITERAL) => {
            Ok(NamePattern::Prefix(String::new()))
        }
        (ResourceKind::Cluster, ..) => {
            Err(invalid("resource name", quoted(name), "the literal kafka-cluster"))
        }
        (_, "", _) => Err(invalid("resource name", quoted(name), "a name, a prefix or *")),
        (_, _, LITERAL) => stored().map(NamePattern::Exact),
        (_, _, PREFIXED) => stored().map(NamePattern::Prefix),
        _ => Err(invalid("pattern type", pattern_type, "LITERAL or PREFIXED")),
    }
}

/// Whether a filter selects a grant of `user`.
pub(crate) fn matches(filter: &DescribeAclsRequest, user: &UserName, grant: &Grant) -> bool {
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
        && (filter.operation == ANY || permissions(grant.kind, filter.operation).contains(&grant.permission))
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
    fn each_acl_of_a_grant_creates_that_grant() {
        for text in
            ["all,describe:topic:a", "all:group:my%20g*", "all:transaction:*", "manage,describe:cluster"]
        {
            for grant in Grant::parse(text).unwrap() {
                for operation in operations(&grant) {
                    assert_eq!(
                        grants(&acl(resource(&grant), *operation)).unwrap().1,
                        std::slice::from_ref(&grant)
                    );
                }
            }
        }
    }

    #[test]
    fn a_narrow_operation_on_the_cluster_grants_nothing() {
        for operation in (0..=20).filter(|operation| ![ALL, DESCRIBE].contains(operation)) {
            let granted =
                grants(&acl((4, CLUSTER_NAME.to_owned(), LITERAL), operation)).map(|(_, grants)| grants);
            assert_eq!(granted.ok(), (operation == IDEMPOTENT_WRITE).then(Vec::new));
        }
    }
}
