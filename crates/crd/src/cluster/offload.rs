//! Object storage for closed ledgers.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::CaRef;
use crate::LocalRef;

/// A bucket for closed ledgers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.bucket == oldSelf.bucket && has(self.prefix) == has(oldSelf.prefix) && (!has(self.prefix) || self.prefix == oldSelf.prefix)")
    .message("bucket and prefix are immutable, because offloaded data is stored there")))]
pub struct Offload {
    /// Kind of object store. Defaults to S3, which includes compatible services.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<OffloadProvider>,
    /// Name of the bucket, or of the Azure container. Immutable.
    #[cfg_attr(feature = "kube", schemars(length(min = 3, max = 63)))]
    pub bucket: String,
    /// Prefix of all object keys. No other cluster may write to it. Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 256)))]
    pub prefix: Option<String>,
    /// Name of the storage account. Required for Azure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-z0-9]+$"), length(min = 3, max = 24)))]
    pub storage_account: Option<String>,
    /// Region of the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 64)))]
    pub region: Option<String>,
    /// URL of an S3-compatible service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^https?://"), length(max = 512)))]
    pub endpoint: Option<String>,
    /// CA certificates of a store with a private CA, which are trusted besides the public ones. Brokers read them when they start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<CaRef>,
    /// ID, ARN or alias of the KMS key with which new objects are encrypted. Only for S3. Defaults to the bucket's own setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[!-~]+$"), length(min = 1, max = 2_048)))]
    pub kms_key: Option<String>,
    /// Whether uploads to S3 have a checksum. Defaults to Auto, which adds one if the bucket requires it, as with Object Lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checksums: Option<OffloadChecksums>,
    /// Where the brokers get their credentials. There is no default: set exactly one source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<OffloadCredentials>,
    /// Adds egress rules to the brokers' NetworkPolicy, for namespaces that deny egress by default. Brokers can then reach only their own
    /// Cluster, DNS, the node's service for their credentials, their mirror sources and what is listed here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress: Option<OffloadEgress>,
}

impl Offload {
    /// The bucket and prefix as a URL, such as `s3://bucket/prefix`.
    #[must_use]
    pub fn url(&self) -> String {
        let scheme = match self.provider.unwrap_or_default() {
            OffloadProvider::S3 => "s3",
            OffloadProvider::Gcs => "gs",
            OffloadProvider::Azure => "az",
        };
        let url = format!(
            "{scheme}://{}/{}",
            self.bucket,
            self.prefix.as_deref().unwrap_or_default().trim_matches('/')
        );
        url.trim_end_matches('/').to_owned()
    }
}

/// Kind of object store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum OffloadProvider {
    /// Amazon S3 or a compatible service.
    #[default]
    S3,
    /// Google Cloud Storage.
    #[serde(rename = "GCS")]
    Gcs,
    /// Azure Blob Storage.
    Azure,
}

/// Whether uploads have a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum OffloadChecksums {
    /// If the bucket requires one.
    Auto,
    /// On every upload.
    Always,
    /// Even if the bucket requires one.
    Never,
}

/// The source of credentials for the bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct OffloadCredentials {
    /// Secret with the credentials. For S3 its keys are `accesskey` and `secretkey`, or `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`; for
    /// GCS `key.json`; for Azure `AZURE_STORAGE_ACCOUNT_KEY`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<LocalRef>,
    /// Uses the identity of the ServiceAccount CLUSTER-broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workload_identity: Option<WorkloadIdentity>,
    /// If true, brokers get credentials from the node's instance metadata service.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub instance_metadata: bool,
}

/// The cloud identity of the brokers' ServiceAccount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct WorkloadIdentity {
    /// Annotations of the ServiceAccount, such as `eks.amazonaws.com/role-arn`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
}

/// Where brokers may connect to reach the bucket and the identity service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct OffloadEgress {
    /// Address ranges, such as 10.0.0.0/8. Defaults to all addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 64), inner(length(min = 1, max = 43))))]
    pub cidrs: Vec<String>,
    /// TCP ports. Defaults to 443 and the port of `endpoint`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 16), inner(range(min = 1, max = 65_535))))]
    pub ports: Vec<i32>,
}
