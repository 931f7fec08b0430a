//! The flags that open a bucket, and its errors.

use clap::Args;
use tidemill_offload::{CredentialSource, Location, Store, StoreConfig, StoreError};

use crate::error::CliError;

/// How to reach a bucket.
#[derive(Clone, Debug, Args)]
pub struct StoreArgs {
    /// URL of an S3-compatible service, such as MinIO. [default: AWS_ENDPOINT_URL, or the provider's own]
    #[arg(long, value_name = "URL", env = "TIDEMILL_OFFLOAD_ENDPOINT")]
    pub offload_endpoint: Option<String>,
    /// Region of an S3 bucket. [default: AWS_REGION, or us-east-1]
    #[arg(long, value_name = "REGION", env = "TIDEMILL_OFFLOAD_REGION")]
    pub offload_region: Option<String>,
    /// Source of the bucket's credentials: env (such as AWS_ACCESS_KEY_ID), workload-identity or instance. [default: env]
    #[arg(long, value_name = "SOURCE", env = "TIDEMILL_OFFLOAD_CREDENTIALS", value_parser = source)]
    pub offload_credentials: Option<String>,
    /// CA certificates of a store with a private CA. [default: AWS_CA_BUNDLE for S3]
    #[arg(long, value_name = "FILE", env = "TIDEMILL_OFFLOAD_CA_FILE")]
    pub offload_ca_file: Option<String>,
}

fn source(text: &str) -> Result<String, String> {
    let text = text.to_ascii_lowercase();
    text.parse::<CredentialSource>().map(|_| text)
}

impl StoreArgs {
    /// How to reach the store, with the credentials in this process's environment.
    #[must_use]
    pub fn config(&self) -> StoreConfig {
        StoreConfig {
            endpoint: self.offload_endpoint.clone(),
            region: self.offload_region.clone(),
            credentials: self.offload_credentials.as_deref().and_then(|s| s.parse().ok()).unwrap_or_default(),
            ca_file: self.offload_ca_file.as_ref().filter(|text| !text.is_empty()).map(Into::into),
            env: StoreConfig::process_env(),
            ..StoreConfig::default()
        }
    }

    /// Opens a prefix for reading.
    pub fn open(&self, location: &Location) -> Result<Store, CliError> {
        Store::open_read_only(&self.config(), location).map_err(|e| store_failed(location, &e))
    }
}

/// A store's error as the user sees it.
pub fn store_failed(location: &Location, error: &StoreError) -> CliError {
    let help = match error {
        StoreError::NoBucket(_) => "create the bucket, or check its name and --offload-endpoint",
        StoreError::Denied(_) => "check the credentials, and that they may get, put, list and delete objects",
        StoreError::PrefixInUse { .. } => {
            "choose another prefix; to get that cluster's data back, add --restore-from with this one"
        }
        StoreError::Unavailable(_) => "check --offload-endpoint, --offload-region and the network",
        _ => "see docs/guides/tiered-storage.md",
    };
    CliError::new(format!("object store {location}"), error.to_string(), error.code()).help(help)
}
