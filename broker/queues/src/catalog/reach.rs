//! Limits the topics that dead letters for the default exchange are written to.
//!
//! The grant for such a route names a queue, but a copy goes to that queue's first topic, which may be any topic and may be chosen
//! later. The queue therefore stores which other topics the user who set the route could write to.

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    error::RequestError,
};
use tidemill_queue::{Options, keys};
use tidemill_types::{ErrorCode, GroupConfig, GroupName};

use super::{
    Catalog,
    definition::{Definition, dead_letter_queue},
};

/// The widest of all topics, the namespace and `named` that the caller may write to.
fn widest(ctx: &RequestContext, options: &Options, named: Option<String>) -> Option<String> {
    let namespace = options.dead_letter_namespace.as_deref().unwrap_or_default();
    let patterns = ["*".to_owned(), format!("{}*", tidemill_routing::namespace_prefix(namespace))];
    patterns.into_iter().chain(named).find(|topics| {
        let topics = Resource::Topic(topics);
        permits(ctx, Permission::Write, topics)
            || (permits(ctx, Permission::Manage, topics) && !ctx.is_denied(Permission::Write, topics))
    })
}

/// Whether `reach` is this name, or a prefix of it with `*`.
pub(super) fn covers(reach: &str, topic: &str) -> bool {
    reach.strip_suffix('*').map_or(reach == topic, |prefix| topic.starts_with(prefix))
}

pub(super) fn is_same_route(old: &Options, new: &Options) -> bool {
    old.dead_letter_exchange == new.dead_letter_exchange
        && old.dead_letter_key == new.dead_letter_key
        && old.dead_letter_namespace == new.dead_letter_namespace
        && old.topics == new.topics
}

impl Catalog {
    /// Checks that the default exchange may write the dead letters of `queue` for the queue `target` to `topic`.
    pub(crate) fn check_reach(
        &self,
        queue: &Definition,
        target: &str,
        topic: &str,
    ) -> Result<(), RequestError> {
        let reach = queue.record.config.settings.get(keys::DEAD_LETTER_REACH);
        if topic == target {
            return Ok(());
        }
        if reach.is_some_and(|reach| covers(reach, topic)) {
            return self.check_dead_letter_topic_owner(queue, topic);
        }
        let why = format!(
            "queue {target} stores its messages in topic {topic}, which the dead letters of queue {} are not authorized for. \
             Set a dead-letter exchange that is bound to that queue",
            queue.name()
        );
        Err(RequestError::new(ErrorCode::PermissionDenied, why))
    }

    /// Stores the reach in `config`, unless the route is that of `old`.
    pub(crate) fn mark_reach(&self, ctx: &RequestContext, old: Option<&Options>, config: &mut GroupConfig) {
        let new = Options::stored(&config.settings);
        if old.is_some_and(|old| is_same_route(old, &new)) {
            return;
        }
        let is_default = new.dead_letter_exchange.as_deref() == Some("");
        let reach = if is_default { widest(ctx, &new, self.named_topic(&new)) } else { None };
        config.settings.set(keys::DEAD_LETTER_REACH, reach);
    }

    /// The first listed topic of the queue that the dead-letter key names.
    fn named_topic(&self, options: &Options) -> Option<String> {
        let name = GroupName::new(&dead_letter_queue(options, options.dead_letter_key.as_deref()?)).ok()?;
        self.stored_definition(&name).ok()?.options.topics.first().map(ToString::to_string)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{access::test_users::granted, node::test_support::system};

    use super::*;

    #[tokio::test]
    async fn dead_letters_reach_only_the_topics_that_their_user_could_write_to() {
        let options = Options { dead_letter_namespace: Some("shop".to_owned()), ..Options::default() };
        for (grant, expected) in [
            ("write:queue:shop--dead", [false, false, false]),
            ("write:topic:payroll", [false, true, false]),
            ("manage:queue:shop-*", [true, false, false]),
            ("write:topic:*", [true, true, true]),
        ] {
            let ctx = RequestContext { principal: granted(&[grant]).await, ..system() };
            let reach = widest(&ctx, &options, Some("payroll".to_owned()));
            let reaches = |topic: &str| reach.as_deref().is_some_and(|reach| covers(reach, topic));
            assert_eq!(["shop--log", "payroll", "payroll-eu"].map(reaches), expected, "{grant}");
        }
    }
}
