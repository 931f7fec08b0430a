//! Chooses the source for a command that connects to it from this process.

use std::path::PathBuf;

use clap::Args;
use serde_json::Value;
use tidemill_cli_common::error::CliError;
use tidemill_kafka_client::config::{self, SourceConfig};
use tidemill_runtime::config::read_file;

use super::{SourceLoginArgs, SourceRegistryArgs};

/// The operator sets it in a broker's container.
const VARIABLE: &str = "TIDEMILL_MIRROR_SOURCES";
const HELP: &str =
    "give --from HOST:PORT, or use a configured source: in a broker's pod, or with --broker-config FILE";

/// A source, by its address or by its name in a broker's configuration.
#[derive(Clone, Debug, Args)]
pub struct SourceArgs {
    /// Kafka addresses of the source. The --mirror options set TLS and the login. [default: none]
    #[arg(long = "from", value_name = "HOST:PORT[,HOST:PORT]", value_delimiter = ',')]
    mirror_from: Vec<String>,
    /// A source in the brokers' mirror-sources, instead of --from. It is read from TIDEMILL_MIRROR_SOURCES, which a broker's pod has,
    /// or from --broker-config. [default: none]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["mirror_from", "SourceLoginArgs", "SourceRegistryArgs"])]
    source: Option<String>,
    /// A broker's configuration file with mirror-sources. [default: none]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["mirror_from", "SourceLoginArgs", "SourceRegistryArgs"])]
    broker_config: Option<PathBuf>,
    #[command(flatten)]
    login: SourceLoginArgs,
    #[command(flatten)]
    registry: SourceRegistryArgs,
}

impl SourceArgs {
    /// Whether `--from` or `--source` is given.
    #[must_use]
    pub fn is_set(&self) -> bool {
        !self.mirror_from.is_empty() || self.source.is_some()
    }

    /// The validated source.
    ///
    /// # Errors
    /// None is given, or it is unknown or invalid.
    pub fn config(&self) -> Result<SourceConfig, CliError> {
        if !self.is_set() {
            return Err(CliError::usage("no source is given", "expected --from or --source").help(HELP));
        }
        self.config_or("source")
    }

    /// As [`Self::config`], with a default for `--source`.
    ///
    /// # Errors
    /// The source is unknown or invalid.
    pub fn config_or(&self, default: &str) -> Result<SourceConfig, CliError> {
        if !self.mirror_from.is_empty() {
            return self.registry.add_to(self.login.config(default, &self.mirror_from, "--from")?);
        }
        let name = self.source.as_deref().unwrap_or(default);
        let failed = |why: String| CliError::usage(format!("cannot use source {name:?}"), why).help(HELP);
        let sources = self.configured().map_err(failed)?;
        let names: Vec<&str> = sources.iter().map(|source| source.name.as_str()).collect();
        match sources.iter().find(|source| source.name == name) {
            Some(source) => source.check().map(|()| source.clone()).map_err(failed),
            None if names.is_empty() => {
                Err(failed("this command has no mirror-sources to read it from".to_owned()))
            }
            None => Err(failed(format!("mirror-sources has only {names:?}"))),
        }
    }

    /// The other keys of a broker's file are not validated.
    fn configured(&self) -> Result<Vec<SourceConfig>, String> {
        let given = match &self.broker_config {
            Some(file) => read_file(file).map_err(|e| e.to_string())?.remove(config::KEY),
            None => std::env::var_os(VARIABLE).map(|text| Value::from(text.to_string_lossy())),
        };
        config::parse(given.unwrap_or_default()).map_err(|why| format!("invalid {}: {why}", config::KEY))
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    /// Nothing is connected.
    fn source(flags: &str) -> Result<SourceConfig, String> {
        let command = SourceArgs::augment_args(Command::new("check").no_binary_name(true));
        let matches = command.try_get_matches_from(flags.split_whitespace()).map_err(|e| e.to_string())?;
        SourceArgs::from_arg_matches(&matches).unwrap().config().map_err(|e| e.to_string())
    }

    #[test]
    fn a_login_belongs_to_an_address_and_no_flag_is_ignored() {
        let msk = source("--from a:1,b:2 --mirror-aws-region eu-west-1").unwrap();
        assert_eq!((msk.bootstrap_servers.len(), msk.tls.is_some()), (2, true));
        for (flags, expected) in [
            ("", "expected --from or --source"),
            ("--from a", "invalid --from"),
            ("--mirror-tls", "--from"),
            ("--source old --from a:1", "cannot be used with"),
            ("--source old --mirror-tls", "cannot be used with"),
            ("--from a:1 --mirror-aws-region r --mirror-token-file t", "cannot be used with"),
            ("--from a:1 --mirror-aws-region a/b", "invalid --mirror-aws-region"),
            ("--from a:1 --mirror-sasl AWS_MSK_IAM", "needs --mirror-aws-region"),
            ("--from a:1 --mirror-oauth-scope s", "needs --mirror-oauth-token-url"),
            ("--from a:1 --mirror-sasl-extension a=b", "need a password"),
            ("--from a:1 --mirror-sasl-extension a", "NAME=VALUE"),
            ("--from a:1 --mirror-sasl-extension a=b --mirror-sasl-extension a=c", "twice"),
        ] {
            let error = source(flags).unwrap_err();
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }
}
