//! Authorization. Every operation of the core calls [`authorize`] before it acts, so a front cannot forget it.

pub(crate) use tidemill_types::user::Permission;
use tidemill_types::{ErrorCode, user::ResourceKind};

use super::principal::Kind;
use crate::{
    context::RequestContext,
    error::{RequestError, quoted},
};

/// What a request acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    /// A transactional id.
    Transaction(&'a str),
    /// A user. It needs a grant on the cluster.
    User(&'a str),
}

impl<'a> Resource<'a> {
    fn in_grants(self) -> (ResourceKind, &'a str) {
        match self {
            Self::Cluster | Self::User(_) => (ResourceKind::Cluster, ""),
            Self::Topic(name) => (ResourceKind::Topic, name),
            Self::Group(name) => (ResourceKind::Group, name),
            Self::Transaction(name) => (ResourceKind::Transaction, name),
        }
    }

    /// As a grant writes it, such as `topic:orders`. A long name is cut and control characters are escaped.
    fn label(self) -> String {
        let (kind, name) = match (self, self.in_grants()) {
            (Self::Cluster, _) => return "cluster".to_owned(),
            (Self::User(name), _) => ("user", name),
            (_, (kind, name)) => (kind.as_str(), name),
        };
        format!("{kind}:{}", name.chars().take(256).flat_map(char::escape_debug).collect::<String>())
    }
}

/// Checks that the request's principal has `permission` on `resource`, and audits denials and administration.
pub(crate) fn authorize(
    ctx: &RequestContext,
    permission: Permission,
    resource: Resource<'_>,
) -> Result<(), RequestError> {
    let decision = decide(ctx, permission, resource);
    // The broker that received a forwarded request has already audited it.
    if decision.is_err() || (permission == Permission::Manage && !ctx.forwarded) {
        ctx.principal.audit(ctx, permission.as_str(), || resource.label(), decision.as_ref().err());
    }
    decision
}

fn decide(ctx: &RequestContext, permission: Permission, resource: Resource<'_>) -> Result<(), RequestError> {
    let denied = |why: String| Err(RequestError::new(ErrorCode::PermissionDenied, why));
    match &ctx.principal.0 {
        Kind::Unauthenticated => {
            Err(RequestError::new(ErrorCode::Unauthenticated, "the request is not authenticated"))
        }
        Kind::Trusted(trusted) if matches!(resource, Resource::User(_)) && !trusted.manages_users => denied(
            "users cannot be read or changed without authentication: connect with TLS and a token".to_owned(),
        ),
        Kind::System | Kind::Trusted(_) => Ok(()),
        Kind::User(caller) => {
            caller.check_valid()?;
            let ((kind, name), user) = (resource.in_grants(), caller.account.record());
            if user.allows(permission, kind, name) {
                return Ok(());
            }
            let target = if kind == ResourceKind::Cluster { Resource::Cluster } else { resource }.label();
            denied(format!(
                "user {} lacks the grant {}:{target}",
                quoted(user.name.as_str()),
                permission.as_str()
            ))
        }
    }
}

/// Checks that another broker sent the request.
pub(crate) fn require_broker(ctx: &RequestContext) -> Result<(), RequestError> {
    if ctx.forwarded {
        return Ok(());
    }
    let error = RequestError::new(ErrorCode::PermissionDenied, "only another broker may send this request");
    ctx.principal.audit(ctx, "forward", || Resource::Cluster.label(), Some(&error));
    Err(error)
}
