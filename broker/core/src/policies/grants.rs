//! The grants that a change of a virtual host needs. A policy can match any name there, so they cover all of them.

use tidemill_broker_base::{
    access::{
        Permission::{Manage, Read, Write},
        RequestContext, Resource, authorize,
    },
    error::RequestError,
};
use tidemill_routing::{
    policy::{host_namespace, host_prefix},
    scoped_name,
};
use tidemill_types::{
    policy::{HostAction, HostChange, Policy, PolicyKind},
    user::ResourceKind::{Exchange, Group, Topic},
};

pub(super) fn authorize_change(ctx: &RequestContext, change: &HostChange) -> Result<(), RequestError> {
    if matches!(change.action, HostAction::PutPolicies(_)) {
        change.parts().try_for_each(|part| authorize_change(ctx, &part))?;
    }
    if let HostAction::PutPolicy(Policy { kind: PolicyKind::Operator, .. })
    | HostAction::DeletePolicy(PolicyKind::Operator, _) = &change.action
    {
        authorize(ctx, Manage, Resource::Cluster)?;
    }
    let prefix = &host_prefix(&change.host);
    // Even a policy without keys hides those of a lower priority.
    ctx.require(Manage, Group, &format!("{prefix}*"))
        .map_err(|error| ctx.queue_denial(Manage, &format!("{prefix}*"), error))?;
    [Group, Topic, Exchange].into_iter().try_for_each(|kind| ctx.require_all(Manage, kind, prefix))?;
    let HostAction::PutPolicy(Policy { definition, .. }) = &change.action else { return Ok(()) };
    let stored = |name: &str| {
        ctx.note_declared_name(host_namespace(&change.host), name);
        scoped_name(host_namespace(&change.host), name)
    };
    if let Some(alternate) = definition.get("alternate-exchange").filter(|name| !name.is_empty()) {
        ctx.require_all(Read, Exchange, prefix)?;
        ctx.require(Write, Exchange, &stored(alternate))?;
    }
    let (exchange, key) = (definition.get("dead-letter-exchange"), definition.get("dead-letter-routing-key"));
    if exchange.or(key).is_some() {
        [Group, Topic].into_iter().try_for_each(|kind| ctx.require_all(Read, kind, prefix))?;
    }
    // A key also applies to the queues that have their own dead-letter exchange.
    if key.is_some() {
        ctx.require_all(Write, Exchange, prefix)?;
    }
    if key.is_some() || exchange == Some("") {
        ctx.require_all(Write, Topic, prefix)?;
    }
    exchange
        .filter(|name| !name.is_empty())
        .map_or(Ok(()), |name| ctx.require(Write, Exchange, &stored(name)))
}
