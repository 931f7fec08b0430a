//! The certificate with which a role connects to other roles.

use std::{
    fmt, io,
    path::Path,
    str::FromStr,
    sync::{Mutex, OnceLock, PoisonError},
    time::{Duration, Instant},
};

use tidemill_types::role::Role;

use super::{ClientTls, Connector, Pem, TlsError};
use crate::net::Dialer;

static PROCESS: OnceLock<RoleTls> = OnceLock::new();
/// Minimum time between two warnings about failed handshakes.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// Whether connections use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Plain text only.
    Off,
    /// Both are accepted, and TLS is used with every peer that has it. It is the step between the other two in a rolling update.
    Optional,
    /// TLS only.
    Required,
}

impl FromStr for Mode {
    type Err = TlsError;

    fn from_str(text: &str) -> Result<Self, TlsError> {
        let mode = [Self::Off, Self::Optional, Self::Required].into_iter().find(|m| m.to_string() == text);
        mode.ok_or_else(|| TlsError("expected off, optional or required".to_owned()))
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Off => "off",
            Self::Optional => "optional",
            Self::Required => "required",
        })
    }
}

/// Dials the roles of one cluster with mutual TLS.
#[derive(Clone, Debug)]
pub struct RoleTls {
    dialers: Vec<(Role, Dialer)>,
}

impl RoleTls {
    /// With the CAs, certificate and key of `tls`. Each server must have its role's name in the trust domain `domain`.
    ///
    /// # Errors
    /// A file cannot be used, or `domain` is not a DNS name.
    pub fn new(tls: &ClientTls, domain: &str, mode: Mode) -> Result<Self, TlsError> {
        let connector = Connector::new(tls)?;
        let dialer = |role: Role| {
            let connector = connector.expecting(&role.dns_name(domain), mode == Mode::Optional)?;
            Ok((role, Dialer((mode != Mode::Off).then_some(connector))))
        };
        Ok(Self { dialers: Role::ALL.into_iter().map(dialer).collect::<Result<_, TlsError>>()? })
    }

    /// With `ca.crt`, `tls.crt` and `tls.key` in `dir`.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub fn from_dir(dir: &Path, domain: &str, mode: Mode) -> Result<Self, TlsError> {
        let [ca, certificate, key] = ["ca.crt", "tls.crt", "tls.key"].map(|name| Pem::File(dir.join(name)));
        Self::new(
            &ClientTls { ca: Some(ca), certificate: Some((certificate, key)), server_name: None },
            domain,
            mode,
        )
    }

    /// The dialer for servers of `role`.
    #[must_use]
    pub fn dialer(&self, role: Role) -> Dialer {
        self.dialers.iter().find(|(known, _)| *known == role).map(|(_, d)| d.clone()).unwrap_or_default()
    }

    /// Makes this the certificate of the process, which [`Dialer::to`] uses. Call it before any role starts.
    ///
    /// # Errors
    /// The process already has one.
    pub fn install(self) -> Result<(), TlsError> {
        PROCESS.set(self).map_err(|_| TlsError("the process already has a certificate".to_owned()))
    }

    /// Logs why a role's handshake with `server` failed. The caller of the request sees only a transport error.
    pub(in crate::net) fn report(server: &dyn fmt::Display, error: &io::Error) {
        static WARNED: Mutex<Option<Instant>> = Mutex::new(None);
        let mut warned = WARNED.lock().unwrap_or_else(PoisonError::into_inner);
        if PROCESS.get().is_some() && warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(%server, %error, "the TLS handshake failed");
        }
    }

    pub(in crate::net) fn of_process() -> Option<&'static Self> {
        PROCESS.get()
    }
}
