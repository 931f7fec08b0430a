//! The client side of TLS.

use std::{io, sync::Arc};

use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier, client::WantsClientCert, pki_types::ServerName,
};
use tokio::io::BufReader;
use tokio_rustls::TlsConnector;

use super::{
    READ_BUFFER, Rejection, WRITE_BUFFER,
    pem::{Contents, FromPem, Pem, TlsError},
    provider,
};
use crate::world::BoxIo;

/// How a client verifies servers, and its own certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientTls {
    /// The CAs to trust. Defaults to those of the operating system.
    pub ca: Option<Pem>,
    /// The client's certificate and key.
    pub certificate: Option<(Pem, Pem)>,
    /// The name that the server's certificate must have. Defaults to the host that is dialled.
    pub server_name: Option<String>,
}

/// Runs the handshake of outgoing connections.
#[derive(Clone, Debug)]
pub(in crate::net) struct Connector {
    config: Arc<FromPem<ClientConfig>>,
    server_name: Option<ServerName<'static>>,
    /// A server without TLS is dialled again in plain text.
    pub(in crate::net) allows_plaintext: bool,
}

impl Connector {
    pub(in crate::net) fn new(tls: &ClientTls) -> Result<Self, TlsError> {
        Self::trusting(tls.ca.as_ref(), tls, build)
    }

    /// Accepts only the certificates in `pins`, and ignores `tls.ca`.
    #[cfg(feature = "server")]
    pub(in crate::net) fn pinned(tls: &ClientTls, pins: &Pem) -> Result<Self, TlsError> {
        Self::trusting(Some(pins), tls, |files| {
            let verifier = Arc::new(super::pinned::Pinned::new(&files[0])?);
            finish(builder()?.dangerous().with_custom_certificate_verifier(verifier), &files[1..])
        })
    }

    fn trusting(
        trusted: Option<&Pem>,
        tls: &ClientTls,
        build: fn(&[Contents]) -> Result<ClientConfig, TlsError>,
    ) -> Result<Self, TlsError> {
        let own = tls.certificate.iter().flat_map(|(certificate, key)| [certificate, key]);
        let sources = trusted.into_iter().chain(own).cloned().collect();
        let config = Arc::new(FromPem::new(sources, build)?);
        let server_name = tls.server_name.as_deref().map(server_name).transpose()?;
        Ok(Self { config, server_name, allows_plaintext: false })
    }

    /// The same certificates, for servers that must have `name`.
    pub(super) fn expecting(&self, name: &str, allows_plaintext: bool) -> Result<Self, TlsError> {
        Ok(Self { config: self.config.clone(), server_name: Some(server_name(name)?), allows_plaintext })
    }

    /// The error has the kind `Unsupported` if the server does not speak TLS.
    pub(in crate::net) async fn handshake(&self, host: &str, io: BoxIo) -> io::Result<BoxIo> {
        self.handshake_with(self.config.current().await, host, io).await
    }

    /// As [`Self::handshake`], without asking for HTTP/2.
    pub(in crate::net) async fn handshake_without_alpn(&self, host: &str, io: BoxIo) -> io::Result<BoxIo> {
        let mut config = ClientConfig::clone(&*self.config.current().await);
        config.alpn_protocols.clear();
        self.handshake_with(Arc::new(config), host, io).await
    }

    async fn handshake_with(&self, config: Arc<ClientConfig>, host: &str, io: BoxIo) -> io::Result<BoxIo> {
        let name =
            self.server_name.clone().map_or_else(|| server_name(host), Ok).map_err(io::Error::other)?;
        let io = BufReader::with_capacity(READ_BUFFER, io);
        let connecting = TlsConnector::from(config)
            .connect_with(name, io, |connection| connection.set_buffer_limit(Some(WRITE_BUFFER)));
        Ok(Box::new(Box::pin(connecting).await.map_err(explain)?))
    }
}

const REISSUE: &str = "reissue it as version 3, with the host as a subject alternative name";

fn explain(error: io::Error) -> io::Error {
    use io::ErrorKind::{ConnectionReset, UnexpectedEof, Unsupported};
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::InvalidMessage(_)) => io::Error::new(Unsupported, Rejection::NoTls),
        Some(rustls::Error::InvalidCertificate(why)) => {
            use rustls::CertificateError::{
                BadSignature, ExpiredContext, NotValidForNameContext, NotValidYetContext, Other,
                UnknownIssuer,
            };
            let why = match why {
                UnknownIssuer | BadSignature => "it is not signed by a trusted CA".to_owned(),
                NotValidForNameContext { presented, .. } if presented.is_empty() => {
                    format!("it has no subject alternative name, and its common name is not used: {REISSUE}")
                }
                // rustls has no variant for this error of its verifier.
                Other(error) if error.to_string() == "UnsupportedCertVersion" => {
                    format!("it has an outdated X.509 version: {REISSUE}")
                }
                Other(error) if error.to_string() == "CaUsedAsEndEntity" => {
                    "it is a CA certificate: reissue it with CA:FALSE".to_owned()
                }
                Other(error) => error.to_string(),
                // The text of rustls has the current time, and would change a status at every attempt.
                ExpiredContext { .. } => "it has expired".to_owned(),
                NotValidYetContext { .. } => "it is not valid yet; check the clocks".to_owned(),
                other => other.to_string(),
            };
            io::Error::new(io::ErrorKind::InvalidData, Rejection::ServerCertificate(why))
        }
        None if matches!(error.kind(), UnexpectedEof | ConnectionReset) => {
            io::Error::new(Unsupported, "the server closed the connection during the TLS handshake")
        }
        _ => error,
    }
}

fn server_name(name: &str) -> Result<ServerName<'static>, TlsError> {
    ServerName::try_from(name.to_owned())
        .map_err(|_| TlsError(format!("invalid server name {name:?}: expected a DNS name or an IP address")))
}

/// `files` has the CAs, then the certificate and the key. Both parts are optional.
fn build(files: &[Contents]) -> Result<ClientConfig, TlsError> {
    let (ca, own) = files.split_at(files.len() % 2);
    finish(builder()?.with_root_certificates(ca.first().map_or_else(system_roots, Contents::roots)?), own)
}

fn builder() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, TlsError> {
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|e| TlsError(e.to_string()))
}

/// `own` has the certificate and the key, or nothing.
fn finish(
    builder: ConfigBuilder<ClientConfig, WantsClientCert>,
    own: &[Contents],
) -> Result<ClientConfig, TlsError> {
    let mut config = match own {
        [certificate, key] => builder
            .with_client_auth_cert(certificate.certificates()?, key.key()?)
            .map_err(|e| certificate.unusable_with(key, &e))?,
        _ => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    Ok(config)
}

fn system_roots() -> Result<Arc<RootCertStore>, TlsError> {
    let found = rustls_native_certs::load_native_certs();
    let mut roots = RootCertStore::empty();
    if roots.add_parsable_certificates(found.certs).0 == 0 {
        let why = found.errors.first().map(|e| format!(" ({e})")).unwrap_or_default();
        return Err(TlsError(format!("the system has no CA certificates{why}: give a CA file")));
    }
    Ok(Arc::new(roots))
}
