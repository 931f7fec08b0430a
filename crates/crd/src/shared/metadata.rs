//! Labels and annotations for the objects that the operator creates.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Labels and annotations of every object that the operator creates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct CommonMetadata {
    /// Additional labels. They cannot override the operator's labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations. They cannot override the operator's annotations.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

impl CommonMetadata {
    /// Whether it has neither labels nor annotations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.annotations.is_empty()
    }
}
