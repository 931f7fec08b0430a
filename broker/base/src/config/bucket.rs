//! The bucket's part of a broker's configuration.

use tidemill_offload::{Location, StoreConfig};

use super::{BrokerConfig, ConfigError};
use crate::limits;

/// The smallest cache that has room for a few blocks.
const MIN_CACHE_BYTES: u64 = 4 << 20;
/// The longest path on Linux, because `tidemill up` uses its data directory.
const MAX_SITE_BYTES: usize = 4_096;

fn location(key: &'static str, text: Option<&str>) -> Result<Option<Location>, ConfigError> {
    let parsed = text.filter(|text| !text.is_empty()).map(str::parse::<Location>).transpose();
    parsed.map_err(|e| ConfigError { key, why: e.to_string() })
}

impl BrokerConfig {
    /// The prefix that the cluster writes to.
    ///
    /// # Errors
    /// `offload` is not a location.
    pub fn offload_location(&self) -> Result<Option<Location>, ConfigError> {
        location("offload", self.offload.as_deref())
    }

    /// The prefix that the cluster is restored from.
    ///
    /// # Errors
    /// `restore-from` is not a location.
    pub fn restore_location(&self) -> Result<Option<Location>, ConfigError> {
        location("restore-from", self.restore_from.as_deref())
    }

    /// How to reach both, with the credentials in this process's environment.
    #[must_use]
    pub fn store_config(&self) -> StoreConfig {
        StoreConfig {
            endpoint: self.offload_endpoint.clone().filter(|text| !text.is_empty()),
            region: self.offload_region.clone().filter(|text| !text.is_empty()),
            credentials: self.offload_credentials,
            ca_file: self.offload_ca_file.as_ref().filter(|text| !text.is_empty()).map(Into::into),
            kms_key: self.offload_kms_key.clone().filter(|text| !text.is_empty()),
            checksums: self.offload_checksums,
            env: StoreConfig::process_env(),
            upload_bytes_per_second: self.offload_bytes_per_second,
        }
    }
}

pub(super) fn check(config: &BrokerConfig) -> Result<(), ConfigError> {
    let refuse = |key, why: String| Err(ConfigError { key, why });
    if let (Some(own), Some(source)) = (config.offload_location()?, config.restore_location()?)
        && own.overlaps(&source)
    {
        let why = format!("{own} overlaps restore-from; a restored cluster needs a new prefix of its own");
        return refuse("offload", why);
    }
    if let Some(Err(e)) = config.store_config().endpoint.as_deref().map(StoreConfig::check_endpoint) {
        return refuse("offload-endpoint", e.to_string());
    }
    if let Some(Err(e)) = config.store_config().kms_key.as_deref().map(StoreConfig::check_kms_key) {
        return refuse("offload-kms-key", e.to_string());
    }
    if config.offload_site.as_ref().is_some_and(|site| site.len() > MAX_SITE_BYTES) {
        return refuse("offload-site", format!("expected at most {MAX_SITE_BYTES} bytes"));
    }
    if !(100..=limits::MAX_MS).contains(&config.offload_catalog_ms) {
        return refuse("offload-catalog-ms", format!("expected 100 to {}", limits::MAX_MS));
    }
    if !(1_000..=limits::MAX_MS).contains(&config.offload_max_wait_ms) {
        return refuse("offload-max-wait-ms", format!("expected 1000 to {}", limits::MAX_MS));
    }
    if config.offload_deletion_lag_ms > limits::MAX_MS {
        return refuse("offload-deletion-lag-ms", format!("expected 0 to {}", limits::MAX_MS));
    }
    if (1..MIN_CACHE_BYTES).contains(&config.offload_cache_bytes) || config.offload_cache_bytes > 1 << 40 {
        return refuse("offload-cache-bytes", "expected 4 MiB to 1 TiB, or 0 for the default".to_owned());
    }
    if (1..1 << 10).contains(&config.offload_bytes_per_second) {
        return refuse("offload-bytes-per-second", "expected at least 1 KiB, or 0 for no limit".to_owned());
    }
    Ok(())
}
