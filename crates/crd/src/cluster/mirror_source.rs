//! The clusters that Mirrors may copy from. An address and its credentials belong together, so a Mirror cannot redirect a password.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{CaRef, SourceRegistry};
use crate::LocalRef;

/// A Kafka or Tidemill cluster that Mirrors may copy from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.tls) || !has(self.sasl) || self.sasl.mechanism == 'SCRAM-SHA-256' || self.sasl.mechanism == 'SCRAM-SHA-512' || (self.sasl.mechanism != 'AWS_MSK_IAM' && has(self.sasl.allowPlaintext) && self.sasl.allowPlaintext)")
    .message("PLAIN and OAUTHBEARER send their secret to the source, and need tls or sasl.allowPlaintext; AWS_MSK_IAM needs tls")))]
pub struct MirrorSource {
    /// The name that a Mirror gives in `spec.source`.
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"), length(min = 1, max = 48))
    )]
    pub name: String,
    /// Addresses of its Kafka listener, as HOST:PORT.
    #[cfg_attr(
        feature = "kube",
        schemars(
            length(min = 1, max = 32),
            inner(regex(pattern = "^([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$"), length(max = 260))
        )
    )]
    pub bootstrap_servers: Vec<String>,
    /// Turns TLS on. `tls: {}` trusts the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<MirrorSourceTls>,
    /// How brokers log in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sasl: Option<MirrorSourceSasl>,
    /// The source's schema registry, which its Mirrors copy with the same IDs. It does not inherit `tls` or `sasl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_registry: Option<SourceRegistry>,
    /// Adds egress rules to the brokers' NetworkPolicy, for namespaces that deny egress by default. Brokers can then reach only their own
    /// Cluster, DNS, their bucket, their identity providers and their mirror sources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress: Option<MirrorSourceEgress>,
}

/// TLS to a source. Brokers read the files for each connection, so a changed Secret needs no restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!(has(self.ca) && has(self.caSecretRef))")
    .message("ca and caSecretRef are mutually exclusive")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!has(self.pinned) || !(has(self.ca) || has(self.caSecretRef))")
    .message("pinned excludes ca and caSecretRef")))]
pub struct MirrorSourceTls {
    /// Secret with the CA certificates to trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<CaSecretRef>,
    /// ConfigMap with the CA certificates to trust, such as CLUSTER-ca of another Tidemill Cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<CaRef>,
    /// ConfigMap with the certificates of all the source's brokers, to trust instead of a CA. Their names are not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<PinnedRef>,
    /// Secret with a client certificate, in the keys `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate_secret_ref: Option<LocalRef>,
    /// The name that the certificate of every source broker must have. Defaults to that broker's own address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^[A-Za-z0-9.:_-]+$"), length(min = 1, max = 253))
    )]
    pub server_name: Option<String>,
}

/// CA certificates in a Secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CaSecretRef {
    /// Name of the Secret.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 253)))]
    pub name: String,
    /// Key in the Secret. Defaults to ca.crt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[-._a-zA-Z0-9]+$"), length(min = 1, max = 253)))]
    pub key: Option<String>,
}

/// Pinned certificates in a ConfigMap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct PinnedRef {
    /// Name of the ConfigMap.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 253)))]
    pub name: String,
    /// Key in the ConfigMap. Defaults to tls.crt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[-._a-zA-Z0-9]+$"), length(min = 1, max = 253)))]
    pub key: Option<String>,
}

/// The login at a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(kube::KubeSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!has(self.username) || self.mechanism != 'OAUTHBEARER'")
    .message("OAUTHBEARER takes no username")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.aws) == (self.mechanism == 'AWS_MSK_IAM')")
    .message("aws is required for AWS_MSK_IAM, and allowed only there")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("has(self.secretRef) || has(self.aws)")
    .message("secretRef is required, except for AWS_MSK_IAM")))]
#[cfg_attr(feature = "kube", x_kube(validation = Rule::new("!(has(self.oauth) || has(self.extensions)) || self.mechanism == 'OAUTHBEARER'")
    .message("oauth and extensions are only for OAUTHBEARER")))]
pub struct MirrorSourceSasl {
    /// The SASL mechanism. Only SCRAM works without `tls` by default.
    pub mechanism: SaslMechanism,
    /// Secret with the keys `username` and `password`, or with `token` for OAUTHBEARER. The Secret of a Tidemill User has all three.
    /// With `oauth`, the key is `clientSecret`. AWS_MSK_IAM takes `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and uses the pod's
    /// identity if there is no Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_ref: Option<LocalRef>,
    /// The user's name, for a Secret that has only the password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 256)))]
    pub username: Option<String>,
    /// Requests the tokens for OAUTHBEARER from an issuer, with client credentials.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oauth: Option<MirrorSourceOauth>,
    /// Up to 16 SASL extensions for OAUTHBEARER, such as `logicalCluster` and `identityPoolId`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub extensions: BTreeMap<String, String>,
    /// The settings of AWS_MSK_IAM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aws: Option<MirrorSourceAws>,
    /// Allows PLAIN and OAUTHBEARER without `tls`. Anyone on the network can then read the password or token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_plaintext: bool,
}

/// An OAuth client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MirrorSourceOauth {
    /// The issuer's token endpoint.
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^https://"), length(max = 2_048)))]
    pub token_url: String,
    /// The client's ID.
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 256)))]
    pub client_id: String,
    /// Scopes to request, separated by spaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 1_024)))]
    pub scope: Option<String>,
    /// Audience to request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "kube", schemars(length(min = 1, max = 1_024)))]
    pub audience: Option<String>,
    /// ConfigMap with the issuer's CA certificates. Defaults to the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<CaRef>,
}

/// The IAM login at Amazon MSK.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct MirrorSourceAws {
    /// The region of the MSK cluster.
    #[cfg_attr(feature = "kube", schemars(regex(pattern = "^[-a-z0-9]+$"), length(min = 1, max = 32)))]
    pub region: String,
    /// The IAM role for IRSA, which is set on the ServiceAccount CLUSTER-broker. Omit it for EKS Pod Identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(
        feature = "kube",
        schemars(regex(pattern = "^arn:[-a-z]+:iam::[0-9]+:role/[!-~]+$"), length(max = 2_048))
    )]
    pub role_arn: Option<String>,
}

/// A SASL mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
pub enum SaslMechanism {
    /// SCRAM with SHA-256.
    #[serde(rename = "SCRAM-SHA-256")]
    ScramSha256,
    /// SCRAM with SHA-512.
    #[serde(rename = "SCRAM-SHA-512")]
    ScramSha512,
    /// A password.
    #[serde(rename = "PLAIN")]
    Plain,
    /// A token.
    #[serde(rename = "OAUTHBEARER")]
    OauthBearer,
    /// The IAM login of Amazon MSK.
    #[serde(rename = "AWS_MSK_IAM")]
    AwsMskIam,
}

/// Where brokers may connect to reach a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct MirrorSourceEgress {
    /// Address ranges, such as 10.0.0.0/8. Defaults to all addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 64), inner(length(min = 1, max = 43))))]
    pub cidrs: Vec<String>,
    /// TCP ports that the source's brokers use besides those in `bootstrapServers`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 256), inner(range(min = 1, max = 65_535))))]
    pub ports: Vec<i32>,
    /// Address ranges of the OAuth issuer or of AWS STS. Defaults to all addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "kube", schemars(length(max = 64), inner(length(min = 1, max = 43))))]
    pub login_cidrs: Vec<String>,
}
