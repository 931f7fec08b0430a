//! A CA that was created elsewhere, read from the files of a Kubernetes TLS Secret.

use std::{sync::Arc, time::SystemTime};

use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{KeyPair, PublicKeyData};
use rustls::{
    CertificateError, RootCertStore,
    crypto::aws_lc_rs,
    pki_types::{CertificateDer, UnixTime},
    server::WebPkiClientVerifier,
};
use tidemill_types::user::Secret;
use x509_parser::{certificate::X509Certificate, error::X509Error, prelude::FromDer};

use crate::{Authority, CertError, KeyedCertificate};

/// The largest file, in bytes. The certificates are sent in every handshake, or copied to every client.
const MAX_BYTES: usize = 32 << 10;

/// A CA and the certificates above it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// The CA itself.
    pub authority: Authority,
    /// What a server sends after its own certificate, so that a client needs only a root. Empty if the CA is a root.
    pub chain: String,
    /// The other certificates that clients should trust.
    pub roots: String,
    /// When the CA, or the first certificate of `chain`, expires.
    pub expires: SystemTime,
}

impl Imported {
    /// `certificates` is `tls.crt`, with the CA first. `key` is `tls.key`, and `roots` is `ca.crt`, which may be empty.
    ///
    /// # Errors
    /// The files do not hold a CA and its key. The message names the file, and never quotes it.
    pub fn read(certificates: &[u8], key: &[u8], roots: &[u8]) -> Result<Self, CertError> {
        let certificates = blocks("tls.crt", certificates, "CERTIFICATE")?;
        let own = certificates.first().ok_or_else(|| invalid("tls.crt", "expected a PEM certificate"))?;
        let ca = parse("tls.crt", own)?;
        let may_sign = ca.key_usage().is_ok_and(|usage| usage.is_none_or(|u| u.value.key_cert_sign()));
        if !ca.is_ca() || !may_sign {
            return Err(invalid("tls.crt", "the first certificate must be a CA that may sign certificates"));
        }
        let key = blocks("tls.key", key, "PRIVATE KEY")?
            .first()
            .and_then(|block| KeyPair::try_from(block.contents()).ok().map(|pair| (pair, encode(block))));
        let (pair, key) = key.ok_or_else(|| {
            invalid(
                "tls.key",
                "expected an unencrypted PEM key: ECDSA, Ed25519, or RSA with 2048 bits or more",
            )
        })?;
        if pair.der_bytes() != &*ca.public_key().subject_public_key.data {
            return Err(invalid("tls.key", "expected the key of the first certificate in tls.crt"));
        }

        let (mut chain, mut trusted) = (String::new(), Vec::new());
        let mut expires = ca.validity().not_after;
        let parsed: Vec<_> = certificates.iter().map(|c| parse("tls.crt", c)).collect::<Result<_, _>>()?;
        for (block, certificate) in certificates.iter().zip(&parsed) {
            if certificate.subject() == certificate.issuer() {
                trusted.push(encode(block));
            } else {
                chain.push_str(&encode(block));
                expires = expires.min(certificate.validity().not_after);
            }
        }
        let given = blocks("ca.crt", roots, "CERTIFICATE")?;
        if given.is_empty() && !roots.trim_ascii().is_empty() {
            return Err(invalid("ca.crt", "expected PEM certificates"));
        }
        let mut is_related = given.is_empty();
        for block in &given {
            let root = parse("ca.crt", block)?;
            is_related |= parsed.iter().any(|own| own.as_raw() == root.as_raw() || is_signed_by(own, &root));
            trusted.push(encode(block));
        }
        if !is_related {
            return Err(invalid("ca.crt", "expected the CA that signed a certificate in tls.crt"));
        }
        let certificate = encode(own);
        trusted.sort();
        trusted.dedup();
        trusted.retain(|root| *root != certificate);
        let authority = Authority(KeyedCertificate { certificate, key: Secret(key) });
        Ok(Self { authority, chain, roots: trusted.concat(), expires: expires.to_datetime().into() })
    }
}

impl Authority {
    /// Checks that a peer that trusts this CA accepts `certificate`, which the CA has issued, at the time `now`.
    ///
    /// # Errors
    /// It would be rejected, for example because of the CA's name constraints.
    pub fn verify(&self, certificate: &str, now: SystemTime) -> Result<(), CertError> {
        let rejected = |why: String| CertError(format!("its certificates would be rejected: {why}"));
        let der = |text: &str| {
            let block = pem::parse(text).map_err(|e| rejected(e.to_string()))?;
            Ok::<_, CertError>(CertificateDer::from(block.into_contents()))
        };
        let mut roots = RootCertStore::empty();
        roots.add(der(&self.0.certificate)?).map_err(|e| rejected(e.to_string()))?;
        let provider = Arc::new(aws_lc_rs::default_provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
            .build()
            .map_err(|e| rejected(e.to_string()))?;
        let now = UnixTime::since_unix_epoch(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        match verifier.verify_client_cert(&der(certificate)?, &[], now) {
            Ok(_) => Ok(()),
            // rcgen keeps one value for each attribute of the issuer's name.
            Err(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                Err(CertError("its subject must not repeat an attribute, such as DC or OU".to_owned()))
            }
            Err(error) => Err(rejected(error.to_string())),
        }
    }
}

/// If the signature's algorithm is unknown, the names alone decide.
fn is_signed_by(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    certificate.issuer() == issuer.subject()
        && certificate.verify_signature(Some(issuer.public_key()))
            != Err(X509Error::SignatureVerificationError)
}

fn invalid(file: &str, why: &str) -> CertError {
    CertError(format!("{file}: {why}"))
}

/// The PEM blocks whose label ends with `label`.
fn blocks(file: &str, bytes: &[u8], label: &str) -> Result<Vec<Pem>, CertError> {
    if bytes.len() > MAX_BYTES {
        return Err(invalid(file, &format!("expected at most {MAX_BYTES} bytes")));
    }
    let all = pem::parse_many(bytes).map_err(|_| invalid(file, "expected valid PEM"))?;
    Ok(all.into_iter().filter(|block| block.tag().ends_with(label)).collect())
}

fn parse<'a>(file: &str, block: &'a Pem) -> Result<X509Certificate<'a>, CertError> {
    // rcgen panics on an empty part of a name.
    let is_named = |c: &X509Certificate<'_>| c.subject().iter().all(|part| part.iter().next().is_some());
    let certificate = X509Certificate::from_der(block.contents()).ok().map(|(_, certificate)| certificate);
    certificate.filter(is_named).ok_or_else(|| invalid(file, "expected valid X.509 certificates"))
}

fn encode(block: &Pem) -> String {
    pem::encode_config(block, EncodeConfig::new().set_line_ending(LineEnding::LF))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, GeneralSubtree, IsCa, Issuer, NameConstraints};
    use tidemill_types::role::Role;

    use super::*;

    fn in_days(days: u64) -> SystemTime {
        SystemTime::now() + Duration::from_secs(days * 86_400)
    }

    fn intermediate(root: &Authority, permitted: Option<&str>) -> KeyedCertificate {
        let mut params = crate::params("team", Vec::new(), in_days(10)).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.name_constraints = permitted.map(|name| NameConstraints {
            permitted_subtrees: vec![GeneralSubtree::DnsName(name.to_owned())],
            excluded_subtrees: Vec::new(),
        });
        let signer = KeyPair::from_pem(&root.0.key.0).unwrap();
        let issuer = Issuer::from_ca_cert_pem(&root.0.certificate, signer).unwrap();
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &issuer).unwrap().pem();
        KeyedCertificate { certificate, key: Secret(key.serialize_pem()) }
    }

    fn read(certificates: &str, key: &str, roots: &str) -> Result<Imported, String> {
        Imported::read(certificates.as_bytes(), key.as_bytes(), roots.as_bytes()).map_err(|e| e.to_string())
    }

    #[test]
    fn the_chain_and_the_roots_are_told_apart_however_the_files_are_written() {
        let root = Authority::generate("company", in_days(100)).unwrap();
        let (ca, top) = (intermediate(&root, None), &root.0.certificate);
        let imported = read(&ca.certificate, &ca.key.0, top).unwrap();
        assert_eq!((&imported.chain, &imported.roots), (&ca.certificate, top));
        assert_eq!(imported.expires, crate::expiry(&ca.certificate).unwrap());

        let both = format!("{}{top}", ca.certificate);
        let windows = |text: &str| format!("\u{feff}a comment\r\n{}", text.trim_end().replace('\n', "\r\n"));
        assert_eq!(read(&both, &ca.key.0, "").unwrap(), imported);
        assert_eq!(read(&windows(&both), &windows(&ca.key.0), &windows(top)).unwrap(), imported);
        let with_key = format!("{top}{}", root.0.key.0);
        assert_eq!(read(&both, &ca.key.0, &with_key).unwrap(), imported);

        let alone = read(top, &root.0.key.0, top).unwrap();
        assert_eq!((alone.chain.as_str(), alone.roots.as_str()), ("", ""));
    }

    #[test]
    fn files_that_are_no_ca_are_refused_by_name() {
        let root = Authority::generate("company", in_days(100)).unwrap();
        let leaf = root.issue_client("app", in_days(1)).unwrap();
        let (certificate, key) = (root.0.certificate.as_str(), root.0.key.0.as_str());
        let large = certificate.repeat(100);
        let (team, namesake) =
            (intermediate(&root, None), Authority::generate("company", in_days(100)).unwrap());
        for (files, why) in [
            (["", key, ""], "tls.crt: expected a PEM certificate"),
            ([&large, key, ""], "tls.crt: expected at most"),
            ([&leaf.certificate, &leaf.key.0, ""], "tls.crt: the first certificate must be a CA"),
            ([certificate, certificate, ""], "tls.key: expected an unencrypted"),
            ([certificate, &leaf.key.0, ""], "tls.key: expected the key of"),
            ([certificate, key, "text"], "ca.crt: expected PEM"),
            (
                [&team.certificate, &team.key.0, &namesake.0.certificate],
                "ca.crt: expected the CA that signed",
            ),
        ] {
            let error = read(files[0], files[1], files[2]).unwrap_err();
            assert!(error.starts_with(why), "{error}");
        }
    }

    #[test]
    fn a_certificate_outside_the_name_constraints_fails_verification() {
        let root = Authority::generate("company", in_days(100)).unwrap();
        let ca = Authority(intermediate(&root, Some("example.com")));
        let verify = |domain| {
            let leaf = ca.issue_role(&[Role::Broker], domain, &[], in_days(1)).unwrap();
            ca.verify(&leaf.certificate, SystemTime::now())
        };
        verify("example.com").unwrap();
        assert!(verify("example.org").unwrap_err().to_string().contains("NameConstraint"));
    }
}
