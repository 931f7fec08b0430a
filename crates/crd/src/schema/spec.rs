//! The desired state of a Schema.

use serde::{Deserialize, Serialize};
use tidemill_types::schema::{Compatibility, SchemaType};

use super::SchemaStatus;
use crate::{ClusterRef, topic::Adoption};

#[cfg(not(feature = "kube"))]
crate::object::kind!(
    "A subject in the schema registry of a Tidemill cluster.",
    Schema,
    SchemaSpec,
    SchemaStatus
);

/// A subject and its definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::CustomResource, kube::KubeSchema))]
#[cfg_attr(
    feature = "kube",
    kube(
        group = "tidemill.dev",
        version = "v1alpha1",
        kind = "Schema",
        namespaced,
        doc = "A subject in the schema registry of a Tidemill cluster.",
        status = "SchemaStatus",
        derive = "PartialEq",
        shortname = "tms",
        category = "tidemill",
        printcolumn(
            name = "Ready",
            type_ = "string",
            json_path = ".status.conditions[?(@.type=='Ready')].status"
        ),
        printcolumn(
            name = "Reason",
            type_ = "string",
            json_path = ".status.conditions[?(@.type=='Ready')].reason"
        ),
        printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
        printcolumn(name = "Subject", type_ = "string", json_path = ".status.subject"),
        printcolumn(name = "Version", type_ = "integer", json_path = ".status.version"),
        printcolumn(
            name = "Latest",
            type_ = "string",
            json_path = ".status.conditions[?(@.type=='Latest')].status"
        ),
        printcolumn(name = "ID", type_ = "integer", json_path = ".status.id"),
        printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
        printcolumn(
            name = "Message",
            type_ = "string",
            json_path = ".status.conditions[?(@.type=='Ready')].message",
            priority = 1
        )
    )
)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.subject) == has(oldSelf.subject) && (!has(self.subject) || self.subject == oldSelf.subject)")
    .message("subject is immutable and cannot be added or removed: create a new Schema instead")))]
pub struct SchemaSpec {
    /// The Cluster whose registry stores the subject. Immutable.
    #[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self == oldSelf").message("clusterRef is immutable: create a new Schema instead")))]
    pub cluster_ref: ClusterRef,
    /// Name of the subject, such as orders-value. Defaults to the name of this object. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 512)))]
    pub subject: Option<String>,
    /// The language of the definition.
    #[serde(rename = "type")]
    pub type_: SchemaFormat,
    /// The check that a changed definition must pass. With Backward, it can read the records of the latest version; with Forward, that
    /// version can read its records; Full requires both. The transitive levels check all versions.
    #[serde(default)]
    pub compatibility: SchemaCompatibility,
    /// The schemas that the definition imports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 100)))]
    pub references: Vec<ReferenceSpec>,
    /// The text of the schema. A compatible change registers a new version.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 524_288)))]
    pub definition: String,
    /// What to do if the subject already exists and no object manages it. Fail reports a conflict, IfMatches adopts the subject if it
    /// matches this spec, and Take adopts and updates it.
    #[serde(default)]
    pub adoption: Adoption,
    /// What happens to the subject when this object is deleted. Retain keeps it. Delete soft-deletes it once no other schema refers to
    /// it, and its records stay readable.
    #[serde(default)]
    pub deletion_policy: SchemaDeletionPolicy,
    /// If true, the operator stops reconciling this Schema.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

/// A schema that a definition imports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.schemaRef) != has(self.subject) && has(self.subject) == has(self.version)")
    .message("a reference needs either schemaRef, or subject and version")))]
pub struct ReferenceSpec {
    /// The Protobuf import path, Avro type name or JSON Schema `$ref` by which the definition uses it.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 512)))]
    pub name: String,
    /// Name of a Schema in the same namespace and Cluster. The reference waits for it, and follows its version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 253)))]
    pub schema_ref: Option<String>,
    /// A subject in the registry, instead of `schemaRef`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 512)))]
    pub subject: Option<String>,
    /// The version of `subject`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 2_147_483_647)))]
    pub version: Option<u32>,
}

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum SchemaFormat {
    /// Protocol Buffers.
    Protobuf,
    /// Apache Avro.
    Avro,
    /// JSON Schema.
    Json,
}

impl From<SchemaFormat> for SchemaType {
    fn from(value: SchemaFormat) -> Self {
        match value {
            SchemaFormat::Protobuf => Self::Protobuf,
            SchemaFormat::Avro => Self::Avro,
            SchemaFormat::Json => Self::Json,
        }
    }
}

impl From<SchemaType> for SchemaFormat {
    fn from(value: SchemaType) -> Self {
        match value {
            SchemaType::Protobuf => Self::Protobuf,
            SchemaType::Avro => Self::Avro,
            SchemaType::Json => Self::Json,
        }
    }
}

/// What a new version is checked against.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum SchemaCompatibility {
    /// Nothing.
    None,
    /// It can read the records of the latest version.
    Backward,
    /// It can read the records of all versions.
    #[default]
    BackwardTransitive,
    /// The latest version can read its records.
    Forward,
    /// All versions can read its records.
    ForwardTransitive,
    /// Both `Backward` and `Forward`.
    Full,
    /// Both `BackwardTransitive` and `ForwardTransitive`.
    FullTransitive,
}

impl From<SchemaCompatibility> for Compatibility {
    fn from(value: SchemaCompatibility) -> Self {
        match value {
            SchemaCompatibility::None => Self::None,
            SchemaCompatibility::Backward => Self::Backward,
            SchemaCompatibility::BackwardTransitive => Self::BackwardTransitive,
            SchemaCompatibility::Forward => Self::Forward,
            SchemaCompatibility::ForwardTransitive => Self::ForwardTransitive,
            SchemaCompatibility::Full => Self::Full,
            SchemaCompatibility::FullTransitive => Self::FullTransitive,
        }
    }
}

impl From<Compatibility> for SchemaCompatibility {
    fn from(value: Compatibility) -> Self {
        match value {
            Compatibility::None => Self::None,
            Compatibility::Backward => Self::Backward,
            Compatibility::BackwardTransitive => Self::BackwardTransitive,
            Compatibility::Forward => Self::Forward,
            Compatibility::ForwardTransitive => Self::ForwardTransitive,
            Compatibility::Full => Self::Full,
            Compatibility::FullTransitive => Self::FullTransitive,
        }
    }
}

/// What happens to the subject when its object is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum SchemaDeletionPolicy {
    /// It stays.
    #[default]
    Retain,
    /// It is soft-deleted.
    Delete,
}

impl Schema {
    /// Name of the subject in the registry.
    #[must_use]
    pub fn subject(&self) -> &str {
        self.spec.subject.as_deref().or(self.metadata.name.as_deref()).unwrap_or_default()
    }

    /// The version in its status.
    #[must_use]
    pub fn version(&self) -> Option<u32> {
        self.status.as_ref()?.version
    }

    /// The namespace and name of its Cluster.
    #[must_use]
    pub fn cluster(&self) -> (Option<&str>, &str) {
        let cluster = &self.spec.cluster_ref;
        (cluster.namespace.as_deref().or(self.metadata.namespace.as_deref()), &cluster.name)
    }

    /// The names of the Schemas that it refers to.
    pub fn schema_refs(&self) -> impl Iterator<Item = &str> {
        self.spec.references.iter().filter_map(|reference| reference.schema_ref.as_deref())
    }
}
