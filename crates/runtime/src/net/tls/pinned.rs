//! Trusts a server by its own certificate instead of a CA.
//!
//! The verifier of rustls reads only X.509 version 3, even to check a handshake's signature. Here the key is taken from the
//! certificate by another parser, and the signature is checked with the same algorithms.

use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use x509_parser::{asn1_rs::Any, certificate::X509Certificate, prelude::FromDer};

use super::{
    pem::{Contents, TlsError},
    provider,
};

/// How much of a certificate's subject is shown.
const MAX_SUBJECT_CHARS: usize = 120;

/// Accepts exactly these certificates, under any name, while they are valid.
#[derive(Debug)]
pub(super) struct Pinned {
    certificates: Vec<CertificateDer<'static>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Pinned {
    pub(super) fn new(file: &Contents) -> Result<Self, TlsError> {
        let certificates = file.certificates()?;
        if certificates.iter().any(|certificate| parse(certificate).is_err()) {
            return Err(file.invalid("expected valid X.509 certificates"));
        }
        Ok(Self { certificates, algorithms: provider().signature_verification_algorithms })
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    Ok(X509Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?.1)
}

/// The contents of the first DER value.
fn contents(der: &[u8]) -> Result<&[u8], Error> {
    Ok(Any::from_der(der).map_err(|_| CertificateError::BadEncoding)?.1.data)
}

fn refused(why: String) -> Error {
    CertificateError::Other(OtherError(std::sync::Arc::new(TlsError(why)))).into()
}

fn bad_signature() -> Error {
    refused(
        "the handshake is not signed with its key, or that is an RSA key of fewer than 2048 bits".to_owned(),
    )
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = parse(presented)?;
        if !self.certificates.contains(presented) {
            let subject: String = certificate.subject().to_string().chars().take(MAX_SUBJECT_CHARS).collect();
            return Err(refused(format!(
                "it has the subject {subject:?} and is not pinned: pin the current certificate of every server, not their CA"
            )));
        }
        let (validity, now) = (certificate.validity(), i64::try_from(now.as_secs()).unwrap_or(i64::MAX));
        if !(validity.not_before.timestamp()..=validity.not_after.timestamp()).contains(&now) {
            return Err(refused(format!(
                "it is valid only from {} to {}",
                validity.not_before, validity.not_after
            )));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        presented: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = parse(presented)?;
        let key = certificate.public_key();
        let (key_type, bits) = (contents(contents(key.raw)?)?, &key.subject_public_key.data);
        // In TLS 1.2 a scheme does not name the curve, so it has several algorithms.
        let offered = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        offered
            .flat_map(|(_, algorithms)| *algorithms)
            .filter(|algorithm| algorithm.public_key_alg_id().as_ref() == key_type)
            .any(|algorithm| algorithm.verify_signature(bits, message, signed.signature()).is_ok())
            .then(HandshakeSignatureValid::assertion)
            .ok_or_else(bad_signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        presented: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = parse(presented)?.public_key().raw.to_vec().into();
        verify_tls13_signature_with_raw_key(message, &key, signed, &self.algorithms)
            .map_err(|_| bad_signature())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
