//! Object metadata without the Kubernetes libraries. These types accept the same documents as those of `k8s-openapi`, and
//! reject the others with the same errors.

#![expect(missing_docs, reason = "Kubernetes defines these fields")]

use std::{collections::BTreeMap, fmt};

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Map, Value};

/// The `metadata` of an object.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", expecting = "ObjectMeta")]
pub struct ObjectMeta {
    pub annotations: Option<BTreeMap<String, String>>,
    pub creation_timestamp: Option<Time>,
    pub deletion_grace_period_seconds: Option<i64>,
    pub deletion_timestamp: Option<Time>,
    pub finalizers: Option<Vec<String>>,
    pub generate_name: Option<String>,
    pub generation: Option<i64>,
    pub labels: Option<BTreeMap<String, String>>,
    pub managed_fields: Option<Vec<ManagedFieldsEntry>>,
    pub name: Option<String>,
    pub namespace: Option<String>,
    pub owner_references: Option<Vec<OwnerReference>>,
    pub resource_version: Option<String>,
    pub self_link: Option<String>,
    pub uid: Option<String>,
}

/// An element of `metadata.ownerReferences`.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", expecting = "OwnerReference")]
pub struct OwnerReference {
    pub api_version: Option<String>,
    pub block_owner_deletion: Option<bool>,
    pub controller: Option<bool>,
    pub kind: Option<String>,
    pub name: Option<String>,
    pub uid: Option<String>,
    /// The remaining fields. Flattening them also stops serde from reading an array as this struct.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

/// An element of `metadata.managedFields`.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", expecting = "ManagedFieldsEntry")]
pub struct ManagedFieldsEntry {
    pub api_version: Option<String>,
    pub fields_type: Option<String>,
    pub manager: Option<String>,
    pub operation: Option<String>,
    pub subresource: Option<String>,
    pub time: Option<Time>,
    /// The remaining fields, such as `fieldsV1`.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

/// An RFC 3339 time. It is written in whole seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Time(pub Timestamp);

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{:.0}", self.0))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(TimeVisitor)
    }
}

struct TimeVisitor;

impl de::Visitor<'_> for TimeVisitor {
    type Value = Time;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a timestamp string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Time, E> {
        text.parse().map(Time).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1;
    use serde_json::json;

    use super::*;

    fn error<T: de::DeserializeOwned>(value: &Value) -> Option<String> {
        serde_json::from_value::<T>(value.clone()).err().map(|e| e.to_string())
    }

    #[test]
    fn metadata_is_accepted_and_rejected_as_by_kubernetes() {
        for (metadata, is_valid) in [
            (json!({"name": "a", "labels": {"b": "c"}, "uid": null}), true),
            (json!({"creationTimestamp": "2026-01-31T12:00:00+01:00"}), true),
            (json!({"ownerReferences": [{"kind": "Pod", "unknown": 1}]}), true),
            (json!({"managedFields": [{"manager": "m", "fieldsV1": {"f:spec": {}}}]}), true),
            (json!({"labels": {"b": 1}}), false),
            (json!({"annotations": ["b"]}), false),
            (json!({"generation": "1"}), false),
            (json!({"creationTimestamp": "yesterday"}), false),
            (json!({"deletionTimestamp": 1}), false),
            (json!({"ownerReferences": [[]]}), false),
            (json!({"ownerReferences": [{"controller": "yes"}]}), false),
            (json!({"managedFields": ["m"]}), false),
        ] {
            let found = error::<ObjectMeta>(&metadata);
            assert_eq!(found.is_none(), is_valid, "{metadata}");
            assert_eq!(found, error::<v1::ObjectMeta>(&metadata), "{metadata}");
        }
    }
}
