//! One ACL as a grant, and a grant as ACLs.

use tidemill_types::{
    GroupName,
    user::{Grant, NamePattern, Permission, ResourceKind},
};

use super::{
    ALL, ALLOW, ALTER, ALTER_CONFIGS, CLUSTER, CLUSTER_ACTION, CLUSTER_NAME, CREATE, DELETE, DENY, DESCRIBE,
    DESCRIBE_CONFIGS, GROUP, IDEMPOTENT_WRITE, LITERAL, PREFIXED, READ, TOPIC, TRANSACTIONAL_ID, WILDCARD,
    WRITE, invalid, operation_name, pattern_name, permission_name, quoted, resource_name,
};
use crate::{escape_group_id, messages::NewAcl, unescape_group_id};

const KINDS: [(i8, ResourceKind); 4] = [
    (TOPIC, ResourceKind::Topic),
    (GROUP, ResourceKind::Group),
    (CLUSTER, ResourceKind::Cluster),
    (TRANSACTIONAL_ID, ResourceKind::Transaction),
];

pub(super) fn kind(resource_type: i8) -> Option<ResourceKind> {
    KINDS.into_iter().find(|(code, _)| *code == resource_type).map(|(_, kind)| kind)
}

/// The permission that an operation stands for.
#[must_use]
pub fn permission(kind: ResourceKind, operation: i8) -> Option<Permission> {
    match (kind, operation) {
        (_, ALL) => Some(Permission::Full),
        (_, DESCRIBE) => Some(Permission::Describe),
        (_, CREATE) => Some(Permission::Create),
        (_, ALTER) => Some(Permission::Alter),
        (_, DESCRIBE_CONFIGS) => Some(Permission::Inspect),
        (_, ALTER_CONFIGS) => Some(Permission::Configure),
        (ResourceKind::Cluster, IDEMPOTENT_WRITE) => Some(Permission::Write),
        (ResourceKind::Cluster, CLUSTER_ACTION) => Some(Permission::Replicate),
        (ResourceKind::Cluster, _) => None,
        (_, READ) => Some(Permission::Read),
        (_, WRITE) => Some(Permission::Write),
        (_, DELETE) => Some(Permission::Delete),
        _ => None,
    }
}

/// The operations as which a grant is listed. A grant on exchanges or subjects has none, so ACLs neither show nor delete it.
#[must_use]
pub fn operations(grant: &Grant) -> &'static [i8] {
    match (grant.permission.without_denial(), grant.kind) {
        (_, ResourceKind::Exchange | ResourceKind::Subject) | (Permission::Deny(_), _) => &[],
        (Permission::Describe, _) => &[DESCRIBE],
        (Permission::Read, _) => &[READ],
        (Permission::Write, ResourceKind::Cluster) => &[IDEMPOTENT_WRITE],
        (Permission::Write, _) => &[WRITE],
        (Permission::Create, _) => &[CREATE],
        (Permission::Delete, _) => &[DELETE],
        (Permission::Alter, _) | (Permission::Manage, ResourceKind::Transaction) => &[ALTER],
        (Permission::Configure, _) => &[ALTER_CONFIGS],
        (Permission::Inspect, _) => &[DESCRIBE_CONFIGS],
        (Permission::Replicate, _) => &[CLUSTER_ACTION],
        (Permission::Full, _) | (Permission::Manage, ResourceKind::Cluster) => &[ALL],
        (Permission::Manage, ResourceKind::Topic) => &[CREATE, DELETE, ALTER, ALTER_CONFIGS],
        (Permission::Manage, ResourceKind::Group) => &[DELETE, ALTER_CONFIGS],
    }
}

/// [`ALLOW`] or [`DENY`].
#[must_use]
pub fn permission_type(grant: &Grant) -> i8 {
    if grant.is_denial() { DENY } else { ALLOW }
}

/// The resource type, name and pattern type of a grant. The type of an exchange is 0, for unknown.
#[must_use]
pub fn resource(grant: &Grant) -> (i8, String, i8) {
    let text = grant.pattern.text();
    let name = if grant.kind == ResourceKind::Group { unescape_group_id(text) } else { text.to_owned() };
    let (name, pattern_type) = match grant.pattern {
        _ if grant.kind == ResourceKind::Cluster => (CLUSTER_NAME.to_owned(), LITERAL),
        _ if text.is_empty() => (WILDCARD.to_owned(), LITERAL),
        NamePattern::Exact(_) => (name, LITERAL),
        NamePattern::Prefix(_) => (name, PREFIXED),
    };
    let resource_type = KINDS.into_iter().find(|(_, kind)| *kind == grant.kind).map_or(0, |(code, _)| code);
    (resource_type, name, pattern_type)
}

/// The grant or denial of an ACL, whatever its principal is.
///
/// # Errors
/// The field that cannot be expressed, and what is allowed.
pub fn grant(acl: &NewAcl) -> Result<Grant, String> {
    if ![ALLOW, DENY].contains(&acl.permission) {
        return Err(invalid("permission type", &permission_name(acl.permission), "ALLOW or DENY"));
    }
    if acl.host != WILDCARD {
        return Err(invalid("host", &quoted(&acl.host), "*, because a grant applies to every host"));
    }
    let kind = kind(acl.resource_type).ok_or_else(|| {
        invalid(
            "resource type",
            &resource_name(acl.resource_type),
            "TOPIC, GROUP, TRANSACTIONAL_ID or CLUSTER",
        )
    })?;
    let pattern = pattern(kind, &acl.resource_name, acl.pattern_type)?;
    let permission = permission(kind, acl.operation).ok_or_else(|| {
        let allowed = (ALL..=IDEMPOTENT_WRITE).filter(|code| permission(kind, *code).is_some());
        let allowed = allowed.map(operation_name).collect::<Vec<_>>().join(", ");
        let field = if kind == ResourceKind::Cluster { "cluster operation" } else { "operation" };
        invalid(field, &operation_name(acl.operation), &format!("one of {allowed}"))
    })?;
    let permission = if acl.permission == DENY { permission.denial() } else { permission };
    let grant = Grant { kind, pattern, permission };
    grant.check().map_err(|error| error.to_string())?;
    Ok(grant)
}

fn pattern(kind: ResourceKind, name: &str, pattern_type: i8) -> Result<NamePattern, String> {
    let expected = |allowed| invalid("resource name", &quoted(name), allowed);
    let stored = || match kind {
        ResourceKind::Group => GroupName::new(&escape_group_id(name))
            .map(|group| group.to_string())
            .map_err(|_| expected("a group id of 1 to 249 bytes")),
        _ => Ok(name.to_owned()),
    };
    match (kind, name, pattern_type) {
        (ResourceKind::Cluster, CLUSTER_NAME, LITERAL) => Ok(Grant::cluster_itself(Permission::Full).pattern),
        (ResourceKind::Cluster, ..) => Err(expected("the literal kafka-cluster")),
        (_, WILDCARD, LITERAL) => Ok(NamePattern::Prefix(String::new())),
        (_, "", _) => Err(expected("a name, a prefix or *")),
        (_, _, LITERAL) => stored().map(NamePattern::Exact),
        (_, _, PREFIXED) => stored().map(NamePattern::Prefix),
        _ => Err(invalid("pattern type", &pattern_name(pattern_type), "LITERAL or PREFIXED")),
    }
}

/// What is left of a grant after some of its ACLs are deleted. Only `manage` has more than one.
pub fn without(grant: &Grant, is_deleted: impl Fn(i8) -> bool) -> Vec<Grant> {
    let all = operations(grant);
    if !all.iter().any(|operation| is_deleted(*operation)) {
        return vec![grant.clone()];
    }
    all.iter()
        .filter(|operation| !is_deleted(**operation))
        .filter_map(|operation| permission(grant.kind, *operation))
        .map(|permission| if grant.is_denial() { permission.denial() } else { permission })
        .map(|permission| Grant { permission, ..grant.clone() })
        .collect()
}
