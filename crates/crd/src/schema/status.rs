//! The observed state of a Schema.

use serde::{Deserialize, Serialize};

use crate::Condition;

/// Observed state of a Schema.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct SchemaStatus {
    /// The generation that this status describes, or -1 before the first reconcile.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = -1)))]
    pub observed_generation: Option<i64>,
    /// Conditions, one per type.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Name of the subject.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Schema ID of the last definition that was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u32>,
    /// Version of the last definition that was accepted. The condition Latest is False if the subject has a later one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u32>,
    /// The references of that version.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<ReferenceStatus>,
}

/// A resolved reference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub struct ReferenceStatus {
    /// The name by which the definition uses it.
    pub name: String,
    /// Its subject.
    pub subject: String,
    /// Its version.
    pub version: u32,
}
