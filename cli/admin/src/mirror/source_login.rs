//! The flags for TLS and the login at a source. `up` shares them with the commands that connect to a source themselves.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use clap::Args;
use tidemill_auth::login::{MskLogin, OauthLogin};
use tidemill_cli_common::error::{CliError, unreadable};
use tidemill_kafka_client::config::{SaslMechanism, SourceConfig, SourceSasl, SourceTls};

/// The command that includes these flags has the source's addresses in an argument with the ID `mirror_from`.
#[derive(Clone, Debug, Args)]
#[group(requires = "mirror_from")]
pub struct SourceLoginArgs {
    /// Connect to the source with TLS. The next five options and --mirror-aws-region imply it.
    #[arg(long)]
    mirror_tls: bool,
    /// CA certificates of the source. [default: those of the system]
    #[arg(long, value_name = "FILE")]
    mirror_ca_file: Option<PathBuf>,
    /// The certificates of all the source's brokers, to trust instead of a CA. Their names are not checked. [default: none]
    #[arg(long, value_name = "FILE", conflicts_with = "mirror_ca_file")]
    mirror_pinned_file: Option<PathBuf>,
    /// Client certificate to show to the source. [default: none]
    #[arg(long, value_name = "FILE", requires = "mirror_key_file")]
    mirror_cert_file: Option<PathBuf>,
    /// Private key of that certificate. [default: none]
    #[arg(long, value_name = "FILE", requires = "mirror_cert_file")]
    mirror_key_file: Option<PathBuf>,
    /// The name that the certificates of the source's brokers must have. [default: each broker's own address]
    #[arg(long, value_name = "NAME")]
    mirror_tls_server_name: Option<String>,
    /// SASL mechanism. [default: SCRAM-SHA-512 with a password, OAUTHBEARER with a token or an issuer, AWS_MSK_IAM with a region]
    #[arg(long, value_name = "MECHANISM", value_parser = SaslMechanism::ALL.map(SaslMechanism::name))]
    mirror_sasl: Option<String>,
    /// Allow PLAIN and OAUTHBEARER without TLS. Anyone on the network can then read the password or token.
    #[arg(long)]
    mirror_allow_plaintext: bool,
    /// User name at the source. [default: none]
    #[arg(long, value_name = "NAME", requires = "mirror_password_file")]
    mirror_username: Option<String>,
    /// File with that user's password. Changes apply to the next connection. [default: none]
    #[arg(long, value_name = "FILE", requires = "mirror_username", group = "mirror_secret")]
    mirror_password_file: Option<PathBuf>,
    /// File with a token for OAUTHBEARER. Changes apply to the next connection. [default: none]
    #[arg(long, value_name = "FILE", group = "mirror_secret")]
    mirror_token_file: Option<PathBuf>,
    /// Token endpoint of an OAuth issuer, from which tokens are requested with client credentials. [default: none]
    #[arg(long, value_name = "URL", group = "mirror_secret", requires_all = ["mirror_oauth_client_id", "mirror_oauth_client_secret_file"])]
    mirror_oauth_token_url: Option<String>,
    /// Client ID at that issuer. [default: none]
    #[arg(long, value_name = "ID")]
    mirror_oauth_client_id: Option<String>,
    /// File with that client's secret. [default: none]
    #[arg(long, value_name = "FILE")]
    mirror_oauth_client_secret_file: Option<PathBuf>,
    /// Scopes to request, separated by spaces. [default: none]
    #[arg(long, value_name = "TEXT")]
    mirror_oauth_scope: Option<String>,
    /// Audience to request. [default: none]
    #[arg(long, value_name = "TEXT")]
    mirror_oauth_audience: Option<String>,
    /// CA certificates of the issuer. [default: those of the system]
    #[arg(long, value_name = "FILE")]
    mirror_oauth_ca_file: Option<PathBuf>,
    /// SASL extension for OAUTHBEARER, such as logicalCluster=lkc-123. Can be repeated. [default: none]
    #[arg(long, value_name = "NAME=VALUE")]
    mirror_sasl_extension: Vec<String>,
    /// Log in to Amazon MSK in this region with IAM. AWS's variables supply keys, IRSA or EKS Pod Identity. [default: none]
    #[arg(long, value_name = "REGION", group = "mirror_secret")]
    mirror_aws_region: Option<String>,
}

/// A broker starts without these files, but here a missing one is most likely a typing mistake.
pub(super) fn existing(flag: &str, path: Option<&Path>) -> Result<Option<PathBuf>, CliError> {
    let absolute = |path| {
        std::fs::metadata(path)
            .and_then(|_| std::path::absolute(path))
            .map_err(|e| unreadable(path, &e).help(format!("check {flag}")))
    };
    path.map(absolute).transpose()
}

impl SourceLoginArgs {
    /// The validated source at `servers`, which are the values of `servers_flag`.
    ///
    /// # Errors
    /// A flag is invalid, or a file is missing.
    pub fn config(
        &self,
        name: &str,
        servers: &[String],
        servers_flag: &str,
    ) -> Result<SourceConfig, CliError> {
        let tls = self.tls()?;
        let sasl = self.sasl(tls.is_some())?;
        let config = SourceConfig {
            name: name.to_owned(),
            bootstrap_servers: servers.to_vec(),
            tls,
            sasl,
            schema_registry: None,
        };
        let Err(error) = config.check() else { return Ok(config) };
        let flags = [
            ("name: ", "--mirror-name"),
            ("bootstrap-servers: ", servers_flag),
            ("sasl.extensions: ", "--mirror-sasl-extension"),
            ("sasl.oauth: ", "--mirror-oauth option"),
            ("sasl.aws: invalid region: ", "--mirror-aws-region"),
        ];
        let named = flags.into_iter().find_map(|(key, flag)| Some((flag, error.strip_prefix(key)?)));
        let (flag, why) = named.unwrap_or(("source", &error));
        Err(CliError::usage(format!("invalid {flag}"), why))
    }

    fn tls(&self) -> Result<Option<SourceTls>, CliError> {
        let tls = SourceTls {
            ca_file: existing("--mirror-ca-file", self.mirror_ca_file.as_deref())?,
            pinned_file: existing("--mirror-pinned-file", self.mirror_pinned_file.as_deref())?,
            certificate_file: existing("--mirror-cert-file", self.mirror_cert_file.as_deref())?,
            key_file: existing("--mirror-key-file", self.mirror_key_file.as_deref())?,
            server_name: self.mirror_tls_server_name.clone(),
        };
        Ok((self.mirror_tls || self.mirror_aws_region.is_some() || tls != SourceTls::default())
            .then_some(tls))
    }

    fn sasl(&self, has_tls: bool) -> Result<Option<SourceSasl>, CliError> {
        let (oauth, extensions) = (self.oauth()?, self.extensions()?);
        let Some(mechanism) = self.mechanism()? else {
            if self.mirror_allow_plaintext || !extensions.is_empty() {
                let why = "--mirror-allow-plaintext and --mirror-sasl-extension need a password, a token or an issuer";
                return Err(CliError::usage("invalid source", why));
            }
            return Ok(None);
        };
        if mechanism.sends_secret() && !has_tls && !self.mirror_allow_plaintext {
            let why = format!("{} sends its secret to the source, and needs --mirror-tls", mechanism.name());
            return Err(CliError::usage("invalid --mirror-sasl", why)
                .help("if the source has no TLS and you trust the network, add --mirror-allow-plaintext"));
        }
        Ok(Some(SourceSasl {
            username: self.mirror_username.clone(),
            password_file: existing("--mirror-password-file", self.mirror_password_file.as_deref())?,
            token_file: existing("--mirror-token-file", self.mirror_token_file.as_deref())?,
            oauth,
            extensions,
            aws: self.mirror_aws_region.clone().map(|region| MskLogin { region, ..MskLogin::default() }),
            allow_plaintext: self.mirror_allow_plaintext,
            ..SourceSasl::new(mechanism)
        }))
    }

    fn mechanism(&self) -> Result<Option<SaslMechanism>, CliError> {
        use SaslMechanism::{AwsMskIam, OauthBearer, ScramSha512};
        let missing = |mechanism| match mechanism {
            OauthBearer => (self.mirror_token_file.is_none() && self.mirror_oauth_token_url.is_none())
                .then_some("--mirror-token-file or --mirror-oauth-token-url"),
            AwsMskIam => self.mirror_aws_region.is_none().then_some("--mirror-aws-region"),
            _ => {
                self.mirror_password_file.is_none().then_some("--mirror-username and --mirror-password-file")
            }
        };
        let Some(named) =
            SaslMechanism::ALL.into_iter().find(|m| Some(m.name()) == self.mirror_sasl.as_deref())
        else {
            return Ok([ScramSha512, OauthBearer, AwsMskIam].into_iter().find(|m| missing(*m).is_none()));
        };
        match missing(named) {
            Some(flags) => {
                Err(CliError::usage("invalid --mirror-sasl", format!("{} needs {flags}", named.name())))
            }
            None => Ok(Some(named)),
        }
    }

    fn oauth(&self) -> Result<Option<OauthLogin>, CliError> {
        let login = OauthLogin {
            token_url: String::new(),
            client_id: self.mirror_oauth_client_id.clone().unwrap_or_default(),
            client_secret_file: existing(
                "--mirror-oauth-client-secret-file",
                self.mirror_oauth_client_secret_file.as_deref(),
            )?
            .unwrap_or_default(),
            scope: self.mirror_oauth_scope.clone(),
            audience: self.mirror_oauth_audience.clone(),
            ca_file: existing("--mirror-oauth-ca-file", self.mirror_oauth_ca_file.as_deref())?,
        };
        match self.mirror_oauth_token_url.clone() {
            Some(token_url) => Ok(Some(OauthLogin { token_url, ..login })),
            None if login == OauthLogin::default() => Ok(None),
            None => {
                Err(CliError::usage("invalid --mirror-oauth option", "it needs --mirror-oauth-token-url"))
            }
        }
    }

    fn extensions(&self) -> Result<BTreeMap<String, String>, CliError> {
        let invalid = |why| CliError::usage("invalid --mirror-sasl-extension", why);
        let mut extensions = BTreeMap::new();
        for text in &self.mirror_sasl_extension {
            let (name, value) =
                text.split_once('=').ok_or_else(|| invalid(format!("{text:?} is not NAME=VALUE")))?;
            if extensions.insert(name.to_owned(), value.to_owned()).is_some() {
                return Err(invalid(format!("{name:?} is given twice")));
            }
        }
        Ok(extensions)
    }
}
