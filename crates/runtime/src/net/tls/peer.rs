//! What the handshake proved about the other end of a connection.

use std::{sync::Arc, time::SystemTime};

use rustls::pki_types::CertificateDer;
use tidemill_types::role::Role;
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer};

/// The other end of an accepted connection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Peer {
    /// It does not use TLS.
    #[default]
    Plaintext,
    /// A client with TLS, and its verified certificate if it sent one.
    Client(Option<Arc<ClientCertificate>>),
    /// A part of the cluster, with the roles that its certificate names. There is at least one.
    Internal(Arc<[Role]>),
}

impl Peer {
    /// Whether its certificate names `role`.
    #[must_use]
    pub fn is(&self, role: Role) -> bool {
        matches!(self, Self::Internal(roles) if roles.contains(&role))
    }
}

/// A client certificate that a trusted CA has signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The common name of its subject. Empty unless it has exactly one.
    pub common_name: String,
    /// Its whole subject, such as `CN=app,O=shop`.
    pub subject: String,
    /// When it expires.
    pub expires: SystemTime,
}

impl ClientCertificate {
    pub(super) fn read(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let common_name = match certificate.subject().iter_common_name().collect::<Vec<_>>()[..] {
            [name] => name.as_str().unwrap_or_default().to_owned(),
            _ => String::new(),
        };
        let subject = super::subject::text(certificate.subject())?;
        Some(Self { common_name, subject, expires: certificate.validity().not_after.to_datetime().into() })
    }
}

/// The roles that a certificate names. A wildcard names none.
pub(super) fn roles(der: &CertificateDer<'_>, domain: &str) -> Vec<Role> {
    let Ok((_, certificate)) = X509Certificate::from_der(der) else { return Vec::new() };
    let Ok(Some(names)) = certificate.subject_alternative_name() else { return Vec::new() };
    let is_named =
        |role: &Role| names.value.general_names.contains(&GeneralName::DNSName(&role.dns_name(domain)));
    Role::ALL.into_iter().filter(is_named).collect()
}
