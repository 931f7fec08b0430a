//! How to reach a store.

use std::{collections::BTreeMap, fmt, path::PathBuf, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::StoreError;

/// Where the credentials come from. There is no fallback from one source to another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CredentialSource {
    /// Keys in the provider's usual environment variables.
    #[default]
    Env,
    /// A token file that Kubernetes projects into the pod: IRSA, EKS Pod Identity or Azure Workload Identity.
    WorkloadIdentity,
    /// The machine's metadata service. This includes GKE Workload Identity.
    Instance,
}

impl FromStr for CredentialSource {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "env" => Ok(Self::Env),
            "workload-identity" => Ok(Self::WorkloadIdentity),
            "instance" => Ok(Self::Instance),
            _ => Err("expected env, workload-identity or instance".to_owned()),
        }
    }
}

/// Whether uploads to S3 carry a SHA-256 checksum. A bucket with Object Lock requires one, and some compatible stores mishandle it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Checksums {
    /// Once the store has refused an upload for the lack of one.
    #[default]
    Auto,
    /// From the first upload on.
    Always,
    /// Even if the store asks for one.
    Never,
}

/// The settings that all locations of a cluster share.
#[derive(Clone, Default)]
pub struct StoreConfig {
    /// URL of a compatible service.
    pub endpoint: Option<String>,
    /// Region of an S3 bucket.
    pub region: Option<String>,
    /// Where the credentials come from.
    pub credentials: CredentialSource,
    /// CA certificates in PEM form that are trusted besides those of the system. For S3 it defaults to `AWS_CA_BUNDLE`.
    pub ca_file: Option<PathBuf>,
    /// The ID, ARN or alias of the KMS key with which S3 encrypts new objects.
    pub kms_key: Option<String>,
    /// Whether uploads to S3 carry a checksum.
    pub checksums: Checksums,
    /// The environment variables to take credentials from. See [`StoreConfig::process_env`].
    pub env: BTreeMap<String, String>,
    /// Limit on ledger uploads in bytes per second. 0 means no limit. Reading objects back to verify them may use twice as much.
    pub upload_bytes_per_second: u64,
}

impl StoreConfig {
    /// The variables of this process that concern object stores.
    #[must_use]
    pub fn process_env() -> BTreeMap<String, String> {
        std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| ["AWS_", "GOOGLE_", "AZURE_"].iter().any(|p| name.starts_with(p)))
            .collect()
    }

    /// A variable, unless it is empty. Surrounding white space, such as the newline that a Secret often has, is dropped.
    pub(crate) fn var(&self, name: &str) -> Option<&str> {
        self.env.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Checks the name of a KMS key.
    ///
    /// # Errors
    /// [`StoreError::Config`].
    pub fn check_kms_key(key: &str) -> Result<(), StoreError> {
        if (1..=2_048).contains(&key.len()) && key.bytes().all(|b| b.is_ascii_graphic()) {
            return Ok(());
        }
        let expected =
            "the KMS key must be an ID, ARN or alias of 1 to 2048 printable ASCII characters without spaces";
        Err(StoreError::Config(expected.to_owned()))
    }

    /// Checks the URL of an endpoint.
    ///
    /// # Errors
    /// [`StoreError::Config`].
    pub fn check_endpoint(endpoint: &str) -> Result<(), StoreError> {
        let valid = url::Url::parse(endpoint).is_ok_and(|url| {
            matches!(url.scheme(), "http" | "https")
                && endpoint.starts_with(&format!("{}://", url.scheme()))
                && endpoint.bytes().all(|b| b.is_ascii_graphic())
                && url.username().is_empty()
                && url.password().is_none()
                && url.query().is_none()
                && url.fragment().is_none()
        });
        let expected = "the endpoint must be an http:// or https:// URL without a user name or a query";
        if valid { Ok(()) } else { Err(StoreError::Config(expected.to_owned())) }
    }
}

/// Leaves out the variables, which hold secrets.
impl fmt::Debug for StoreConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreConfig")
            .field("endpoint", &self.endpoint)
            .field("region", &self.region)
            .field("credentials", &self.credentials)
            .finish_non_exhaustive()
    }
}
