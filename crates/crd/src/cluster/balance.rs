//! The movement of stored data to emptier bookies.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ClusterSpec;
use crate::Quantity;

/// Settings of balancing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Balance {
    /// Defaults to true. A change restarts the quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Most that a bookie receives. Defaults to 32Mi. A change restarts the bookies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<Quantity>,
}

impl Balance {
    /// Validates the rate.
    ///
    /// # Errors
    /// The problem, which starts with its field.
    pub fn check(&self) -> Result<(), String> {
        match self.bytes_per_second.as_ref().map(Quantity::bytes) {
            Some(Ok(0)) => Err(
                "spec.balance.bytesPerSecond: must be at least 1; to stop balancing, set enabled to false"
                    .to_owned(),
            ),
            Some(Err(error)) => Err(format!("spec.balance.bytesPerSecond: {error}")),
            Some(Ok(_)) | None => Ok(()),
        }
    }
}

impl ClusterSpec {
    /// `config` with the keys that other fields set. It leaves out a value that cannot be parsed.
    pub(crate) fn server_config(&self) -> BTreeMap<String, String> {
        let mut config = self.config.clone();
        if let Some(Ok(ms)) = self.erasure_time.as_ref().map(crate::Duration::millis) {
            config
                .extend(["bookie", "broker"].map(|role| (format!("{role}.erasure-time-ms"), ms.to_string())));
        }
        if self.omit_keys_from_backups {
            config.insert("meta.omit-keys-from-backups".to_owned(), true.to_string());
        }
        let Some(balance) = &self.balance else { return config };
        if let Some(enabled) = balance.enabled {
            config.insert("meta.balance".to_owned(), enabled.to_string());
        }
        if let Some(Ok(rate)) = balance.bytes_per_second.as_ref().map(Quantity::bytes) {
            config.insert("bookie.balance-bytes-per-second".to_owned(), rate.to_string());
        }
        config
    }
}
