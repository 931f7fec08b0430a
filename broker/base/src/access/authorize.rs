//! Authorization. Every operation of the core calls [`authorize`] before it acts, so a front cannot forget it.

use tidemill_routing::{is_in_root_namespace, namespace_prefix};
pub use tidemill_types::user::Permission;
use tidemill_types::{
    ErrorCode,
    user::{Grant, NamePattern, ResourceKind, UserRecord},
};

use super::{RequestContext, known_user::KnownUser, principal::Kind};
use crate::error::{RequestError, quoted};

/// The transactional ids of atomic publishes start with this. All users share them, so only a grant on the cluster matches.
pub const PUBLISH_TRANSACTIONS: &str = "__publish-";

/// What a request acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// The cluster as a whole.
    Cluster,
    /// A topic.
    Topic(&'a str),
    /// A consumer group or a queue.
    Group(&'a str),
    /// An exchange.
    Exchange(&'a str),
    /// A subject of the schema registry.
    Subject(&'a str),
    /// A transactional id.
    Transaction(&'a str),
    /// A user. It needs a grant on the cluster.
    User(&'a str),
}

impl<'a> Resource<'a> {
    fn named(kind: ResourceKind, name: &'a str) -> Self {
        match kind {
            ResourceKind::Cluster => Self::Cluster,
            ResourceKind::Topic => Self::Topic(name),
            ResourceKind::Group => Self::Group(name),
            ResourceKind::Exchange => Self::Exchange(name),
            ResourceKind::Subject => Self::Subject(name),
            ResourceKind::Transaction => Self::Transaction(name),
        }
    }

    pub(super) fn is_granted(self, user: &KnownUser, permission: Permission) -> bool {
        let (permission, kind, name) = self.needed(permission);
        user.allows(permission, kind, name)
    }

    /// The denial that refuses `permission` on this resource.
    pub(super) fn denial(self, user: &UserRecord, permission: Permission) -> Option<&Grant> {
        let (permission, kind, name) = self.needed(permission);
        user.grants.iter().find(|grant| grant.denies(permission, kind, name))
    }

    /// The grant that `permission` on this resource needs.
    fn needed(self, permission: Permission) -> (Permission, ResourceKind, &'a str) {
        let (kind, name) = self.in_grants();
        if kind == ResourceKind::Transaction && name.starts_with(PUBLISH_TRANSACTIONS) {
            let describes = permission.basic() == Permission::Describe;
            return (
                if describes { Permission::Describe } else { Permission::Manage },
                ResourceKind::Cluster,
                "",
            );
        }
        (permission, kind, name)
    }

    /// Whoever knows the random name of such a queue may use it. Lists do not count that as a grant, so they keep it secret.
    pub(super) fn is_generated_queue(self) -> bool {
        matches!(self, Self::Group(name) | Self::Topic(name) if crate::names::is_generated_queue_name(name))
    }

    /// The queue whose own dead letters it holds.
    fn letters_of(self) -> Option<&'a str> {
        let (Self::Group(name) | Self::Topic(name)) = self else { return None };
        tidemill_types::own_letters::owner_in(name)
    }

    pub(super) fn in_grants(self) -> (ResourceKind, &'a str) {
        match self {
            Self::Cluster | Self::User(_) => (ResourceKind::Cluster, ""),
            Self::Topic(name) => (ResourceKind::Topic, name),
            Self::Group(name) => (ResourceKind::Group, name),
            Self::Exchange(name) => (ResourceKind::Exchange, name),
            Self::Subject(name) => (ResourceKind::Subject, name),
            Self::Transaction(name) => (ResourceKind::Transaction, name),
        }
    }

    /// As a grant writes it, such as `topic:orders`. A long name is cut and control characters are escaped.
    pub(super) fn label(self) -> String {
        let (kind, name) = match (self, self.in_grants()) {
            (Self::Cluster, _) => return "cluster".to_owned(),
            (Self::User(name), _) => ("user", name),
            (_, (kind, name)) => (kind.as_str(), name),
        };
        let name = crate::names::without_secret(name);
        format!("{kind}:{}", name.chars().take(256).flat_map(char::escape_debug).collect::<String>())
    }
}

/// Checks that the request's principal has `permission` on `resource`, and audits denials and administration.
pub fn authorize(
    ctx: &RequestContext,
    permission: Permission,
    resource: Resource<'_>,
) -> Result<(), RequestError> {
    let decision = decide(ctx, permission, resource);
    let permission = permission.basic();
    // The broker that received a forwarded request has already audited it.
    if decision.is_err() || (permission == Permission::Manage && !ctx.forwarded) {
        ctx.principal.audit(ctx, permission.as_str(), || resource.label(), decision.as_ref().err());
    }
    decision
}

pub(super) fn decide(
    ctx: &RequestContext,
    permission: Permission,
    resource: Resource<'_>,
) -> Result<(), RequestError> {
    let denied = |why: String| Err(RequestError::new(ErrorCode::PermissionDenied, why));
    // No grant names a queue's own dead letters. Those of the queue itself decide.
    if let Some(queue) = resource.letters_of() {
        let is_broker = matches!(ctx.principal.0, Kind::System)
            || (ctx.forwarded && matches!(ctx.principal.0, Kind::Trusted(_)));
        return if is_broker || ctx.reaches_own_letters {
            require_caller(ctx)
        } else {
            denied(format!("this name is reserved for the dead letters of queue {}", quoted(queue)))
        };
    }
    match &ctx.principal.0 {
        Kind::Unauthenticated => require_caller(ctx),
        Kind::Trusted(trusted) if matches!(resource, Resource::User(_)) && !trusted.manages_users => denied(
            "users cannot be read or changed without authentication: connect with TLS and a token".to_owned(),
        ),
        Kind::System | Kind::Trusted(_) => Ok(()),
        Kind::User(caller) => {
            caller.check_valid()?;
            let user = caller.account.record();
            if resource.is_granted(&user, permission) {
                return Ok(());
            }
            if let Some(denial) = resource.denial(&user, permission) {
                return denied(format!("user {} is denied by {denial}", quoted(user.name.as_str())));
            }
            if resource.is_generated_queue() {
                return Ok(());
            }
            let reason = ctx.refusal_reason(permission, resource);
            let (permission, kind, _) = resource.needed(permission);
            let target = if kind == ResourceKind::Cluster { Resource::Cluster } else { resource }.label();
            denied(format!(
                "user {} lacks the grant {}:{target}{reason}",
                quoted(user.name.as_str()),
                permission.basic().as_str()
            ))
        }
    }
}

/// Checks only that the request is authenticated. A list calls it, and then filters with [`permits`].
pub fn require_caller(ctx: &RequestContext) -> Result<(), RequestError> {
    match &ctx.principal.0 {
        Kind::Unauthenticated => {
            Err(RequestError::new(ErrorCode::Unauthenticated, "the request is not authenticated"))
        }
        Kind::System | Kind::Trusted(_) => Ok(()),
        Kind::User(caller) => caller.check_valid(),
    }
}

/// Whether the principal's grants allow it. Nothing is audited, and expiry is ignored, so that it cannot cut a list short.
pub fn permits(ctx: &RequestContext, permission: Permission, resource: Resource<'_>) -> bool {
    match &ctx.principal.0 {
        Kind::User(caller) if resource.letters_of().is_none() => {
            resource.is_granted(&caller.account.record(), permission)
        }
        _ => decide(ctx, permission, resource).is_ok(),
    }
}

/// Whether a list may show the resource. It shows a generated name only to a caller who would gain nothing by knowing it.
pub fn may_describe(ctx: &RequestContext, resource: Resource<'_>) -> bool {
    if resource.letters_of().is_some() {
        return ctx.reaches_own_letters;
    }
    if !resource.is_generated_queue() {
        return permits(ctx, Permission::Describe, resource);
    }
    let (_, name) = resource.in_grants();
    let (group, topic) = (Resource::Group(name), Resource::Topic(name));
    [
        (Permission::Describe, resource),
        (Permission::Read, group),
        (Permission::Manage, group),
        (Permission::Read, topic),
        (Permission::Write, topic),
    ]
    .into_iter()
    .all(|(permission, resource)| permits(ctx, permission, resource))
}

/// As [`authorize`], but `manage` on the resource is enough too, unless `permission` is denied.
pub fn authorize_or_manage(
    ctx: &RequestContext,
    permission: Permission,
    resource: Resource<'_>,
) -> Result<(), RequestError> {
    if permits(ctx, Permission::Manage, resource)
        && !ctx.is_denied(permission, resource)
        && !(permission == Permission::Write && ctx.only_configures(resource))
    {
        require_caller(ctx)
    } else {
        authorize(ctx, permission, resource)
    }
}

/// Checks that the principal may write to at least one topic, or has `write` on the cluster.
pub fn authorize_producer(ctx: &RequestContext) -> Result<(), RequestError> {
    require_caller(ctx)?;
    let Kind::User(caller) = &ctx.principal.0 else { return Ok(()) };
    let user = caller.account.record();
    // No denial names a NUL, so only one on the whole prefix applies.
    let is_writable = |pattern: &NamePattern| match pattern {
        NamePattern::Exact(name) => user.allows(Permission::Write, ResourceKind::Topic, name),
        NamePattern::Prefix(prefix) => {
            user.allows(Permission::Write, ResourceKind::Topic, &format!("{prefix}\0"))
        }
    };
    let mut writes = user
        .grants
        .iter()
        .filter(|grant| grant.allows(Permission::Write, ResourceKind::Topic, grant.pattern.text()));
    if Resource::Cluster.is_granted(&user, Permission::Write)
        || writes.any(|grant| is_writable(&grant.pattern))
    {
        return Ok(());
    }
    Err(deny(ctx, Permission::Write, ResourceKind::Topic, "any topic"))
}

/// Audits and returns a denial that does not name the resource. `what` describes it instead.
pub fn deny(ctx: &RequestContext, permission: Permission, kind: ResourceKind, what: &str) -> RequestError {
    let (permission, kind) = (permission.as_str(), kind.as_str());
    let why = format!("user {} lacks a grant {permission}:{kind} for {what}", quoted(ctx.principal.name()));
    let error = RequestError::new(ErrorCode::PermissionDenied, why);
    ctx.principal.audit(ctx, permission, || format!("{kind} ({what})"), Some(&error));
    error
}

impl RequestContext {
    /// Whether a denial refuses `permission` on the resource. Check it wherever another permission can stand in for that one.
    pub fn is_denied(&self, permission: Permission, resource: Resource<'_>) -> bool {
        matches!(&self.principal.0, Kind::User(caller) if resource.denial(&caller.account.record(), permission).is_some())
    }

    /// Whether the principal may describe every resource of one kind, given as a resource with the empty name.
    pub fn may_describe_all(&self, unnamed: Resource<'_>) -> bool {
        let (kind, _) = unnamed.in_grants();
        let hides = |grant: &Grant| grant.denies(Permission::Describe, kind, grant.pattern.text());
        // Only a grant on all of them matches the empty name.
        may_describe(self, unnamed)
            && !matches!(&self.principal.0, Kind::User(caller) if caller.account.record().grants.iter().any(hides))
    }

    /// Fails as [`authorize`] does, but only for a denial.
    pub fn require_not_denied(
        &self,
        permission: Permission,
        resource: Resource<'_>,
    ) -> Result<(), RequestError> {
        if self.is_denied(permission, resource) { authorize(self, permission, resource) } else { Ok(()) }
    }

    /// Whether the caller may do everything to every resource of a kind, so that their names need no check.
    pub fn is_unrestricted(&self, kind: ResourceKind) -> bool {
        let restricts = |grant: &Grant| grant.is_denial() && grant.kind == kind;
        permits(self, Permission::Manage, Resource::Cluster)
            && !matches!(&self.principal.0, Kind::User(caller) if caller.account.record().grants.iter().any(restricts))
    }

    /// Whether the request has a principal, even one that has expired since. Lookups of names and ids check only this, so that
    /// an expiry cannot make a topic look deleted.
    pub fn is_authenticated(&self) -> bool {
        !matches!(self.principal.0, Kind::Unauthenticated)
    }

    /// Whether the caller has `permission` on the named resource. Nothing is audited, so a front can filter a list with it.
    #[must_use]
    pub fn permits(&self, permission: Permission, kind: ResourceKind, name: &str) -> bool {
        require_caller(self).is_ok() && permits(self, permission, Resource::named(kind, name))
    }

    /// Checks that the caller has `permission` on the named resource, and audits a denial. A front calls it before it uses
    /// a lookup that checks no grant.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, `AUTHENTICATION_EXPIRED` or `PERMISSION_DENIED`.
    pub fn require(
        &self,
        permission: Permission,
        kind: ResourceKind,
        name: &str,
    ) -> Result<(), RequestError> {
        authorize(self, permission, Resource::named(kind, name))
    }

    /// Audits a read that has been authorized and is worth a line, unlike a consumer's: a search, or the download of a record.
    pub fn audit_read(&self, kind: ResourceKind, name: &str) {
        self.principal.audit(self, Permission::Read.as_str(), || Resource::named(kind, name).label(), None);
    }

    /// Checks that the caller has a grant on at least one queue, topic or exchange of a namespace, and audits a denial.
    ///
    /// # Errors
    /// As [`Self::require`].
    pub fn require_namespace(&self, namespace: &str) -> Result<(), RequestError> {
        require_caller(self)?;
        let Kind::User(caller) = &self.principal.0 else { return Ok(()) };
        let (user, prefix) = (caller.account.record(), namespace_prefix(namespace));
        if self.permits_any(&prefix) {
            return Ok(());
        }
        let names = if prefix.is_empty() {
            "a name without \"--\"".to_owned()
        } else {
            format!("a name that begins with {prefix:?}")
        };
        let why = format!(
            "user {} has no grant on a queue or an exchange with {names}",
            quoted(user.name.as_str())
        );
        let error = RequestError::new(ErrorCode::PermissionDenied, why);
        self.principal.audit(
            self,
            Permission::Describe.as_str(),
            || format!("namespace:{prefix}*"),
            Some(&error),
        );
        Err(error)
    }
}

/// Whether a grant applies to a name in the namespace with this prefix, which is empty for the root namespace.
pub(super) fn reaches_namespace(grant: &Grant, prefix: &str) -> bool {
    let text = grant.pattern.text();
    let is_inside = if prefix.is_empty() { is_in_root_namespace(text) } else { text.starts_with(prefix) };
    let name = if is_inside { text } else { prefix };
    [ResourceKind::Group, ResourceKind::Topic, ResourceKind::Exchange]
        .into_iter()
        .any(|kind| grant.allows(Permission::Describe, kind, name))
}

/// Checks that another broker sent the request.
pub fn require_broker(ctx: &RequestContext) -> Result<(), RequestError> {
    if ctx.forwarded {
        return Ok(());
    }
    let error = RequestError::new(ErrorCode::PermissionDenied, "only another broker may send this request");
    ctx.principal.audit(ctx, "forward", || Resource::Cluster.label(), Some(&error));
    Err(error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{access::test_users::granted, deadline::Deadline};

    #[tokio::test]
    async fn a_generated_name_is_listed_only_to_those_who_may_use_every_such_queue() {
        let name = format!("amq.gen-@7.x{:032x}", 1);
        for (grant, is_listed) in [
            ("describe:cluster", false),
            ("read:queue:*", false),
            ("manage:queue:*", false),
            ("all:queue:*", true),
            ("manage:cluster", true),
        ] {
            let ctx = RequestContext {
                principal: granted(&[grant]).await,
                ..RequestContext::system(Deadline::NONE)
            };
            assert_eq!(may_describe(&ctx, Resource::Group(&name)), is_listed, "{grant}");
        }
        assert_eq!(Resource::Group(&name).label(), "group:amq.gen-@7.***");
    }

    #[tokio::test]
    async fn nothing_stands_in_for_a_denied_permission() {
        let principal = granted(&["manage:cluster", "deny:write:queue:a*"]).await;
        let ctx = RequestContext { principal, ..RequestContext::system(Deadline::NONE) };
        for name in ["a", "*", &format!("amq.gen-@7.x{:032x}", 1)] {
            let error = authorize_or_manage(&ctx, Permission::Write, Resource::Topic(name)).unwrap_err();
            assert_eq!(error.to_string(), "user \"app\" is denied by deny:write:topic:a*");
            let destinations = [crate::access::Need::write_or_manage(Resource::Topic(name))];
            assert!(!ctx.meets(crate::access::Needs { destinations: &destinations, ..Default::default() }));
        }
        assert!(!ctx.is_unrestricted(ResourceKind::Topic) && ctx.is_unrestricted(ResourceKind::Transaction));
    }

    #[tokio::test]
    async fn a_producer_needs_one_topic_that_is_not_denied() {
        for (grants, is_allowed) in [
            (["write:topic:a*", "deny:write:topic:a"], true),
            (["write:topic:ab*", "deny:write:topic:a*"], false),
            (["write:topic:a", "deny:all:topic:a"], false),
            (["write:cluster:self", "deny:all:topic:*"], true),
        ] {
            let ctx = RequestContext {
                principal: granted(&grants).await,
                ..RequestContext::system(Deadline::NONE)
            };
            assert_eq!(authorize_producer(&ctx).is_ok(), is_allowed, "{grants:?}");
            assert!(!permits(&ctx, Permission::Write, Resource::Transaction(PUBLISH_TRANSACTIONS)));
        }
    }

    #[test]
    fn a_grant_reaches_the_namespaces_of_the_names_that_it_matches() {
        for (grant, root_shop_bar) in [
            ("read:queue:jobs", [true, false, false]),
            ("write:exchange:shop--orders", [false, true, false]),
            ("read:queue:shop--jobs-*", [false, true, false]),
            ("read:queue:shop-*", [true, true, false]),
            ("read:topic:*", [true, true, true]),
            ("describe:cluster", [true, true, true]),
            ("describe:cluster:self", [false, false, false]),
            ("write:transaction:*", [false, false, false]),
        ] {
            let grants = Grant::parse(grant).unwrap();
            let reaches = |prefix| grants.iter().any(|grant| reaches_namespace(grant, prefix));
            assert_eq!(["", "shop--", "bar--"].map(reaches), root_shop_bar, "{grant}");
        }
    }
}
