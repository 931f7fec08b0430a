//! `up --mirror-from`: a source for the brokers, and a mirror of it.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value, json};
use tidemill_broker::BrokerConfig;
use tidemill_cli_common::{
    connect::failed,
    error::{CliError, unreadable},
    output,
    patterns::Names,
};
use tidemill_client::{Client, v1};
use tidemill_types::{mirror::check_patterns, user::NamePattern};

use super::args::Setting;

/// The broker key that lists the sources.
const SOURCES: &str = "mirror-sources";
const OAUTH: &str = "OAUTHBEARER";

/// The flags of mirroring.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Mirroring")]
pub(crate) struct MirrorArgs {
    /// Copy the topics and consumer groups of the Kafka or Tidemill cluster at these Kafka addresses, with their offsets. The source is
    /// never changed. Give it at every start. [default: none]
    #[arg(long, value_name = "HOST:PORT[,HOST:PORT]", value_delimiter = ',')]
    mirror_from: Vec<String>,
    /// Name of the mirror and of its source.
    #[arg(long, value_name = "NAME", default_value = "default", requires = "mirror_from")]
    mirror_name: String,
    /// Topics to copy, as names or prefixes that end in *. Comma-separated or repeated. [default: all for a new mirror]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', requires = "mirror_from")]
    mirror_topics: Vec<String>,
    /// Consumer groups and queues whose positions are copied. An empty value selects none. [default: all for a new mirror]
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', requires = "mirror_from")]
    mirror_groups: Vec<String>,
    /// Connect to the source with TLS. The next four options imply it.
    #[arg(long, requires = "mirror_from")]
    mirror_tls: bool,
    /// CA certificates of the source. [default: those of the system]
    #[arg(long, value_name = "FILE", requires = "mirror_from")]
    mirror_ca_file: Option<PathBuf>,
    /// Client certificate to show to the source. [default: none]
    #[arg(long, value_name = "FILE", requires_all = ["mirror_from", "mirror_key_file"])]
    mirror_cert_file: Option<PathBuf>,
    /// Private key of that certificate. [default: none]
    #[arg(long, value_name = "FILE", requires_all = ["mirror_from", "mirror_cert_file"])]
    mirror_key_file: Option<PathBuf>,
    /// The name that the certificates of the source's brokers must have. [default: each broker's own address]
    #[arg(long, value_name = "NAME", requires = "mirror_from")]
    mirror_tls_server_name: Option<String>,
    /// SASL mechanism. PLAIN and OAUTHBEARER need TLS. [default: SCRAM-SHA-512 with a password, OAUTHBEARER with a token]
    #[arg(long, value_name = "MECHANISM", value_parser = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", OAUTH], requires = "mirror_from")]
    mirror_sasl: Option<String>,
    /// User name at the source. [default: none]
    #[arg(long, value_name = "NAME", requires_all = ["mirror_from", "mirror_password_file"])]
    mirror_username: Option<String>,
    /// File with that user's password. Changes apply to the next connection. [default: none]
    #[arg(long, value_name = "FILE", requires_all = ["mirror_from", "mirror_username"])]
    mirror_password_file: Option<PathBuf>,
    /// File with a token for OAUTHBEARER. Changes apply to the next connection. [default: none]
    #[arg(long, value_name = "FILE", requires = "mirror_from", conflicts_with_all = ["mirror_username", "mirror_password_file"])]
    mirror_token_file: Option<PathBuf>,
}

/// A broker starts without these files, but here a missing one is most likely a typing mistake.
fn existing(path: Option<&Path>) -> Result<Option<String>, CliError> {
    let Some(path) = path else { return Ok(None) };
    let absolute = std::fs::metadata(path).and_then(|_| std::path::absolute(path));
    Ok(Some(absolute.map_err(|e| unreadable(path, &e))?.display().to_string()))
}

/// A list without the empty value that stands for none.
fn patterns(given: &[String]) -> Vec<String> {
    given.iter().filter(|pattern| !pattern.is_empty()).cloned().collect()
}

/// Runs the brokers' check of a source, and names the flag that it refuses.
fn check_source(source: &Value) -> Result<(), CliError> {
    let mut config = BrokerConfig::default();
    let parsed = serde_json::from_value(source.clone());
    config.mirror_sources.push(parsed.map_err(|e| CliError::usage("invalid --mirror-from", e.to_string()))?);
    let error = config.check().err().map(|error| error.to_string()).unwrap_or_default();
    for (key, flag) in [(": name: ", "--mirror-name"), (": bootstrap-servers: ", "--mirror-from")] {
        if let Some((_, why)) = error.rsplit_once(key) {
            return Err(CliError::usage(format!("invalid {flag}"), why.to_owned()));
        }
    }
    Ok(())
}

impl MirrorArgs {
    pub(super) fn is_set(&self) -> bool {
        !self.mirror_from.is_empty()
    }

    fn tls(&self) -> Result<Option<Value>, CliError> {
        let keys = [
            ("ca-file", existing(self.mirror_ca_file.as_deref())?),
            ("certificate-file", existing(self.mirror_cert_file.as_deref())?),
            ("key-file", existing(self.mirror_key_file.as_deref())?),
            ("server-name", self.mirror_tls_server_name.clone()),
        ];
        let is_on = self.mirror_tls || keys.iter().any(|(_, value)| value.is_some());
        Ok(is_on.then(|| keys.into_iter().collect()))
    }

    fn sasl(&self, has_tls: bool) -> Result<Option<Value>, CliError> {
        let password = existing(self.mirror_password_file.as_deref())?;
        let token = existing(self.mirror_token_file.as_deref())?;
        let implied = password.as_ref().map(|_| "SCRAM-SHA-512").or(token.as_ref().map(|_| OAUTH));
        let Some(mechanism) = self.mirror_sasl.as_deref().or(implied) else { return Ok(None) };
        let (has_secret, flags) = match mechanism {
            OAUTH => (token.is_some(), "--mirror-token-file"),
            _ => (password.is_some(), "--mirror-username and --mirror-password-file"),
        };
        if !has_secret {
            return Err(CliError::usage("invalid --mirror-sasl", format!("{mechanism} needs {flags}")));
        }
        if !has_tls && !mechanism.starts_with("SCRAM") {
            let why = format!("{mechanism} sends its secret to the source, and needs --mirror-tls");
            return Err(CliError::usage("invalid --mirror-sasl", why));
        }
        let user = &self.mirror_username;
        Ok(Some(
            json!({"mechanism": mechanism, "username": user, "password-file": password, "token-file": token}),
        ))
    }

    /// The brokers' key that describes the source. The brokers' own check of it follows.
    pub(super) fn broker_key(&self, set: &[Setting]) -> Result<Option<(String, String)>, CliError> {
        if !self.is_set() {
            return Ok(None);
        }
        if set.iter().any(|setting| setting.key == SOURCES) {
            return Err(CliError::usage(
                "invalid --set",
                "mirror-sources cannot be combined with --mirror-from",
            )
            .help("list every source in --set, and create the mirrors with `tidemill mirror create`"));
        }
        let least_topics = usize::from(!self.mirror_topics.is_empty());
        for (flag, given, least) in [
            ("--mirror-topics", &self.mirror_topics, least_topics),
            ("--mirror-groups", &self.mirror_groups, 0),
        ] {
            let parsed: Vec<NamePattern> =
                patterns(given).iter().map(|text| NamePattern::parse(text)).collect();
            check_patterns(flag, &parsed, least).map_err(|e| {
                CliError::usage(format!("invalid {flag} {}", e.found), format!("expected {}", e.allowed))
            })?;
        }
        Names::Topics.warn(&self.mirror_topics);
        Names::Groups.warn(&self.mirror_groups);
        let tls = self.tls()?;
        let sasl = self.sasl(tls.is_some())?;
        let source = json!({"name": self.mirror_name, "bootstrap-servers": self.mirror_from, "tls": tls, "sasl": sasl});
        check_source(&source)?;
        Ok(Some((SOURCES.to_owned(), json!([source]).to_string())))
    }

    /// Creates the mirror, unless manifests have one for this source. An existing mirror keeps what the flags do not name.
    pub(super) async fn start(&self, client: &Client, quiet: bool) -> Result<(), CliError> {
        if !self.is_set() {
            return Ok(());
        }
        let (mirrors, name) = (client.mirrors(), &self.mirror_name);
        let listed = mirrors.list().await.map_err(|e| failed(&e))?;
        let all: Vec<v1::Mirror> = listed.into_iter().filter_map(|status| status.mirror).collect();
        let declared = all.iter().find(|mirror| {
            mirror.claim.is_some() && mirror.config.as_ref().is_some_and(|config| config.source == *name)
        });
        let used = if let Some(declared) = declared {
            if !self.mirror_topics.is_empty() || !self.mirror_groups.is_empty() {
                output::note(
                    "warning: --mirror-topics and --mirror-groups are ignored, because a manifest manages the mirror",
                );
            }
            &declared.name
        } else {
            let stored =
                all.iter().find(|mirror| mirror.name == *name).and_then(|mirror| mirror.config.clone());
            let config = Some(self.config(stored.unwrap_or_default()));
            let request = v1::ApplyMirrorRequest { name: name.clone(), config, ..Default::default() };
            mirrors.apply(request).await.map_err(|e| failed(&e))?;
            name
        };
        if !quiet {
            let from = self.mirror_from.join(", ");
            output::note(&format!(
                "mirror {used} copies from {from}; `tidemill mirror describe {used}` shows its state"
            ));
        }
        Ok(())
    }

    fn config(&self, mut config: v1::MirrorConfig) -> v1::MirrorConfig {
        config.source.clone_from(&self.mirror_name);
        for (filter, given) in
            [(&mut config.topics, &self.mirror_topics), (&mut config.groups, &self.mirror_groups)]
        {
            if !given.is_empty() {
                filter.get_or_insert_default().include = patterns(given);
            }
        }
        config
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use tidemill_runtime::config::Layers;

    use super::*;
    use crate::args::{Cli, Command};

    /// The source as a broker reads it. Nothing is connected.
    fn source(flags: &str) -> Result<Value, String> {
        let line = format!("tidemill up --mirror-from 127.0.0.1:1,127.0.0.1:2 {flags}");
        let cli = Cli::try_parse_from(line.split_whitespace()).map_err(|e| e.to_string())?;
        let Command::Up(args) = cli.command else { panic!("not up") };
        let (key, value) = args.mirror.broker_key(&args.settings()).map_err(|e| e.to_string())?.unwrap();
        let mut layers = Layers::new(&BrokerConfig::default()).unwrap();
        layers.flag(&key, &value).unwrap();
        let config = layers.build::<BrokerConfig>().unwrap();
        config.check().unwrap();
        Ok(serde_json::to_value(&config.mirror_sources[0]).unwrap())
    }

    #[test]
    fn the_flags_become_a_source() {
        let plain = json!({"name": "default", "bootstrap-servers": ["127.0.0.1:1", "127.0.0.1:2"]});
        assert_eq!(source(""), Ok(plain));
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().display().to_string();
        let secure =
            source(&format!("--mirror-ca-file {path} --mirror-username u --mirror-password-file {path}"))
                .unwrap();
        assert_eq!(secure["tls"]["ca-file"], path.as_str());
        assert_eq!(secure["sasl"]["mechanism"], "SCRAM-SHA-512");
        let token = source(&format!("--mirror-tls --mirror-token-file {path}")).unwrap();
        assert_eq!(token["sasl"]["mechanism"], "OAUTHBEARER");

        for (flags, expected) in [
            (format!("--mirror-token-file {path}"), "needs --mirror-tls"),
            ("--mirror-sasl SCRAM-SHA-256".to_owned(), "needs --mirror-username"),
            (format!("--mirror-ca-file {path}.absent"), ".absent"),
            ("--mirror-from no-port".to_owned(), "invalid --mirror-from"),
            ("--mirror-name a/b".to_owned(), "invalid --mirror-name"),
            ("--mirror-topics a*b".to_owned(), "invalid --mirror-topics"),
            ("--set broker.mirror-sources=[]".to_owned(), "cannot be combined"),
        ] {
            let error = source(&flags).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
