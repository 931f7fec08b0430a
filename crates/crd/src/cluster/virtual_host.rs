//! The virtual hosts of a Cluster. The values and the keys of a definition are spelled as in RabbitMQ.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

/// A virtual host with its policies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct VirtualHost {
    /// Its name for clients, such as `/` or `shop`.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 255)))]
    pub name: String,
    /// Text without effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 1024)))]
    pub description: Option<String>,
    /// Labels without effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 32), inner(length(min = 1, max = 255))))]
    pub tags: Vec<String>,
    /// The type of a durable queue that is declared without one: classic (default), quorum or stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^(classic|quorum|stream)$"), length(max = 7)))]
    pub default_queue_type: Option<String>,
    /// Settings for the queues and exchanges whose names match. Only the one with the highest priority applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 256)))]
    pub policies: Vec<Policy>,
    /// Limits that policies and arguments cannot raise. They cannot set exchanges, routing keys, consumer-timeout, max-age,
    /// dead-letter-strategy or initial-cluster-size.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 256)))]
    pub operator_policies: Vec<Policy>,
}

/// Settings for the queues and exchanges whose names match a pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Policy {
    /// Its name.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 255)))]
    pub name: String,
    /// A regular expression, which matches anywhere in a name unless it is anchored.
    #[cfg_attr(feature = "kube", schemars(length(max = 1024)))]
    pub pattern: String,
    /// What it can match: all (default), exchanges, queues, `classic_queues`, `quorum_queues` or streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(
            regex(pattern = "^(all|exchanges|queues|classic_queues|quorum_queues|streams)$"),
            length(max = 14)
        )
    )]
    pub apply_to: Option<String>,
    /// The highest one wins. Defaults to 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = -1_000_000, max = 1_000_000)))]
    pub priority: Option<i32>,
    /// What it sets.
    pub definition: PolicyDefinition,
}

/// What a policy sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub struct PolicyDefinition {
    /// The exchange that gets the messages which match no binding.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 255)))]
    pub alternate_exchange: Option<String>,
    /// The exchange that gets dead letters. Empty is the default exchange.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 255)))]
    pub dead_letter_exchange: Option<String>,
    /// The routing key of dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(max = 255)))]
    pub dead_letter_routing_key: Option<String>,
    /// Milliseconds after which a message expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 31_622_400_000_i64)))]
    pub message_ttl: Option<i64>,
    /// Milliseconds after which an unused queue is deleted, if an AMQP client declared it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 31_622_400_000_i64)))]
    pub expires: Option<i64>,
    /// The most messages that may wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 1_000_000_000_000_000_i64)))]
    pub max_length: Option<i64>,
    /// The same for the bytes of their bodies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 1_000_000_000_000_000_i64)))]
    pub max_length_bytes: Option<i64>,
    /// What happens at a length limit: drop-head, reject-publish or reject-publish-dlx.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^(drop-head|reject-publish|reject-publish-dlx)$"), length(max = 18))
    )]
    pub overflow: Option<String>,
    /// Redeliveries before a message is given up, or -1. A policy with it matches only quorum queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = -1, max = 999)))]
    pub delivery_limit: Option<i64>,
    /// Milliseconds for which a consumer may hold a message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 31_622_400_000_i64)))]
    pub consumer_timeout: Option<i64>,
    /// How long a stream keeps messages, such as 7D. A policy with it matches only streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[0-9]+[YMDhms]$"), length(max = 20)))]
    pub max_age: Option<String>,
    /// With at-least-once, a dead letter stays in its queue until its exchange routes it. Defaults to at-most-once. A policy with it
    /// matches only quorum queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^(at-most-once|at-least-once)$"), length(max = 13))
    )]
    pub dead_letter_strategy: Option<String>,
    /// Above 3, the replication factor of new and existing queues, of which at most 7 take effect. A policy with it matches only
    /// quorum queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 255)))]
    pub target_group_size: Option<i64>,
    /// Above 3, the replication factor of new streams, of which at most 7 take effect. A policy with it matches only streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 0, max = 255)))]
    pub initial_cluster_size: Option<i64>,
}

impl PolicyDefinition {
    pub(crate) fn pairs(&self) -> HashMap<String, String> {
        let number = |value: Option<i64>| value.map(|number| number.to_string());
        let all = [
            ("alternate-exchange", self.alternate_exchange.clone()),
            ("dead-letter-exchange", self.dead_letter_exchange.clone()),
            ("dead-letter-routing-key", self.dead_letter_routing_key.clone()),
            ("message-ttl", number(self.message_ttl)),
            ("expires", number(self.expires)),
            ("max-length", number(self.max_length)),
            ("max-length-bytes", number(self.max_length_bytes)),
            ("overflow", self.overflow.clone()),
            ("delivery-limit", number(self.delivery_limit)),
            ("consumer-timeout", number(self.consumer_timeout)),
            ("max-age", self.max_age.clone()),
            ("dead-letter-strategy", self.dead_letter_strategy.clone()),
            ("target-group-size", number(self.target_group_size)),
            ("initial-cluster-size", number(self.initial_cluster_size)),
        ];
        all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};
    use tidemill_types::policy::{PolicyKey, ValueKind};

    use super::*;

    #[test]
    fn a_manifest_can_set_every_key_that_has_an_effect() {
        for key in PolicyKey::ALL.iter().filter(|key| key.has_effect) {
            let value = if matches!(key.value, ValueKind::Integer(_)) { json!(5) } else { json!("5") };
            let definition = Value::Object(Map::from_iter([(key.name.to_owned(), value)]));
            let pairs = serde_json::from_value::<PolicyDefinition>(definition).unwrap().pairs();
            assert_eq!(pairs, HashMap::from([(key.name.to_owned(), "5".to_owned())]));
        }
    }
}
