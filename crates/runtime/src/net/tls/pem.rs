//! Reads certificates and keys, and reads them again when their files change.

use std::{fmt, fs::File, io::Read, path::PathBuf, sync::Arc, time::Duration};

use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tidemill_types::text::without_mark;

use crate::reload::Reloading;

/// The largest PEM file, in bytes. A bundle of all public CAs has about a quarter of this.
const MAX_BYTES: u64 = 1 << 20;
/// Minimum time between two reads of the same files.
pub const RELOAD_INTERVAL: Duration = Duration::from_millis(250);

/// A certificate, key or TLS setting cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TlsError(pub(super) String);

/// PEM text, or the file that holds it.
#[derive(Clone, PartialEq, Eq)]
pub enum Pem {
    /// A file. New connections use its current contents.
    File(PathBuf),
    /// The text itself.
    Text(String),
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{path:?}"),
            Self::Text(_) => f.write_str("the PEM text"),
        }
    }
}

impl Pem {
    pub(super) fn read(&self) -> Result<Contents, TlsError> {
        let mut bytes = Vec::new();
        match self {
            Self::Text(text) => bytes.extend_from_slice(text.as_bytes()),
            Self::File(path) => {
                File::open(path)
                    .and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
                    .map_err(|e| TlsError(format!("cannot read {self:?}: {e}")))?;
            }
        }
        if bytes.len() as u64 > MAX_BYTES {
            return Err(TlsError(format!("{self:?} is too large: expected at most {MAX_BYTES} bytes")));
        }
        let bytes = without_mark(&bytes).to_vec();
        Ok(Contents { source: self.clone(), bytes })
    }
}

/// What a [`Pem`] held when it was read.
#[derive(PartialEq, Eq)]
pub(super) struct Contents {
    source: Pem,
    bytes: Vec<u8>,
}

impl Contents {
    pub(super) fn invalid(&self, why: impl fmt::Display) -> TlsError {
        TlsError(format!("cannot use {:?}: {why}", self.source))
    }

    /// Names the file that is at fault if this certificate cannot be used with `key`.
    pub(super) fn unusable_with(&self, key: &Self, error: &rustls::Error) -> TlsError {
        match error {
            // rustls has no variant for this error.
            rustls::Error::InvalidCertificate(why) if why.to_string().contains("UnsupportedCertVersion") => self
                .invalid("expected an X.509 version 3 certificate; older versions of OpenSSL write one only if it has an extension"),
            rustls::Error::InvalidCertificate(why) => {
                self.invalid(format_args!("expected a valid X.509 certificate ({why})"))
            }
            _ => key.invalid(format_args!("expected the key of the certificate ({error})")),
        }
    }

    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        match CertificateDer::pem_slice_iter(&self.bytes).collect::<Result<Vec<_>, _>>() {
            Ok(certificates) if !certificates.is_empty() => Ok(certificates),
            _ => Err(self.invalid("expected one or more complete PEM certificates")),
        }
    }

    pub(super) fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        // The parser's error can quote a line of the key.
        PrivateKeyDer::from_pem_slice(&self.bytes)
            .map_err(|_| self.invalid("expected an unencrypted PEM private key"))
    }

    pub(super) fn roots(&self) -> Result<Arc<RootCertStore>, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in self.certificates()? {
            roots.add(certificate).map_err(|e| self.invalid(e))?;
        }
        Ok(Arc::new(roots))
    }
}

/// A value that is built from PEM files, and rebuilt when they change. Files that cannot be used leave the last value in place.
pub(super) struct FromPem<T>(Reloading<(Vec<Contents>, Arc<T>)>);

impl<T> fmt::Debug for FromPem<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl<T: Send + Sync + 'static> FromPem<T> {
    /// `build` gets the contents of `sources`, in their order.
    pub(super) fn new(
        sources: Vec<Pem>,
        build: impl Fn(&[Contents]) -> Result<T, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        let contents = read(&sources)?;
        let value = Arc::new(build(&contents)?);
        Ok(Self(Reloading::new(format!("{sources:?}"), (contents, value), move |(last, _)| {
            let contents = read(&sources).map_err(|error| error.0)?;
            if contents == *last {
                return Ok(None);
            }
            let value = Arc::new(build(&contents).map_err(|error| error.0)?);
            tracing::info!(files = ?sources, "reloaded the TLS files");
            Ok(Some((contents, value)))
        })))
    }

    pub(super) async fn current(&self) -> Arc<T> {
        self.0.not_older_than(RELOAD_INTERVAL).await.1.clone()
    }

    /// The dates of the certificates from which the current value is built.
    #[cfg(feature = "server")]
    pub(super) async fn validity(&self) -> super::validity::ByFile {
        let loaded = self.0.not_older_than(RELOAD_INTERVAL).await;
        let files = loaded.0.iter().filter_map(|contents| match &contents.source {
            Pem::File(path) => Some((path.clone(), super::validity::of(contents))),
            Pem::Text(_) => None,
        });
        files.collect()
    }
}

fn read(sources: &[Pem]) -> Result<Vec<Contents>, TlsError> {
    sources.iter().map(Pem::read).collect()
}
