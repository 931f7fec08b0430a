//! Identities that another system vouches for.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{InvalidUser, MAX_TEXT};

/// Maximum length of a certificate's subject, in bytes.
const MAX_SUBJECT: usize = 500;
/// The attributes that a subject names by a keyword. It names all others by their OID.
const KEYWORDS: [&str; 9] = ["CN", "OU", "O", "L", "ST", "C", "STREET", "DC", "UID"];

/// An identity that authenticates as a user.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Identity {
    /// A ServiceAccount of the Kubernetes cluster that the brokers trust.
    ServiceAccount {
        /// Its namespace.
        namespace: String,
        /// Its name.
        name: String,
    },
    /// The subject of an OIDC issuer's tokens.
    Oidc {
        /// The `iss` claim.
        issuer: String,
        /// The `sub` claim.
        subject: String,
    },
    /// A client certificate from a CA that the brokers trust.
    Certificate {
        /// The common name of its subject.
        common_name: String,
    },
    /// Such a certificate with exactly this subject. It takes precedence over a common name. Requires feature level 16.
    CertificateSubject {
        /// The subject as Kafka writes it (RFC 2253), such as `CN=app,O=shop`.
        subject: String,
    },
    /// Everybody whose token names this group, unless a user has the token's subject. Requires feature level 19.
    OidcGroup {
        /// The `iss` claim.
        issuer: String,
        /// A value of the issuer's groups claim.
        group: String,
    },
}

impl Identity {
    /// The subject, if it is that of a certificate.
    #[must_use]
    pub fn certificate_subject(&self) -> Option<&str> {
        if let Self::CertificateSubject { subject } = self { Some(subject) } else { None }
    }

    /// Each `KEY=VALUE` of a certificate's subject, without escapes.
    #[must_use]
    pub fn subject_parts(subject: &str) -> Vec<String> {
        let (mut parts, mut part, mut chars) = (Vec::new(), String::new(), subject.chars());
        while let Some(c) = chars.next() {
            match c {
                '\\' => part.extend(chars.next()),
                ',' | '+' => parts.push(std::mem::take(&mut part)),
                _ => part.push(c),
            }
        }
        parts.push(part);
        parts
    }

    /// Checks that every part has 1 to 253 bytes and no control characters.
    ///
    /// # Errors
    /// The first part that is not allowed.
    pub fn check(&self) -> Result<(), InvalidUser> {
        let parts = match self {
            Self::ServiceAccount { namespace, name } => {
                vec![("ServiceAccount namespace", namespace), ("ServiceAccount name", name)]
            }
            Self::Oidc { issuer, subject } => vec![("OIDC issuer", issuer), ("OIDC subject", subject)],
            Self::OidcGroup { issuer, group } => vec![("OIDC issuer", issuer), ("OIDC group", group)],
            Self::Certificate { common_name } => vec![("certificate common name", common_name)],
            Self::CertificateSubject { subject } => return check_subject(subject),
        };
        for (field, text) in parts {
            if !(1..=MAX_TEXT).contains(&text.len()) || text.chars().any(char::is_control) {
                let allowed = format!("1 to {MAX_TEXT} bytes without control characters");
                return Err(InvalidUser::new(field, text, allowed));
            }
        }
        Ok(())
    }
}

/// Subjects are compared as text, so any other spelling would match no certificate.
fn check_subject(subject: &str) -> Result<(), InvalidUser> {
    let is_oid = |key: &str| key.contains('.') && key.bytes().all(|b| b == b'.' || b.is_ascii_digit());
    let is_part =
        |part: &String| part.split_once('=').is_some_and(|(key, _)| KEYWORDS.contains(&key) || is_oid(key));
    if subject.len() <= MAX_SUBJECT
        && !subject.chars().any(char::is_control)
        && Identity::subject_parts(subject).iter().all(is_part)
    {
        return Ok(());
    }
    let allowed = format!(
        "at most {MAX_SUBJECT} bytes such as CN=app,O=shop, without spaces after commas, and with the keys {} or OIDs",
        KEYWORDS.join(", ")
    );
    Err(InvalidUser::new("certificate subject", subject, allowed))
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ServiceAccount { namespace, name } => {
                write!(f, "ServiceAccount {}/{}", namespace.escape_debug(), name.escape_debug())
            }
            Self::Oidc { issuer, subject } => write!(f, "subject {subject:?} of {}", issuer.escape_debug()),
            Self::OidcGroup { issuer, group } => write!(f, "group {group:?} of {}", issuer.escape_debug()),
            Self::Certificate { common_name } => write!(f, "certificate CN={}", common_name.escape_debug()),
            Self::CertificateSubject { subject } => write!(f, "certificate subject {subject:?}"),
        }
    }
}
