//! Describes what a change of a queue's settings can remove.

use tidemill_cli_common::progress::plural;
use tidemill_client::{Client, ClientError, ErrorCode, Subcode, v1};
use tidemill_queue::{Options, confirms, deleting_settings, with_overflow_default};
use tidemill_types::{
    Settings,
    hold::RESTORE_HOLD,
    protection::DELETE_ON_ACK,
    setting::{Deletion, sentence},
};

use super::numbers::total;

/// The changes that remove messages if `after` replaces all settings of a described queue.
pub fn deletions(queue: &v1::Queue, after: &Settings) -> Vec<Deletion> {
    let definition = queue.policies.iter().flat_map(|applied| &applied.definition).collect();
    let [before, after] = [&queue.settings.iter().collect(), after]
        .map(|own| with_overflow_default(own, queue.refuses_by_default));
    tidemill_queue::deletions_under(&definition, &queue.name, &before, &after)
}

/// What can be lost if `after` replaces all settings of a described queue. An empty queue counts too, because of its later messages.
pub(crate) fn of(queue: &v1::Queue, after: &Settings) -> Option<String> {
    let found = deletions(queue, after);
    let messages = plural(total(&queue.counts.unwrap_or_default()), "message");
    (!found.is_empty())
        .then(|| format!("in queue {}, which holds {messages}, {}", queue.name, sentence(&found)))
}

/// Whether a restore holds the queue. Its description leaves that out.
pub(super) async fn is_held(client: &Client, queue: &str) -> Result<bool, ClientError> {
    let stored = client.groups().config(queue).await?;
    Ok(stored.is_some_and(|(config, _)| config.settings.contains_key(RESTORE_HOLD)))
}

/// What starts to remove messages of a held queue, if a change that names these keys releases it.
pub(super) fn of_release(queue: &v1::Queue, after: &Settings, named: &[&str]) -> Option<String> {
    let (name, before) = (&queue.name, queue.settings.iter().collect());
    let limits = deleting_settings(name, after, &[]);
    (!limits.is_empty() && confirms(name, &before, after, named))
        .then(|| format!("this releases the hold of queue {name}, so {}", sentence(&limits)))
}

/// What is lost in the topics that `after` adds, if they delete on acknowledgement and have kept everything for lack of a queue.
pub(super) async fn of_first_reader(
    client: &Client,
    queue: &v1::Queue,
    after: &Settings,
) -> Result<Vec<String>, ClientError> {
    let limits = deleting_settings(&queue.name, after, &[]);
    let mut names: Vec<String> = Options::stored(after).topics.iter().map(ToString::to_string).collect();
    names.retain(|topic| !queue.topics.contains(topic));
    if limits.is_empty() || names.is_empty() {
        return Ok(Vec::new());
    }
    let request = v1::ListTopicsRequest { names, ..v1::ListTopicsRequest::default() };
    let mut topics = client.control().list_topics(request).await?.topics;
    let queues = client.queues().list().await?;
    topics.retain(|topic| {
        topic.config.get(DELETE_ON_ACK).is_some_and(|value| value == "true")
            && queues.iter().all(|other| !other.topics.contains(&topic.name))
    });
    let (name, how) = (&queue.name, sentence(&limits));
    let loss = |topic: &v1::TopicState| {
        format!("queue {name} is the first to read topic {}, which has {DELETE_ON_ACK}, so {how}", topic.name)
    };
    Ok(topics.iter().map(loss).collect())
}

/// Whether an exchange routes this key anywhere, or `None` if the user may not ask.
async fn is_routed(client: &Client, exchange: &str, key: &str) -> Result<Option<bool>, ClientError> {
    let (exchange, routing_key) = (exchange.to_owned(), key.to_owned());
    let request = v1::ExplainRouteRequest { exchange, routing_key, ..Default::default() };
    match client.exchanges().explain(request).await {
        Ok(explained) => Ok(Some(!explained.routes.is_empty())),
        Err(error) if error.subcode() == Some(Subcode::UNKNOWN_EXCHANGE) => Ok(Some(false)),
        Err(error) if error.code == Some(ErrorCode::PermissionDenied) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The loss of dead letters if `after` gives them an exchange or a routing key without a binding, while they have one now.
pub(crate) async fn of_route(
    client: &Client,
    queue: &v1::Queue,
    after: &Settings,
) -> Result<Option<String>, ClientError> {
    let route = |settings: &Settings| {
        let options = Options::stored(settings);
        options.dead_letter_exchange.filter(|name| !name.is_empty()).zip(options.dead_letter_key)
    };
    let (Some(old), Some(new)) = (route(&queue.settings.iter().collect()), route(after)) else {
        return Ok(None);
    };
    let is_broken = old != new
        && (queue.drops_given_up
            || Options::stored(after).drops_given_up
            || Options::stored(after).acts_on_arrival())
        && is_routed(client, &old.0, &old.1).await? == Some(true)
        && is_routed(client, &new.0, &new.1).await? == Some(false);
    let (name, (exchange, key)) = (&queue.name, new);
    Ok(is_broken.then(|| format!("exchange {exchange} has no binding for the key {key}, so it drops the dead letters of queue {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn naming_a_held_limit_again_is_asked_about() {
        let limit = ("queue.max.length".to_owned(), "10".to_owned());
        let mut queue = v1::Queue { name: "jobs".to_owned(), ..v1::Queue::default() };
        queue.settings.extend([limit, ("queue.overflow".to_owned(), "drop-head".to_owned())]);
        let (after, named) = (queue.settings.iter().collect(), ["queue.max.length", "queue.overflow"]);
        assert!(of_release(&queue, &after, &named).unwrap().contains("more than 10 are waiting"));
        assert_eq!(of_release(&queue, &after, &["queue.lease.ms"]), None);
    }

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
