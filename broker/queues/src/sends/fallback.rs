//! The fallback of a binding: the queue that gets the copies which its destination refuses or misses.
//!
//! It is the `RedrivePolicy` of an SNS subscription. Any front can store that argument, and no request authorizes it, so the
//! binding's owner must have the grants to bind the fallback whenever a copy goes there.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{RequestContext, Resource, may_describe},
    api::exchanges::REDRIVE_POLICY,
    error::RequestError,
};
use tidemill_routing::Route;
use tidemill_types::{
    ErrorCode, GroupName,
    exchange::{Binding, Destination},
};

use super::{Sends, copies::Target};
use crate::catalog::route::OwnedRoute;

/// The queue in a policy such as `{"deadLetterTargetArn":"arn:aws:sqs:REGION:ACCOUNT:QUEUE"}`.
fn queue_in(policy: &str) -> Option<GroupName> {
    let policy: serde_json::Value = serde_json::from_str(policy).ok()?;
    match policy["deadLetterTargetArn"].as_str()?.splitn(6, ':').collect::<Vec<_>>()[..] {
        ["arn", _, "sqs", _, _, name] => GroupName::new(name).ok(),
        _ => None,
    }
}

/// The binding as if it led to its fallback. It keeps its owner and the format of its copies, and has no fallback itself.
fn redirected(binding: &Binding) -> Option<Binding> {
    let destination = Destination::Queue(queue_in(binding.arguments.get(REDRIVE_POLICY)?)?);
    let mut arguments = binding.arguments.clone();
    arguments.set(REDRIVE_POLICY, None);
    Some(Binding { arguments, ..Binding::new(binding.source.clone(), destination) })
}

impl Target {
    /// Where the copy goes if the destination of `route` does not get it.
    pub fn fallback_of(route: &Route) -> Option<Self> {
        let binding = Arc::new(redirected(&route.binding)?);
        Some(Self::Fallback(Route { binding, delay_ms: 0, is_optional: true }))
    }
}

impl Sends {
    /// Fails unless the owner of a [redirected] binding could set it up now.
    pub(super) fn check_fallback(&self, redirected: &Binding) -> Result<(), RequestError> {
        let route = OwnedRoute::Binding(redirected);
        self.catalog.check_owner_grants(route).map_err(|stop| stop.error(&route))
    }

    /// Why the fallback of a listed binding would not get its copies now. `None` if it would, or the binding has none.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn fallback_problem<'a>(
        &'a self,
        ctx: &'a RequestContext,
        binding: &'a Binding,
    ) -> BoxFuture<'a, Result<Option<String>, RequestError>> {
        Box::pin(async move {
            if binding.arguments.get(REDRIVE_POLICY).is_none() {
                return Ok(None);
            }
            let stored = {
                let table = self.metadata.mirror().table();
                table
                    .routing()
                    .exchange(binding.source.as_str())
                    .and_then(|source| source.stored_form(binding))
            };
            let Some(stored) = stored else { return Ok(None) };
            let Some(fallback) = redirected(&stored.binding) else {
                return Ok(Some("deadLetterTargetArn is not the ARN of a queue".to_owned()));
            };
            let name = fallback.destination.name();
            // Only a caller who may describe the queue learns whether it exists.
            if may_describe(ctx, Resource::Group(name)) {
                match self.catalog.find_queue(ctx, name).await {
                    Err(error) if error.code() == ErrorCode::UnknownQueue => {
                        return Ok(Some(error.to_string()));
                    }
                    found => found.map(drop)?,
                }
            }
            let is_denied = self.check_fallback(&fallback).is_err_and(|error| !error.code().retryable());
            Ok(is_denied.then(|| {
                format!("the user who subscribed was deleted, or lacks the grants to subscribe queue {name}")
            }))
        })
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::exchange::ExchangeName;

    use super::*;

    #[test]
    fn a_fallback_keeps_the_other_arguments_and_has_none_itself() {
        let queue = |name: &str| Destination::Queue(GroupName::new(name).unwrap());
        let with = |policy: &str| Binding {
            arguments: [(REDRIVE_POLICY, policy), ("sns.protocol", "sqs")].into_iter().collect(),
            ..Binding::new(ExchangeName::new("x").unwrap(), queue("q"))
        };
        let fallback = redirected(&with(r#"{"deadLetterTargetArn":"arn:aws:sqs:r:1:dead"}"#)).unwrap();
        assert_eq!(fallback.destination, queue("dead"));
        assert_eq!(fallback.arguments.iter().collect::<Vec<_>>(), [("sns.protocol", "sqs")]);
        assert_eq!(redirected(&fallback), None);
        for policy in ["{}", "[]", "x", r#"{"deadLetterTargetArn":"arn:aws:sns:r:1:dead"}"#] {
            assert_eq!(redirected(&with(policy)), None, "{policy}");
        }
    }
}
