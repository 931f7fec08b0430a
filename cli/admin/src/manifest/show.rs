//! Topics of a cluster as objects.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tidemill_cli_common::error::CliError;
use tidemill_client::v1;
use tidemill_types::{
    ErrorCode,
    units::{format_millis, format_size},
};

use super::kind::{Kind, Selector};

/// Namespace and name of the object that claims a topic: `Topic NAMESPACE/NAME`; without a claim the topic's own name.
pub(super) fn object_of(t: &v1::TopicState) -> (Option<String>, String) {
    let claim = t.claim.as_ref().or_else(|| t.tombstone.as_ref().and_then(|t| t.former.as_ref()));
    let named = claim.and_then(|c| c.owner.strip_prefix("Topic ")).and_then(|n| n.split_once('/'));
    match named {
        Some((namespace, name)) => (Some(namespace.to_owned()), name.to_owned()),
        None => (None, t.name.clone()),
    }
}

pub(super) fn object_name(t: &v1::TopicState) -> String {
    object_of(t).1
}

/// Whether a person means this topic: by its object, or by its own name.
pub(super) fn is_named(t: &v1::TopicState, namespace: &str, name: &str) -> bool {
    let (of, object) = object_of(t);
    t.name == name || (object == name && of.as_deref().is_none_or(|n| n == namespace))
}

pub(super) fn not_found(selector: impl Into<Selector>, name: &str) -> CliError {
    let Selector { kind, only_queues } = selector.into();
    let (code, help) = match kind {
        _ if only_queues => (ErrorCode::UnknownQueue, "`tidemill queue list` shows the queues"),
        Kind::ConsumerGroup => (ErrorCode::UnknownGroup, "`tidemill get consumergroups` lists the groups"),
        Kind::Exchange => (ErrorCode::UnknownTopic, "`tidemill get exchanges` lists the exchanges"),
        Kind::Schema => (ErrorCode::UnknownTopic, "`tidemill get schemas` lists the schemas"),
        Kind::Mirror => (ErrorCode::UnknownTopic, "`tidemill get mirrors` lists the mirrors"),
        _ => (ErrorCode::UnknownTopic, "`tidemill get topics` lists the topics"),
    };
    CliError::new(format!("{}/{name}", kind.full()), "the object does not exist", code).help(help)
}

/// A moment, as text.
pub(super) fn time(ms: i64) -> String {
    let since = std::time::Duration::from_millis(u64::try_from(ms).unwrap_or(0));
    humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + since).to_string()
}

/// One word for the state of a topic.
pub(super) fn ready(t: &v1::TopicState) -> (&'static str, &'static str) {
    match (&t.tombstone, t.partitions_without_owner) {
        (Some(_), _) => ("False", "Deleted"),
        (None, 0) => ("True", "Ready"),
        (None, _) => ("False", "WaitingForOwners"),
    }
}

/// The `clusterRef` of printed manifests. The schema requires one, and a cluster does not know its object's name.
pub(super) fn cluster_ref() -> Value {
    json!({"name": "default"})
}

/// Adds the topic's retention, and every other setting that differs from the cluster's `defaults`, to `spec`.
fn add_settings(spec: &mut Map<String, Value>, t: &v1::TopicState, defaults: &BTreeMap<String, String>) {
    let (mut retention, mut config) = (Map::new(), Map::new());
    let mut settings: BTreeMap<String, String> = t.config.clone().into_iter().collect();
    if let Some(schema) = tidemill_crd::topic::TopicSchema::take(&mut settings) {
        spec.insert("schema".to_owned(), json!(schema));
    }
    for (key, value) in &settings {
        let spelled =
            |format: fn(u64) -> String| json!(value.parse().map_or_else(|_| "Unlimited".to_owned(), format));
        match key.as_str() {
            // In a manifest it would be the topic's own, which does not wait.
            "retention.ms" if t.waits_for_queues => None,
            "retention.ms" => retention.insert("time".to_owned(), spelled(format_millis)),
            "copies"
            | "ackQuorum"
            | tidemill_types::rebuild::RESTORE_SETTINGS
            | tidemill_types::protection::RETENTION_FLOOR_KEY
            | tidemill_types::hold::RESTORE_HOLD => None,
            name if tidemill_types::mirror::MIRROR_KEYS.contains(&name) => None,
            _ if defaults.get(key) == Some(value) => None,
            "retention.bytes" => retention.insert("bytes".to_owned(), spelled(format_size)),
            "retention.overflow" if value == "reject" => {
                spec.insert("retentionOverflow".to_owned(), json!("Reject"))
            }
            "keyless.routing" if value == "zone" => spec.insert("keylessRouting".to_owned(), json!("Zone")),
            // The field also covers later growths, which `topic alter --unordered` does not.
            tidemill_types::growth::UNORDERED_KEY
                if t.claim.is_some() && value.parse::<u32>() == Ok(t.partitions) =>
            {
                spec.insert("unorderedGrowth".to_owned(), json!(true))
            }
            tidemill_types::mirror::READ_ONLY if value == "true" => {
                spec.insert("readOnly".to_owned(), json!(true))
            }
            tidemill_types::protection::TOPIC_KEY => {
                spec.insert("deletionProtection".to_owned(), json!(value == "true"))
            }
            "max.message.bytes" => spec.insert("maxMessageBytes".to_owned(), spelled(format_size)),
            "cleanup.policy" => {
                let policy = match value.as_str() {
                    "delete" => "Delete",
                    "compact" => "Compact",
                    _ => "CompactAndDelete",
                };
                spec.insert("cleanupPolicy".to_owned(), json!(policy))
            }
            _ => config.insert(key.clone(), json!(value)),
        };
    }
    for (field, map) in [("retention", retention), ("config", config)] {
        if !map.is_empty() {
            spec.insert(field.to_owned(), Value::Object(map));
        }
    }
}

/// The object as a manifest with its status. `apply` accepts it and changes nothing.
pub(super) fn manifest(t: &v1::TopicState, defaults: &BTreeMap<String, String>) -> Value {
    let (namespace, name) = object_of(t);
    let mut metadata = Map::new();
    metadata.insert("name".to_owned(), json!(name));
    if let Some(namespace) = namespace {
        metadata.insert("namespace".to_owned(), json!(namespace));
    }
    let mut config: Vec<(&String, &String)> = t.config.iter().collect();
    config.sort();
    let number = |key: &str| t.config.get(key).and_then(|v| v.parse::<u64>().ok());
    let mut spec = Map::new();
    if name != t.name {
        spec.insert("topicName".to_owned(), json!(t.name));
    }
    spec.insert("partitions".to_owned(), json!(t.partitions));
    spec.insert(
        "replication".to_owned(),
        json!({"copies": number("copies"), "ackQuorum": number("ackQuorum")}),
    );
    spec.insert("clusterRef".to_owned(), cluster_ref());
    add_settings(&mut spec, t, defaults);
    if t.claim.is_none() {
        spec.insert("adoption".to_owned(), json!("IfMatches"));
    }
    let (status, reason) = ready(t);
    let mut of = Map::new();
    of.insert("topicId".to_owned(), json!(t.id));
    of.insert("topicName".to_owned(), json!(t.name));
    of.insert("partitions".to_owned(), json!(t.partitions));
    of.insert(
        "config".to_owned(),
        config.into_iter().map(|(k, v)| (k.clone(), json!(v))).collect::<Map<_, _>>().into(),
    );
    of.insert("claimedBy".to_owned(), json!(t.claim.as_ref().map(|c| c.owner.clone())));
    if let Some(tombstone) = &t.tombstone {
        of.insert("pendingPurgeAt".to_owned(), json!(time(tombstone.purge_at_ms)));
    }
    of.insert("conditions".to_owned(), json!([{"type": "Ready", "status": status, "reason": reason}]));
    json!({
        "apiVersion": format!("{}/{}", tidemill_crd::GROUP, tidemill_crd::VERSION),
        "kind": "Topic",
        "metadata": metadata,
        "spec": spec,
        "status": of,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_only_is_a_field_and_the_keys_of_a_mirror_are_left_out() {
        let keys = [("read.only", "true"), ("mirror.state", "mirroring")];
        let config = keys.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let m = manifest(&v1::TopicState { config, ..v1::TopicState::default() }, &BTreeMap::new());
        assert_eq!((&m["spec"]["readOnly"], m["spec"].get("config")), (&json!(true), None));
    }

    #[test]
    fn an_object_is_known_by_both_names() {
        let claim = v1::TopicClaim { uid: "manifest:team/a".into(), owner: "Topic team/a".into() };
        let t = v1::TopicState { name: "orders.v1".into(), claim: Some(claim), ..v1::TopicState::default() };
        assert!(is_named(&t, "team", "a") && is_named(&t, "x", "orders.v1") && !is_named(&t, "x", "a"));
        let m = manifest(&t, &BTreeMap::new());
        assert_eq!(
            (m["metadata"]["name"].as_str(), m["spec"]["topicName"].as_str()),
            (Some("a"), Some("orders.v1"))
        );
        let free = v1::TopicState { name: "b".into(), ..v1::TopicState::default() };
        assert!(is_named(&free, "any", "b"));
        assert_eq!(time(1_700_000_000_000), "2023-11-14T22:13:20Z");
    }
}
