//! Tells apart the callers that act as one user.

use serde::{Deserialize, Serialize};
use tidemill_auth::password;
use tidemill_types::user::{Identity, UserCredentials};

use super::revocation::Proved;

/// The public name of what a caller has authenticated with. It holds no secret, and decides no access.
///
/// Brokers send it to each other, so the order of the fields is the format.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CredentialName {
    /// Its kind and ID as `tidemill user describe` writes them, such as `token:ID` or `oidc:ISSUER#SUBJECT`.
    pub id: String,
    /// The name of the person in an OIDC token.
    pub person: Option<String>,
}

impl CredentialName {
    pub(super) fn of_secret(stored: &UserCredentials, secret: Proved) -> Option<Self> {
        let id = match secret {
            Proved::Token => format!("token:{}", stored.token()?.id),
            Proved::PreviousToken => format!("token:{}", stored.previous()?.token.id),
            Proved::Password => format!("password:{}", password::id(stored)?),
        };
        Some(Self { id, person: None })
    }

    pub(super) fn of_identity(identity: &Identity, person: Option<String>) -> Self {
        let id = match identity {
            Identity::ServiceAccount { namespace, name } => format!("service-account:{namespace}/{name}"),
            Identity::Oidc { issuer, subject } => format!("oidc:{issuer}#{subject}"),
            Identity::OidcGroup { issuer, group } => format!("oidc-group:{issuer}#{group}"),
            Identity::Certificate { common_name: name } | Identity::CertificateSubject { subject: name } => {
                format!("certificate:{}", &name[..name.floor_char_boundary(MAX_CERTIFICATE_BYTES)])
            }
        };
        Self { id, person }
    }
}

/// A longer subject of a certificate is cut. The other identities have limits of their own.
const MAX_CERTIFICATE_BYTES: usize = 500;
