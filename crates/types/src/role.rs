//! The roles that a certificate can name.

use std::fmt;

/// The domain of role names unless a cluster sets its own.
pub const DEFAULT_TRUST_DOMAIN: &str = "tidemill.internal";

/// A part of a cluster. A certificate names a role with the DNS name `ROLE.DOMAIN`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A broker.
    Broker,
    /// A bookie.
    Bookie,
    /// A member of the metadata quorum.
    Meta,
    /// The Kubernetes operator, or an administrator's tool.
    Operator,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 4] = [Self::Broker, Self::Bookie, Self::Meta, Self::Operator];

    /// Its name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Bookie => "bookie",
            Self::Meta => "meta",
            Self::Operator => "operator",
        }
    }

    /// The DNS name that stands for this role in a certificate. It is never resolved.
    #[must_use]
    pub fn dns_name(self, domain: &str) -> String {
        format!("{self}.{domain}")
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
