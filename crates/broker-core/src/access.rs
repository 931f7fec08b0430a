//! Authorization. Every operation of the core calls [`authorize`] before it acts, so a front cannot forget it.

use crate::{
    context::{Principal, RequestContext},
    error::RequestError,
};

/// What a request does to a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Permission {
    /// Read metadata.
    Describe,
    /// Read records, or be a member of a group.
    Read,
    /// Write records.
    Write,
    /// Create, change or delete.
    Manage,
}

/// What a request acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource<'a> {
    Cluster,
    Topic(&'a str),
    Group(&'a str),
    /// A transactional id.
    Transaction(&'a str),
}

/// Decides whether the request's principal has `permission` on `resource`.
pub(crate) fn authorize(
    ctx: &RequestContext,
    permission: Permission,
    resource: Resource<'_>,
) -> Result<(), RequestError> {
    tracing::trace!(principal = ?ctx.principal, listener = ctx.listener.0, ?permission, ?resource, "authorize");
    match ctx.principal {
        // No listener authenticates its clients, so all of them have full access.
        Principal::Anonymous => Ok(()),
    }
}
