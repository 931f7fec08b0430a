//! The grants of a declaration: a request to create something, which a program repeats at every start.
//!
//! | The caller may | It exists                      | It is missing |
//! | -------------- | ------------------------------ | ------------- |
//! | change it      | compared, and maybe repaired   | created       |
//! | describe it    | compared, and never changed    | denied        |
//! | do neither     | denied                         | denied        |
//!
//! Deletion protection is not compared, unless the declaration asks for one that is missing, and is never lifted.

use futures::future::BoxFuture;
use tidemill_types::{
    ErrorCode, Settings,
    exchange::{Binding, Destination},
};

use super::{
    Permission, RequestContext, Resource, authorize, authorize::decide, may_describe, require_caller,
};
use crate::error::RequestError;

/// A request to create a topic, queue, group or exchange unless it exists.
#[derive(Clone, Copy, Debug)]
pub struct Declaration<'a> {
    ctx: &'a RequestContext,
    resource: Resource<'a>,
    /// What creating it needs on `resource`.
    permission: Permission,
    is_queue: bool,
}

impl<'a> Declaration<'a> {
    /// The caller's declaration of a topic.
    pub fn topic(ctx: &'a RequestContext, name: &'a str) -> Self {
        Self { ctx, resource: Resource::Topic(name), permission: Permission::Create, is_queue: false }
    }

    /// The declaration of a queue of any kind, or of a stream.
    #[must_use]
    pub fn queue(ctx: &'a RequestContext, name: &'a str) -> Self {
        Self { is_queue: true, ..Self::group(ctx, name) }
    }

    /// The caller's declaration of a group.
    pub fn group(ctx: &'a RequestContext, name: &'a str) -> Self {
        Self { ctx, resource: Resource::Group(name), permission: Permission::Manage, is_queue: false }
    }

    /// The caller's declaration of an exchange.
    pub fn exchange(ctx: &'a RequestContext, name: &'a str) -> Self {
        Self { ctx, resource: Resource::Exchange(name), permission: Permission::Manage, is_queue: false }
    }

    /// Whether the caller may create or repair it, as far as its name decides that. Nothing is audited.
    #[must_use]
    pub fn may_change(self) -> bool {
        decide(self.ctx, self.permission, self.resource).is_ok()
    }

    /// Whether the caller may learn that it exists. Nothing is audited.
    pub fn may_confirm(self) -> bool {
        decide(self.ctx, Permission::Describe, self.resource).is_ok()
    }

    /// As [`Self::may_change`], with an audited denial.
    pub fn authorize_change(self) -> Result<(), RequestError> {
        self.authorize(self.permission)
    }

    /// As [`Self::may_confirm`], with an audited denial. A declaration that begins with a lookup calls it first.
    pub fn authorize_lookup(self) -> Result<(), RequestError> {
        self.authorize(Permission::Describe)
    }

    fn authorize(self, permission: Permission) -> Result<(), RequestError> {
        let decision = authorize(self.ctx, permission, self.resource);
        match self.resource {
            Resource::Group(name) if self.is_queue => {
                decision.map_err(|error| self.ctx.queue_denial(self.permission, name, error))
            }
            _ => decision,
        }
    }

    /// Runs the steps that the caller's grants allow.
    pub async fn run<T>(self, steps: Steps<'_, T>) -> Result<T, RequestError> {
        steps.run(self.may_confirm(), self.may_change()).await
    }

    /// As [`Self::run`] for a binding, whose grants depend on what it leads to. Both of its ends must be visible to confirm it.
    pub async fn run_binding<T>(
        ctx: &RequestContext,
        binding: &Binding,
        may_change: bool,
        steps: Steps<'_, T>,
    ) -> Result<T, RequestError> {
        steps.run(require_caller(ctx).is_ok() && sees_binding(ctx, binding), may_change).await
    }
}

/// The two ways to serve a declaration. They are separate, so that no race can turn a comparison into a change.
pub struct Steps<'a, T> {
    /// Creates, repairs or compares it. It MUST authorize everything that it does.
    pub change: BoxFuture<'a, Result<T, RequestError>>,
    /// Compares it, and MUST change nothing. It returns `None` if only `change` can satisfy the request.
    pub confirm: BoxFuture<'a, Result<Option<T>, RequestError>>,
}

impl<T> Steps<'_, T> {
    async fn run(self, may_confirm: bool, may_change: bool) -> Result<T, RequestError> {
        match (may_confirm, may_change) {
            (false, _) => self.change.await,
            // In this order, a program's ordinary start leaves no denial in the audit log.
            (true, false) => match self.confirm.await? {
                Some(existing) => Ok(existing),
                None => self.change.await,
            },
            // A change needs further grants, for example on a dead-letter topic.
            (true, true) => match self.change.await {
                Err(denial) if denial.code() == ErrorCode::PermissionDenied => {
                    self.confirm.await?.ok_or(denial)
                }
                result => result,
            },
        }
    }
}

/// Whether the caller may describe both ends of a binding.
pub fn sees_binding(ctx: &RequestContext, binding: &Binding) -> bool {
    let destination = match &binding.destination {
        Destination::Queue(name) => Resource::Group(name.as_str()),
        Destination::Topic(name) => Resource::Topic(name.as_str()),
        Destination::Exchange(name) => Resource::Exchange(name.as_str()),
    };
    may_describe(ctx, Resource::Exchange(binding.source.as_str())) && may_describe(ctx, destination)
}

/// Gives the `declared` settings the deletion protection of the `stored` ones, unless they ask for one that is missing there.
/// `key` is the protection's key.
pub fn keep_protection(declared: &mut Settings, stored: &Settings, key: &str) {
    let is_protected = |settings: &Settings| settings.parse(key) == Some(true);
    if is_protected(stored) || !is_protected(declared) {
        declared.set(key, stored.get(key).map(str::to_owned));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_protection_is_a_difference() {
        let with = |value: Option<&str>| value.map(|value| ("key", value)).into_iter().collect::<Settings>();
        let values = [None, Some("false"), Some("true")];
        for (declared, stored) in values.into_iter().flat_map(|one| values.map(|other| (one, other))) {
            let mut settings = with(declared);
            keep_protection(&mut settings, &with(stored), "key");
            assert_eq!(settings, with(if declared == Some("true") { declared } else { stored }));
        }
    }
}
