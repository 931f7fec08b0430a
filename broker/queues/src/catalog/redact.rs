//! Leaves out of a description the topics that the caller may not describe.

use std::sync::Arc;

use tidemill_broker_base::{
    access::RequestContext,
    api::{QueueInfo, RedriveTask, share_config::PREFIX as SETTINGS_PREFIX},
};
use tidemill_queue::keys;
use tidemill_types::{GroupName, Settings};

use super::{Catalog, definition::Definition, grants::sees_topic};

/// Removes the topics that `sees` rejects from the settings of a queue, or from those that a share group has until it is one.
fn redact_topics(settings: &mut Settings, sees: impl Fn(&str) -> bool) {
    let dead = settings.get(keys::DEAD_LETTER_TOPIC).filter(|topic| !sees(topic));
    let change = |(key, value): (&str, &str)| {
        let visible = match key.strip_prefix(SETTINGS_PREFIX).unwrap_or(key) {
            keys::TOPICS if !value.split(',').all(|topic| sees(topic.trim())) => {
                Some(value.split(',').filter(|topic| sees(topic.trim())).collect::<Vec<_>>().join(","))
            }
            keys::DEAD_LETTER_TOPIC if !sees(value) => None,
            // A front stores its own name of the dead-letter topic after that topic.
            own if own.starts_with(keys::OPAQUE_PREFIX)
                && dead.is_some()
                && value.split(' ').next() == dead =>
            {
                None
            }
            _ => return None,
        };
        Some((key.to_owned(), visible))
    };
    let changes: Vec<_> = settings.iter().filter_map(change).collect();
    for (key, value) in changes {
        settings.set(&key, value);
    }
}

/// Also removes the redrive tasks of other users, which name their destinations.
pub(crate) fn redact(ctx: &RequestContext, group: &GroupName, settings: &mut Settings) {
    redact_topics(settings, |topic| sees_topic(ctx, group, topic));
    for task in RedriveTask::all(settings, 0) {
        if !task.is_visible_to(ctx) {
            settings.set(&task.key(), None);
        }
    }
}

impl Definition {
    /// As [`Self::info`], with only what the caller may see.
    pub(crate) fn info_for(&self, ctx: &RequestContext, catalog: &Catalog) -> QueueInfo {
        let mut info = QueueInfo { owner: catalog.describe_queue_owner(ctx, self), ..self.info(catalog) };
        if !ctx.principal.is_user() {
            return info;
        }
        let sees = |topic: &str| sees_topic(ctx, self.name(), topic);
        info.topics.retain(|topic| sees(&topic.name));
        redact(ctx, self.name(), &mut info.settings);
        if !self
            .options
            .topics
            .iter()
            .chain(&self.options.dead_letter_topic)
            .all(|topic| sees(topic.as_str()))
        {
            let options = Arc::make_mut(&mut info.options);
            options.topics.retain(|topic| sees(topic.as_str()));
            options.dead_letter_topic.take_if(|topic| !sees(topic.as_str()));
        }
        info
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        pairs.iter().copied().collect()
    }

    fn redacted(pairs: &[(&str, &str)]) -> Settings {
        let mut settings = settings(pairs);
        redact_topics(&mut settings, |topic| topic.starts_with("shop-"));
        settings
    }

    #[test]
    fn settings_name_only_visible_topics() {
        let own = [
            (keys::TOPICS, "shop-a,shop-b"),
            (keys::DEAD_LETTER_TOPIC, "shop-dead"),
            ("sqs.a", "shop-dead x"),
        ];
        assert_eq!(redacted(&own), settings(&own));
        let mixed = [
            (keys::TOPICS, "bank-a,shop-b"),
            (keys::DEAD_LETTER_TOPIC, "bank-dead"),
            ("sqs.a", "bank-dead x"),
            ("sqs.b", "5"),
        ];
        assert_eq!(redacted(&mixed), settings(&[(keys::TOPICS, "shop-b"), ("sqs.b", "5")]));
        assert_eq!(redacted(&[("share.queue.dead.letter.topic", "bank-dead")]), Settings::default());
    }
}
