//! Scheduled backups of the metadata, and restores from them.

use serde::{Deserialize, Serialize};

use crate::{PodTemplate, Resources, object::Time};

/// A schedule of backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Backups {
    /// When to run, in the syntax of a CronJob and in UTC, such as `*/15 * * * *`.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 128)))]
    pub schedule: String,
    /// Name of your own PersistentVolumeClaim for the backup files, which outlives the Cluster. Required without `spec.offload`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$"), length(min = 1, max = 253))
    )]
    pub claim_name: Option<String>,
    /// Number of backup files to keep. Defaults to 24.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(range(min = 1, max = 10_000)))]
    pub keep: Option<i32>,
    /// CPU and memory of the containers that back up, verify and restore. Defaults to the limits of `spec.meta.resources`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// Additions to their pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<PodTemplate>,
}

/// A request to rebuild a lost metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct RestoreMetadata {
    /// Identifies the request, which is used once. Change it to restore again.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 64)))]
    pub id: String,
    /// The name of a file on the claim of `spec.backups`, `latest` for its newest file, `bucket` for the newest catalog in `spec.offload`, or `none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^[A-Za-z0-9][A-Za-z0-9._-]*$"), length(min = 1, max = 128))
    )]
    pub backup: Option<String>,
    /// Instead of `backup`, the pod of a quorum member that still has its data, such as `orders-meta-0`. Once a majority has empty
    /// volumes, its metadata is exported to the claim of `spec.backups`, and then its volume is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[a-z0-9-]+-meta-[0-4]$"), length(max = 63)))]
    pub member: Option<String>,
    /// Restores as a drill, which writes nothing outside its own volumes and runs no backups. A drill cannot be ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub drill: bool,
}

/// The last successful backup, verification and restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// When the last good backup file was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup_time: Option<Time>,
    /// Name of that file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<String>,
    /// When `tidemill offload verify` last found the bucket restorable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verified_time: Option<Time>,
    /// The last `spec.restoreMetadata.id` that was carried out, or ignored because the quorum had its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_id: Option<String>,
}
