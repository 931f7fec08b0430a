//! Creates certificate authorities and the certificates of roles and clients, as PEM text. All generated keys are ECDSA P-256.

mod imported;

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose,
};
use tidemill_types::{role::Role, user::Secret};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName};

pub use self::imported::Imported;

/// A certificate is valid this long before its creation, for peers whose clocks are behind.
const BACKDATE: Duration = Duration::from_secs(300);

/// A certificate or key cannot be created or read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CertError(String);

impl From<rcgen::Error> for CertError {
    fn from(error: rcgen::Error) -> Self {
        Self(format!("cannot create a certificate: {error}"))
    }
}

/// A certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyedCertificate {
    /// The certificate.
    pub certificate: String,
    /// The key, in PKCS #8.
    pub key: Secret<String>,
}

/// A certificate authority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority(pub KeyedCertificate);

impl Authority {
    /// Creates a self-signed CA that can sign only end-entity certificates.
    ///
    /// # Errors
    /// The key cannot be generated.
    pub fn generate(name: &str, expires: SystemTime) -> Result<Self, CertError> {
        let mut params = params(name, Vec::new(), expires)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate()?;
        let certificate = params.self_signed(&key)?.pem();
        Ok(Self(KeyedCertificate { certificate, key: Secret(key.serialize_pem()) }))
    }

    /// Issues a certificate that acts as `roles` in the trust domain `domain`, and serves clients at `hosts` (DNS names or IP
    /// addresses).
    ///
    /// # Errors
    /// A name is not valid in a certificate, or the CA cannot be read.
    pub fn issue_role(
        &self,
        roles: &[Role],
        domain: &str,
        hosts: &[String],
        expires: SystemTime,
    ) -> Result<KeyedCertificate, CertError> {
        let names = roles.iter().map(|role| role.dns_name(domain)).chain(hosts.iter().cloned()).collect();
        let name = roles.iter().fold("tidemill".to_owned(), |name, role| format!("{name} {role}"));
        let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(params(&name, names, expires)?, usages)
    }

    /// Issues a client certificate. It names no role.
    ///
    /// # Errors
    /// The CA cannot be read.
    pub fn issue_client(
        &self,
        common_name: &str,
        expires: SystemTime,
    ) -> Result<KeyedCertificate, CertError> {
        self.sign(params(common_name, Vec::new(), expires)?, vec![ExtendedKeyUsagePurpose::ClientAuth])
    }

    fn sign(
        &self,
        mut params: CertificateParams,
        usages: Vec<ExtendedKeyUsagePurpose>,
    ) -> Result<KeyedCertificate, CertError> {
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::from_ca_cert_pem(&self.0.certificate, KeyPair::from_pem(&self.0.key.0)?)?;
        let key = KeyPair::generate()?;
        Ok(KeyedCertificate {
            certificate: params.signed_by(&key, &issuer)?.pem(),
            key: Secret(key.serialize_pem()),
        })
    }
}

fn params(name: &str, hosts: Vec<String>, expires: SystemTime) -> Result<CertificateParams, CertError> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = time::OffsetDateTime::from(SystemTime::now().min(expires) - BACKDATE);
    params.not_after = time::OffsetDateTime::from(expires);
    Ok(params)
}

/// When the first certificate in `pem` expires.
///
/// # Errors
/// The text is not a PEM certificate.
pub fn expiry(pem: &str) -> Result<SystemTime, CertError> {
    read(pem, |certificate| certificate.validity().not_after.to_datetime().into())
}

/// The DNS names of the first certificate in `pem`.
///
/// # Errors
/// The text is not a PEM certificate.
pub fn dns_names(pem: &[u8]) -> Result<Vec<String>, CertError> {
    read(pem, |certificate| {
        let extension = certificate.subject_alternative_name().ok().flatten();
        let names = extension.iter().flat_map(|extension| &extension.value.general_names);
        names
            .filter_map(
                |name| if let GeneralName::DNSName(name) = name { Some((*name).to_owned()) } else { None },
            )
            .collect()
    })
}

fn read<T>(pem: impl AsRef<[u8]>, part: impl FnOnce(&X509Certificate<'_>) -> T) -> Result<T, CertError> {
    let invalid = |why: String| CertError(format!("not a PEM certificate: {why}"));
    let (_, block) = x509_parser::pem::parse_x509_pem(pem.as_ref()).map_err(|e| invalid(e.to_string()))?;
    let certificate = block.parse_x509().map_err(|e| invalid(e.to_string()))?;
    Ok(part(&certificate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_expires_when_it_was_asked_to() {
        let expires = SystemTime::UNIX_EPOCH + Duration::from_secs(4_000_000_000);
        let ca = Authority::generate("test", expires).unwrap();
        let issued = ca.issue_role(&[Role::Broker], "d", &["127.0.0.1".to_owned()], expires).unwrap();
        assert_eq!(expiry(&issued.certificate).unwrap(), expires);
        assert_eq!(dns_names(issued.certificate.as_bytes()).unwrap(), ["broker.d"]);
        assert!(expiry("text").is_err());
        assert!(!format!("{issued:?}").contains("PRIVATE KEY"));
    }
}
