//! A User's chosen password.

use serde::{Deserialize, Serialize};

/// A password in a Secret in the User's namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PasswordRef {
    /// Name of the Secret. A Role must allow the operator to get it.
    #[cfg_attr(
        feature = "kube",
        schemars(
            regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$"),
            length(min = 1, max = 253)
        )
    )]
    pub secret_name: String,
    /// Key in the Secret. Defaults to password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[-._a-zA-Z0-9]+$"), length(min = 1, max = 253)))]
    pub key: Option<String>,
}

impl PasswordRef {
    /// The key, with its default.
    #[must_use]
    pub fn key(&self) -> &str {
        self.key.as_deref().unwrap_or("password")
    }
}

/// A password that was read from a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PasswordStatus {
    /// Public ID of the password. It changes with the password.
    pub id: String,
    /// Where it was read, as SECRET/KEY@RESOURCE_VERSION.
    pub source: String,
}
