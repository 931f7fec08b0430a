//! Puts `spec.commonMetadata` on objects.
//!
//! Server-side apply removes the keys that the spec has dropped. Objects that are changed in other ways, such as volume claims, carry
//! a record of what was put on them, from which a [`MetadataPatch`] is computed.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use crate::CommonMetadata;

/// Annotation with the `commonMetadata` that was last put on an object, as JSON.
pub const ANNOTATION_COMMON_METADATA: &str = "tidemill.dev/common-metadata";

impl CommonMetadata {
    /// Adds the labels and annotations to an object's `metadata`. The keys that it has already keep their values.
    pub fn add_to(&self, metadata: &mut Value) {
        for (field, entries) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            for (key, value) in entries {
                if metadata[field][key].is_null() {
                    metadata[field][key] = json!(value);
                }
            }
        }
    }

    /// The value of [`ANNOTATION_COMMON_METADATA`], or `None` if there is nothing to record.
    #[must_use]
    pub fn record(&self) -> Option<String> {
        (!self.is_empty()).then(|| json!(self).to_string())
    }

    /// The same labels and annotations, together with their record.
    #[must_use]
    pub fn with_record(&self) -> Self {
        let mut all = self.clone();
        all.annotations.extend(self.record().map(|record| (ANNOTATION_COMMON_METADATA.to_owned(), record)));
        all
    }

    /// Only the labels. Annotations on a Secret can make other controllers copy it, so the objects in the operator's own namespace,
    /// which hold the keys of CAs, get none from a Cluster.
    #[must_use]
    pub fn only_labels(&self) -> Self {
        Self { labels: self.labels.clone(), annotations: BTreeMap::new() }
    }
}

/// A JSON merge patch of an object's `metadata`. A key without a value is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MetadataPatch {
    /// Changes to the labels.
    pub labels: BTreeMap<String, Option<String>>,
    /// Changes to the annotations.
    pub annotations: BTreeMap<String, Option<String>>,
}

impl MetadataPatch {
    /// The change for an object with this record, or `None` if it is up to date. Only the records are compared, so an admission policy
    /// that rewrites a label causes no endless series of writes.
    #[must_use]
    pub fn new(record: Option<&str>, desired: &CommonMetadata) -> Option<Self> {
        if record == desired.record().as_deref() {
            return None;
        }
        // An unreadable record removes nothing, and is replaced.
        let old: CommonMetadata = record.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let new = desired.with_record();
        let mut annotations = changes(old.annotations, new.annotations);
        annotations.entry(ANNOTATION_COMMON_METADATA.to_owned()).or_default();
        Some(Self { labels: changes(old.labels, new.labels), annotations })
    }
}

fn changes(old: BTreeMap<String, String>, new: BTreeMap<String, String>) -> BTreeMap<String, Option<String>> {
    let mut changes: BTreeMap<String, Option<String>> = old.into_keys().map(|key| (key, None)).collect();
    changes.extend(new.into_iter().map(|(key, value)| (key, Some(value))));
    changes
}

/// A cert-manager Certificate passes the labels and annotations on to its Secret.
pub fn add_to_certificate(common: &CommonMetadata, certificate: &mut Value) {
    if !common.is_empty() {
        common.with_record().add_to(&mut certificate["metadata"]);
        certificate["spec"]["secretTemplate"] = json!(common);
    }
}
