//! `up --mirror-from`: a source for the brokers, and a mirror of it.

use clap::Args;
use tidemill_cli_admin::mirror::{SourceLoginArgs, SourceRegistryArgs};
use tidemill_cli_common::{error::CliError, output, patterns::Names};
use tidemill_client::{Client, v1};
use tidemill_types::{mirror::check_patterns, user::NamePattern};

use super::args::Setting;

/// The broker key that lists the sources.
const SOURCES: &str = "mirror-sources";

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
    #[command(flatten)]
    login: SourceLoginArgs,
    #[command(flatten)]
    registry: SourceRegistryArgs,
}

/// A list without the empty value that stands for none.
fn patterns(given: &[String]) -> Vec<String> {
    given.iter().filter(|pattern| !pattern.is_empty()).cloned().collect()
}

impl MirrorArgs {
    pub(super) fn is_set(&self) -> bool {
        !self.mirror_from.is_empty()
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
        let source = self.login.config(&self.mirror_name, &self.mirror_from, "--mirror-from")?;
        let source = self.registry.add_to(source)?;
        let text =
            serde_json::to_string(&[source]).map_err(|e| CliError::usage("invalid source", e.to_string()))?;
        Ok(Some((SOURCES.to_owned(), text)))
    }

    /// Creates the mirror, unless manifests have one for this source. An existing mirror keeps what the flags do not name.
    pub(super) async fn start(&self, client: &Client, quiet: bool) -> Result<(), CliError> {
        if !self.is_set() {
            return Ok(());
        }
        let (mirrors, name) = (client.mirrors(), &self.mirror_name);
        let listed = mirrors.list().await?;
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
            mirrors.apply(request).await?;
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
    use serde_json::{Value, json};
    use tidemill_broker::BrokerConfig;
    use tidemill_runtime::config::Layers;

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
