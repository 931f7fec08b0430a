//! Filters of ACLs, and the operations that a caller is authorized for.

use tidemill_broker_core::RequestContext;
use tidemill_kafka_wire::{
    acl::{
        ALTER, ALTER_CONFIGS, ANY, CLUSTER_ACTION, CREATE, DELETE, DESCRIBE, DESCRIBE_CONFIGS,
        IDEMPOTENT_WRITE, MATCH, PREFIXED, READ, WILDCARD, WRITE, permission, permission_type, resource,
    },
    messages::DescribeAclsRequest,
};
use tidemill_types::user::{Grant, ResourceKind};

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
        ResourceKind::Cluster => {
            &[CREATE, ALTER, DESCRIBE, CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE]
        }
        ResourceKind::Exchange | ResourceKind::Subject => &[],
    };
    let is_allowed =
        |operation: &&i8| permission(kind, **operation).is_some_and(|p| ctx.permits(p, kind, name));
    all.iter().filter(is_allowed).map(|operation| 1 << operation).sum()
}

/// Whether a filter selects the ACL of a user with these principals, this grant and one of its operations.
pub(crate) fn matches(
    filter: &DescribeAclsRequest,
    principals: &[String],
    grant: &Grant,
    operation: i8,
) -> bool {
    let is = |wanted: i8, found: i8| wanted == ANY || wanted == found;
    let has_resource = || {
        let (resource_type, name, pattern_type) = resource(grant);
        if !is(filter.resource_type, resource_type) {
            return false;
        }
        match (filter.resource_name.as_deref(), filter.pattern_type) {
            (None, MATCH) => true,
            (Some(wanted), MATCH) if pattern_type == PREFIXED => wanted.starts_with(&name),
            (Some(wanted), MATCH) => name == wanted || name == WILDCARD,
            (wanted, _) => {
                is(filter.pattern_type, pattern_type) && wanted.is_none_or(|wanted| name == wanted)
            }
        }
    };
    filter.principal.as_ref().is_none_or(|principal| principals.contains(principal))
        && filter.host.as_ref().is_none_or(|host| host == WILDCARD)
        && is(filter.permission, permission_type(grant))
        && is(filter.operation, operation)
        && has_resource()
}
