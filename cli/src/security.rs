//! How the CLI verifies brokers and authenticates: flags, variables and the settings of a context.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use clap::Args;
use serde::{Deserialize, Serialize};
use tidemill_client::{ClientTls, Pem, Security};
use tidemill_runtime::net::Dialer;
use tidemill_types::{role::Role, user::Secret};

use crate::{args::Global, error::CliError};

/// The variables of these settings. They are read here and not by clap, so that roles never parse them and help never shows them.
pub(crate) const VARIABLES: [&str; 6] = [
    "TIDEMILL_CA_FILE",
    "TIDEMILL_TOKEN",
    "TIDEMILL_TOKEN_FILE",
    "TIDEMILL_CERT_FILE",
    "TIDEMILL_KEY_FILE",
    "TIDEMILL_TLS_SERVER_NAME",
];

static HAS_CREDENTIALS: AtomicBool = AtomicBool::new(false);

/// The TLS settings and credentials from one source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args, Serialize, Deserialize)]
#[command(next_help_heading = "TLS and credentials")]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ClientSettings {
    /// CA certificates that sign the brokers' certificates. This and each of the next four flags turns TLS on. Also
    /// `TIDEMILL_CA_FILE`. [default: the system's CAs]
    #[arg(long, global = true, value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ca_file: Option<PathBuf>,
    #[arg(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<Secret<String>>,
    /// File with a bearer token. It is read again when it changes. Also `TIDEMILL_TOKEN_FILE`, or the token itself in
    /// `TIDEMILL_TOKEN`. [default: none]
    #[arg(long, global = true, value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token_file: Option<PathBuf>,
    /// Client certificate, with --key-file. Also `TIDEMILL_CERT_FILE`. [default: none]
    #[arg(long, global = true, value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cert_file: Option<PathBuf>,
    /// Private key of the client certificate. Also `TIDEMILL_KEY_FILE`. [default: none]
    #[arg(long, global = true, value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_file: Option<PathBuf>,
    /// Name that every broker's certificate must have. Also `TIDEMILL_TLS_SERVER_NAME`. [default: the broker's host]
    #[arg(long, global = true, value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tls_server_name: Option<String>,
}

/// The settings of the context in use.
#[derive(Clone, Debug)]
pub(crate) struct Saved {
    /// The settings apply only to these servers.
    pub(crate) servers: Vec<String>,
    pub(crate) settings: ClientSettings,
    /// `--context` named it, so it takes precedence over variables.
    pub(crate) is_named: bool,
}

impl ClientSettings {
    fn from_env() -> Self {
        let [ca, token, token_file, certificate, key, name] =
            VARIABLES.map(|name| std::env::var_os(name).filter(|value| !value.is_empty()));
        let text = |value: std::ffi::OsString| value.to_string_lossy().into_owned();
        Self {
            ca_file: ca.map(PathBuf::from),
            token: token.map(text).map(Secret),
            token_file: token_file.map(PathBuf::from),
            cert_file: certificate.map(PathBuf::from),
            key_file: key.map(PathBuf::from),
            tls_server_name: name.map(text),
        }
    }

    /// Fills the gaps from `other`. All credentials come from one source, or a token would override a certificate.
    fn or(self, other: Self) -> Self {
        let has_credentials = self.token.is_some()
            || self.token_file.is_some()
            || self.cert_file.is_some()
            || self.key_file.is_some();
        let ca_file = self.ca_file.clone().or_else(|| other.ca_file.clone());
        let tls_server_name = self.tls_server_name.clone().or_else(|| other.tls_server_name.clone());
        Self { ca_file, tls_server_name, ..if has_credentials { self } else { other } }
    }

    fn merged(global: &Global, variables: Self) -> Result<Self, CliError> {
        let flags = global.client.clone();
        let all = match global.saved.clone().filter(|saved| saved.servers == global.server) {
            Some(saved) if saved.is_named => flags.or(saved.settings).or(variables),
            Some(saved) => flags.or(variables).or(saved.settings),
            None => flags.or(variables),
        };
        if all.token.is_some() && all.token_file.is_some() {
            return Err(CliError::usage("credentials", "both a token and a token file are set")
                .help("unset TIDEMILL_TOKEN or TIDEMILL_TOKEN_FILE"));
        }
        if all.cert_file.is_some() != all.key_file.is_some() {
            return Err(CliError::usage("credentials", "a client certificate needs its key").help(
                "give both --cert-file and --key-file, or both TIDEMILL_CERT_FILE and TIDEMILL_KEY_FILE",
            ));
        }
        Ok(all)
    }

    /// The settings in effect with absolute paths, for a context.
    pub(crate) fn to_save(global: &Global) -> Result<Self, CliError> {
        let mut all = Self::merged(global, Self::from_env())?;
        let paths = [&mut all.ca_file, &mut all.token_file, &mut all.cert_file, &mut all.key_file];
        for path in paths.into_iter().flatten() {
            let absolute = |path: &Path| path.metadata().and_then(|_| std::path::absolute(path));
            *path = absolute(path).map_err(|e| crate::error::unreadable(path, &e))?;
        }
        Ok(all)
    }

    /// The kind of credentials: `token`, `token-file`, `certificate` or `none`.
    pub(crate) fn credentials(&self) -> &'static str {
        match (&self.token, &self.token_file, &self.cert_file) {
            (Some(_), ..) => "token",
            (_, Some(_), _) => "token-file",
            (.., Some(_)) => "certificate",
            _ => "none",
        }
    }
}

/// The TLS settings and credentials of every connection to a broker. Without any, a process with `--tls-dir` uses its role.
pub(crate) fn of(global: &Global) -> Result<Security, CliError> {
    let all = ClientSettings::merged(global, ClientSettings::from_env())?;
    if all == ClientSettings::default() {
        let role = Dialer::to(Role::Broker);
        let is_https = global.server.iter().any(|server| server.starts_with("https://"));
        let security = Security::default();
        return Ok(if is_https && !role.is_encrypted() { security } else { security.dialer(role) });
    }
    HAS_CREDENTIALS.store(all.credentials() != "none", Ordering::Relaxed);
    let security = Security::default().tls(ClientTls {
        ca: all.ca_file.map(Pem::File),
        certificate: all.cert_file.map(Pem::File).zip(all.key_file.map(Pem::File)),
        server_name: all.tls_server_name,
    });
    Ok(match (all.token, all.token_file) {
        (Some(token), _) => security.token(token.0),
        (None, Some(path)) => security.token_file(path),
        (None, None) => security,
    })
}

/// Whether this process has connected as a user, who sees only what its grants allow.
pub(crate) fn has_credentials() -> bool {
    HAS_CREDENTIALS.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Cli;

    fn token(text: &str) -> ClientSettings {
        ClientSettings { token: Some(Secret(text.to_owned())), ..ClientSettings::default() }
    }

    fn merged(flags: &str, is_named: bool, variables: ClientSettings) -> Result<ClientSettings, CliError> {
        let mut global = Cli::parse_from(format!("tidemill version {flags}").split_whitespace()).global;
        global.saved = Some(Saved { servers: vec!["a:1".to_owned()], settings: token("saved"), is_named });
        ClientSettings::merged(&global, variables)
    }

    #[test]
    fn a_saved_token_goes_only_to_its_servers() {
        let none = ClientSettings::default;
        assert_eq!(merged("--server a:1", true, none()).unwrap(), token("saved"));
        assert_eq!(merged("--server b:1", true, none()).unwrap(), none());
    }

    #[test]
    fn credentials_come_from_the_source_with_the_highest_precedence() {
        assert_eq!(merged("--server a:1", true, token("variable")).unwrap(), token("saved"));
        assert_eq!(merged("--server a:1", false, token("variable")).unwrap(), token("variable"));
        let flags = merged("--server a:1 --cert-file c --key-file k", true, token("variable")).unwrap();
        assert_eq!(flags.credentials(), "certificate");
        assert!(merged("--cert-file c", true, token("variable")).is_err());
    }
}
