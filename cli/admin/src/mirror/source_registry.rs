//! The flags for a source's schema registry.

use std::path::PathBuf;

use clap::Args;
use tidemill_auth::login::RegistryLogin;
use tidemill_cli_common::error::CliError;
use tidemill_kafka_client::config::SourceConfig;

use super::source_login::existing;

/// The flags that can fix a registry that cannot be read.
pub(super) const REGISTRY_HELP: &str = "check --mirror-registry; a login needs --mirror-registry-username and \
     --mirror-registry-password-file, or --mirror-registry-token-file; TLS may need --mirror-registry-ca-file and \
     --mirror-registry-cert-file; a login without TLS needs --mirror-registry-allow-plaintext";

/// The command that includes these flags has the source's addresses in an argument with the ID `mirror_from`.
#[derive(Clone, Debug, Args)]
#[group(requires_all = ["mirror_from", "mirror_registry"])]
pub struct SourceRegistryArgs {
    /// Address of the source's schema registry, whose schemas are copied with their ids. [default: none]
    #[arg(long, value_name = "URL")]
    mirror_registry: Option<String>,
    /// User name or API key at that registry. [default: none]
    #[arg(long, value_name = "NAME", requires = "mirror_registry_password_file")]
    mirror_registry_username: Option<String>,
    /// File with its password or secret. [default: none]
    #[arg(long, value_name = "FILE", requires = "mirror_registry_username")]
    mirror_registry_password_file: Option<PathBuf>,
    /// File with a bearer token for that registry. [default: none]
    #[arg(long, value_name = "FILE", conflicts_with = "mirror_registry_username")]
    mirror_registry_token_file: Option<PathBuf>,
    /// CA certificates of that registry. [default: those of the system]
    #[arg(long, value_name = "FILE")]
    mirror_registry_ca_file: Option<PathBuf>,
    /// Client certificate to show to it. [default: none]
    #[arg(long, value_name = "FILE", requires = "mirror_registry_key_file")]
    mirror_registry_cert_file: Option<PathBuf>,
    /// Private key of that certificate. [default: none]
    #[arg(long, value_name = "FILE", requires = "mirror_registry_cert_file")]
    mirror_registry_key_file: Option<PathBuf>,
    /// Allow that registry's password or token without TLS.
    #[arg(long)]
    mirror_registry_allow_plaintext: bool,
}

impl SourceRegistryArgs {
    /// `source` with the validated registry, if one is given.
    ///
    /// # Errors
    /// A flag is invalid, or a file is missing.
    pub fn add_to(&self, source: SourceConfig) -> Result<SourceConfig, CliError> {
        let Some(url) = self.mirror_registry.clone() else { return Ok(source) };
        let login = RegistryLogin {
            url,
            ca_file: existing("--mirror-registry-ca-file", self.mirror_registry_ca_file.as_deref())?,
            certificate_file: existing(
                "--mirror-registry-cert-file",
                self.mirror_registry_cert_file.as_deref(),
            )?,
            key_file: existing("--mirror-registry-key-file", self.mirror_registry_key_file.as_deref())?,
            username: self.mirror_registry_username.clone(),
            username_file: None,
            password_file: existing(
                "--mirror-registry-password-file",
                self.mirror_registry_password_file.as_deref(),
            )?,
            token_file: existing("--mirror-registry-token-file", self.mirror_registry_token_file.as_deref())?,
            allow_plaintext: self.mirror_registry_allow_plaintext,
        };
        login.check().map_err(|why| CliError::usage("invalid --mirror-registry", why).help(REGISTRY_HELP))?;
        Ok(SourceConfig { schema_registry: Some(login), ..source })
    }
}
