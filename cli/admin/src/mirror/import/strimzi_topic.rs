//! Turns Strimzi's `KafkaTopic` into the spec of a Topic, with the settings that a mirror would copy. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, json};
use tidemill_kafka_client::settings::{SourceSetting, setting_differences};
use tidemill_types::TopicName;

use crate::mirror::findings::{
    Findings,
    Severity::{Blocker, Warning},
};

/// What a manifest leaves out comes from Kafka's brokers, and is unknown here. These values delete nothing.
const ASSUMED: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct TopicSpec {
    topic_name: Option<String>,
    partitions: Option<Value>,
    config: Option<BTreeMap<String, Value>>,
    /// The replication factor belongs to each cluster.
    #[serde(rename = "replicas")]
    _replicas: IgnoredAny,
}

fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.trim().to_owned()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        Value::Array(items) => Some(items.iter().map(text).collect::<Option<Vec<_>>>()?.join(",")),
        Value::Null | Value::Object(_) => None,
    }
}

/// The spec without its `clusterRef`, or `None` if the topic cannot have one. The error names a field.
pub(super) fn spec(object: &Value, findings: &mut Findings) -> Result<Option<Value>, String> {
    let given = Option::<TopicSpec>::deserialize(&object["spec"])
        .map_err(|e| format!("spec: {e}"))?
        .unwrap_or_default();
    let name = given.topic_name.as_deref().or(object["metadata"]["name"].as_str()).unwrap_or_default();
    if TopicName::new(name).map_err(|e| format!("spec.topicName: {e}"))?.is_internal() {
        findings.add(
            Warning,
            "TopicSkipped",
            name,
            "names that begin with two underscores are reserved here",
        );
        return Ok(None);
    }
    let Some(partitions) = given.partitions else {
        findings.add(
            Blocker,
            "TopicSkipped",
            name,
            "set spec.partitions, because the default of Kafka's brokers is unknown",
        );
        return Ok(None);
    };
    let mut spec = json!({"partitions": partitions, "adoption": "Take"});
    if given.topic_name.is_some() {
        spec["topicName"] = name.into();
    }
    for (key, value) in settings(name, &given.config.unwrap_or_default(), findings)? {
        let limit = if value == "-1" { "Unlimited".to_owned() } else { value.clone() };
        match key.as_str() {
            "cleanup.policy" => {
                spec["cleanupPolicy"] = json!(match (value.contains("compact"), value.contains("delete")) {
                    (true, true) => "CompactAndDelete",
                    (true, false) => "Compact",
                    (false, _) => "Delete",
                });
            }
            "retention.ms" => spec["retention"]["time"] = value.parse().map_or(limit, duration).into(),
            "retention.bytes" => spec["retention"]["bytes"] = limit.into(),
            "max.message.bytes" => spec["maxMessageBytes"] = value.into(),
            _ => spec["config"][key] = value.into(),
        }
    }
    Ok(Some(spec))
}

/// In the largest unit that is exact.
fn duration(ms: u64) -> String {
    let units: [(u64, &str); 4] = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let (size, unit) = units.into_iter().find(|(size, _)| ms.is_multiple_of(*size)).unwrap_or((1, "ms"));
    format!("{}{unit}", ms / size)
}

fn settings(
    name: &str,
    config: &BTreeMap<String, Value>,
    findings: &mut Findings,
) -> Result<BTreeMap<String, String>, String> {
    let mut values = BTreeMap::from(ASSUMED.map(|(key, value)| (key.to_owned(), value.to_owned())));
    for (key, value) in config {
        let value =
            text(value).ok_or_else(|| format!("spec.config[{key}]: expected a string or a number"))?;
        values.insert(key.clone(), value);
    }
    if values["cleanup.policy"].contains("delete") && !config.contains_key("retention.ms") {
        let message = "it has no retention.ms, so its Topic keeps records for an unlimited time; set spec.retention.time";
        findings.add(Warning, "RetentionUnknown", name, message);
    }
    let all: Vec<SourceSetting> = values
        .clone()
        .into_iter()
        .map(|(key, value)| SourceSetting { key, value, is_explicit: true })
        .collect();
    let differences = setting_differences(&all).map_err(|e| format!("spec.config: {e}"))?;
    for key in differences.skipped {
        findings.add(Warning, "SettingsSkipped", name, &format!("{key} is not copied"));
        values.remove(&key);
    }
    for change in differences.changed {
        findings.add(Warning, "SettingsChanged", name, &change.to_string());
        values.insert(change.key, change.here);
    }
    Ok(values)
}
