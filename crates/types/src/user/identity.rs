//! Identities that another system vouches for.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{InvalidUser, MAX_TEXT};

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
}

impl Identity {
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
            Self::Certificate { common_name } => vec![("certificate common name", common_name)],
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

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ServiceAccount { namespace, name } => {
                write!(f, "ServiceAccount {}/{}", namespace.escape_debug(), name.escape_debug())
            }
            Self::Oidc { issuer, subject } => write!(f, "subject {subject:?} of {}", issuer.escape_debug()),
            Self::Certificate { common_name } => write!(f, "certificate CN={}", common_name.escape_debug()),
        }
    }
}
