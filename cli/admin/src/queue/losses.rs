//! Describes what a change of a queue's settings can remove.

use tidemill_client::v1;
use tidemill_types::{
    Settings,
    setting::{Deletion, sentence},
};

use super::numbers::total;

/// The changes that remove messages if `after` replaces all settings of a described queue.
pub(crate) fn deletions(queue: &v1::Queue, after: &Settings) -> Vec<Deletion> {
    let definition = queue.policies.iter().flat_map(|applied| &applied.definition).collect();
    tidemill_queue::deletions_under(&definition, &queue.name, &queue.settings.iter().collect(), after)
}

/// What can be lost if `after` replaces all settings of a described queue. An empty queue counts too, because of its later messages.
pub(crate) fn of(queue: &v1::Queue, after: &Settings) -> Option<String> {
    let found = deletions(queue, after);
    let messages = total(&queue.counts.unwrap_or_default());
    (!found.is_empty())
        .then(|| format!("in queue {}, which holds {messages} messages, {}", queue.name, sentence(&found)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_question_names_the_queue_and_counts_its_policies() {
        let pair = |key: &str, value: &str| [(key.to_owned(), value.to_owned())].into();
        let mut queue = v1::Queue {
            name: "jobs".to_owned(),
            settings: pair("queue.overflow", "reject-publish"),
            ..v1::Queue::default()
        };
        assert_eq!(of(&queue, &Settings::default()), None);
        queue.policies = Some(v1::AppliedPolicies {
            definition: pair("max-length", "5"),
            ..v1::AppliedPolicies::default()
        });
        let question = of(&queue, &Settings::default()).unwrap();
        assert!(question.starts_with("in queue jobs, which holds 0 messages, the change of queue.overflow "));
    }
}
