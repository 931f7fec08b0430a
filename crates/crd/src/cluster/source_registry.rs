//! The schema registry of a mirror source.

use serde::{Deserialize, Serialize};

use super::{CaRef, CaSecretRef};
use crate::LocalRef;

/// A registry with Confluent's REST API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!(has(self.basic) && has(self.bearer))")
    .message("basic and bearer are mutually exclusive")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.url.startsWith('https:') || !has(self.tls)")
    .message("tls needs an https URL")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("self.url.startsWith('https:') || !(has(self.basic) || has(self.bearer)) || (has(self.allowPlaintext) && self.allowPlaintext)")
    .message("basic and bearer need an https URL or allowPlaintext")))]
pub struct SourceRegistry {
    /// Its base URL, without credentials or a query.
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^https?://[^@?# ]+$"), length(max = 2_048)))]
    pub url: String,
    /// Certificates for an https URL. By default, brokers trust the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<SourceRegistryTls>,
    /// Basic authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub basic: Option<SourceRegistryBasic>,
    /// Authentication with a bearer token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bearer: Option<SourceRegistryBearer>,
    /// Allows authentication at an http URL. Anyone on the network can then read the password or token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_plaintext: bool,
}

/// TLS to a registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!(has(self.ca) && has(self.caSecretRef))")
    .message("ca and caSecretRef are mutually exclusive")))]
pub struct SourceRegistryTls {
    /// Secret with the CA certificates to trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<CaSecretRef>,
    /// ConfigMap with the CA certificates to trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<CaRef>,
    /// Secret with a client certificate, in the keys `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_secret_ref: Option<LocalRef>,
}

/// A user name and password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SourceRegistryBasic {
    /// Secret with the keys `username` and `password`.
    pub secret_ref: LocalRef,
    /// The user's name, for a Secret that has only the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 256)))]
    pub username: Option<String>,
}

/// A bearer token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct SourceRegistryBearer {
    /// Secret with the key `token`.
    pub secret_ref: LocalRef,
}
