//! TLS failures that another attempt at the same server does not fix.

use std::{error::Error, io};

/// Why a TLS connection to a server cannot succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The server responded in plain text.
    #[error("the server does not use TLS")]
    NoTls,
    /// The client rejected the server's certificate, for this reason.
    #[error("the server's certificate was rejected: {0}")]
    ServerCertificate(String),
    /// The server rejected the client's certificate, with this alert.
    #[error("the server rejected the client certificate: {0}")]
    ClientCertificate(String),
}

impl Rejection {
    /// The rejection that caused a transport error, if there is one.
    #[must_use]
    pub fn find(error: &(dyn Error + 'static)) -> Option<Self> {
        std::iter::successors(Some(error), |&e| e.source())
            .find_map(|e| Self::in_io_error(e).or_else(|| Self::in_alert(&e.to_string())))
    }

    /// The source chain skips the error that an I/O error wraps.
    fn in_io_error(error: &(dyn Error + 'static)) -> Option<Self> {
        error.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref::<Self>().cloned()
    }

    /// Matches the text of rustls. With TLS 1.3 the server's alert arrives after the handshake, and the `h2` crate keeps only
    /// the text of an I/O error.
    fn in_alert(text: &str) -> Option<Self> {
        let (_, alert) = text.split_once("received fatal alert: ")?;
        let is_about_certificate = ["Certificate", "UnknownCA", "DecryptError", "AccessDenied"]
            .iter()
            .any(|word| alert.contains(word));
        is_about_certificate.then(|| Self::ClientCertificate(alert.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use rustls::AlertDescription;

    use super::*;

    #[test]
    fn an_alert_about_a_certificate_is_found_in_the_text_of_rustls() {
        let find =
            |alert| Rejection::find(&io::Error::other(rustls::Error::AlertReceived(alert).to_string()));
        for alert in [
            AlertDescription::BadCertificate,
            AlertDescription::CertificateExpired,
            AlertDescription::CertificateRequired,
            AlertDescription::UnknownCA,
            AlertDescription::DecryptError,
            AlertDescription::AccessDenied,
        ] {
            assert_eq!(find(alert), Some(Rejection::ClientCertificate(format!("{alert:?}"))));
        }
        assert_eq!(find(AlertDescription::InternalError), None);
    }
}
