//! The flags that give a process its role certificate.

use std::path::PathBuf;

use clap::Args;
use tidemill_runtime::net::tls::{Mode, RoleTls, ServerTls, TlsError};
use tidemill_types::{role::DEFAULT_TRUST_DOMAIN, text::without_mark};

use crate::error::CliError;

/// The variables of these flags.
pub const VARIABLES: [&str; 6] = [
    "TIDEMILL_TLS_DIR",
    "TIDEMILL_TLS_DOMAIN",
    "TIDEMILL_INTERNAL_TLS",
    "TIDEMILL_TLS_PUBLIC_DIR",
    "TIDEMILL_TLS_CLIENT_CA_FILE",
    "TIDEMILL_HTTP_TLS",
];

/// How a process connects to the roles of a cluster.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "TLS between the roles")]
pub struct RoleCertificate {
    /// Folder with a role's certificate: ca.crt, tls.crt and tls.key. Changed files are reloaded. Without other credentials,
    /// commands authenticate with it. [default: none]
    #[arg(long, global = true, env = "TIDEMILL_TLS_DIR", value_name = "DIR")]
    pub tls_dir: Option<PathBuf>,
    /// Trust domain: a certificate names its role with the DNS name ROLE.DOMAIN.
    #[arg(long, global = true, env = "TIDEMILL_TLS_DOMAIN", value_name = "DOMAIN", default_value = DEFAULT_TRUST_DOMAIN)]
    pub tls_domain: String,
    /// Mutual TLS between the roles: off, optional (during a rolling update) or required. [default: required with --tls-dir]
    #[arg(long, global = true, env = "TIDEMILL_INTERNAL_TLS", value_name = "MODE", value_parser = mode)]
    pub internal_tls: Option<Mode>,
}

/// What a role's listeners offer to clients.
#[derive(Clone, Debug, Args)]
pub struct ListenerCertificate {
    /// Folder with the tls.crt and tls.key that clients see. [default: --tls-dir]
    #[arg(long, env = "TIDEMILL_TLS_PUBLIC_DIR", value_name = "DIR")]
    pub tls_public_dir: Option<PathBuf>,
    /// CA certificates that sign client certificates. [default: none]
    #[arg(long, env = "TIDEMILL_TLS_CLIENT_CA_FILE", value_name = "FILE")]
    pub tls_client_ca_file: Option<PathBuf>,
    /// TLS on the HTTP port, with --tls-dir: off, optional or required.
    #[arg(long, env = "TIDEMILL_HTTP_TLS", value_name = "MODE", value_parser = mode, default_value = "optional")]
    pub http_tls: Mode,
}

#[expect(clippy::needless_pass_by_value, reason = "used with map_err")]
fn unusable(error: TlsError) -> CliError {
    CliError::usage("TLS", error.to_string())
}

fn mode(text: &str) -> Result<Mode, TlsError> {
    text.to_ascii_lowercase().parse()
}

impl RoleCertificate {
    fn mode(&self) -> Mode {
        self.internal_tls.unwrap_or(Mode::Required)
    }

    /// Checks that the certificate names the role that this process runs.
    pub fn check_role(&self, role: &str) -> Result<(), CliError> {
        let Some(dir) = self.tls_dir.as_ref().filter(|_| self.mode() != Mode::Off) else { return Ok(()) };
        let (file, name) = (dir.join("tls.crt"), format!("{role}.{}", self.tls_domain));
        let refuse = |why: String| CliError::usage("TLS", format!("cannot use {file:?}: {why}"));
        let pem = std::fs::read(&file).map_err(|e| refuse(e.to_string()))?;
        if tidemill_certs::dns_names(without_mark(&pem)).map_err(|e| refuse(e.to_string()))?.contains(&name) {
            return Ok(());
        }
        Err(refuse(format!("it belongs to another role; expected the DNS name {name}")))
    }

    /// Makes the process dial roles with this certificate, if there is one.
    pub fn install(&self) -> Result<(), CliError> {
        let Some(dir) = &self.tls_dir else {
            return match self.internal_tls {
                None | Some(Mode::Off) => Ok(()),
                Some(mode) => Err(CliError::usage("TLS", format!("--internal-tls {mode} needs --tls-dir"))),
            };
        };
        RoleTls::from_dir(dir, &self.tls_domain, self.mode()).and_then(RoleTls::install).map_err(unusable)
    }
}

impl ListenerCertificate {
    /// Makes the listeners of the process serve TLS, if it has a role certificate.
    pub fn install(&self, role: &RoleCertificate) -> Result<(), CliError> {
        let (public, client_ca) = (self.tls_public_dir.as_deref(), self.tls_client_ca_file.as_deref());
        let Some(dir) = &role.tls_dir else {
            if public.is_some() || client_ca.is_some() || self.http_tls == Mode::Required {
                let why = "--tls-public-dir, --tls-client-ca-file and --http-tls required need --tls-dir";
                return Err(CliError::usage("TLS", why));
            }
            return Ok(());
        };
        ServerTls::load(dir, public, client_ca, &role.tls_domain, role.mode())
            .and_then(|tls| tls.with_http(self.http_tls).install())
            .map_err(unusable)
    }
}
