//! Who sent a request.

use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use tidemill_types::{
    ErrorCode,
    user::{Grant, Permission, Quotas},
};
use tokio_util::sync::CancellationToken;

use super::{CredentialName, RequestContext, accounts::Account, audit::Auditor, bill::Bill};
use crate::error::RequestError;

/// The name of the broker itself.
pub(super) const SYSTEM: &str = "system:internal";
/// The wall clock is read again after this long, because it can be set while a timer runs.
pub const CLOCK_CHECK: Duration = Duration::from_secs(60);

/// Who sent a request. Only [`super::Access`] creates one that is allowed anything.
#[derive(Clone, Default)]
pub struct Principal(
    pub(super) Kind,
    /// Set for a user once its request is admitted.
    pub(super) Option<Bill>,
);

#[derive(Clone, Default)]
pub(super) enum Kind {
    #[default]
    Unauthenticated,
    /// The broker's own work.
    System,
    Trusted(Arc<Trusted>),
    User(Arc<Caller>),
}

/// A caller with full access: a role, or anybody on an open listener.
pub(super) struct Trusted {
    pub(super) name: String,
    pub(super) method: Method,
    pub(super) manages_users: bool,
    /// `None` while authentication is off.
    pub(super) auditor: Option<Auditor>,
}

/// One authentication of a user.
pub(super) struct Caller {
    pub(super) account: Arc<Account>,
    pub(super) method: Method,
    /// `None` if it is not known which credential was used.
    pub(super) credential: Option<Arc<CredentialName>>,
    pub(super) expires: Option<SystemTime>,
    /// Cancelled when the user is deleted, or loses a credential, an identity or a grant.
    pub(super) revoked: CancellationToken,
}

/// How a caller proved who it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// It did not.
    None,
    /// A generated bearer token.
    Token,
    /// A name with a password or a generated token.
    Password,
    /// SASL SCRAM-SHA-256 or SCRAM-SHA-512.
    Scram,
    /// An AWS signature.
    SigV4,
    /// A Kubernetes ServiceAccount token.
    ServiceAccount,
    /// A token of an OIDC issuer.
    Oidc,
    /// A client certificate.
    Certificate,
    /// A role's certificate.
    Role,
    /// Another broker authenticated it, and charges its quotas.
    Forwarded,
}

impl Method {
    /// Its name in responses and in the audit log.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Token => "token",
            Self::Password => "password",
            Self::Scram => "scram",
            Self::SigV4 => "sigv4",
            Self::ServiceAccount => "service-account",
            Self::Oidc => "oidc",
            Self::Certificate => "certificate",
            Self::Role => "role",
            Self::Forwarded => "forwarded",
        }
    }
}

/// What a caller may know about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The user's name, or one that starts with `system:`.
    pub name: String,
    /// How it authenticated.
    pub method: Method,
    /// Its grants.
    pub grants: Vec<Grant>,
    /// Its quotas.
    pub quotas: Quotas,
    /// When its token or certificate expires.
    pub expires: Option<SystemTime>,
}

impl Caller {
    pub(super) fn check_valid(&self) -> Result<(), RequestError> {
        let why = if self.revoked.is_cancelled() {
            "the user's access has changed"
        } else if self.expires.is_some_and(|at| at <= SystemTime::now()) {
            "the credentials have expired"
        } else {
            return Ok(());
        };
        Err(RequestError::new(ErrorCode::AuthenticationExpired, format!("{why}; authenticate again")))
    }
}

impl Principal {
    /// The broker itself, which may do everything.
    pub const SYSTEM: Self = Self(Kind::System, None);

    /// Whether it is a user. Other principals have no quotas and never expire.
    #[must_use]
    pub fn is_user(&self) -> bool {
        matches!(self.0, Kind::User(_))
    }

    /// Whether its user has lost any access since it authenticated.
    pub fn is_revoked(&self) -> bool {
        matches!(&self.0, Kind::User(caller) if caller.revoked.is_cancelled())
    }

    /// When its client certificate expires, if that is how it authenticated.
    pub fn certificate_expiry(&self) -> Option<SystemTime> {
        match &self.0 {
            Kind::User(caller) if caller.method == Method::Certificate => caller.expires,
            _ => None,
        }
    }

    /// Its name, which no other principal on this broker has. Another broker passes it to [`super::Access::forwarded`].
    #[must_use]
    pub fn name(&self) -> &str {
        match &self.0 {
            Kind::Unauthenticated => "system:unauthenticated",
            Kind::System => SYSTEM,
            Kind::Trusted(trusted) => &trusted.name,
            Kind::User(caller) => caller.account.principal_name(),
        }
    }

    /// How it authenticated.
    pub(super) fn method(&self) -> Method {
        match &self.0 {
            Kind::Unauthenticated => Method::None,
            Kind::System => Method::Role,
            Kind::Trusted(trusted) => trusted.method,
            Kind::User(caller) => caller.method,
        }
    }

    /// What a user has authenticated with. Another broker passes it to [`super::Access::forwarded`].
    #[must_use]
    pub fn credential(&self) -> Option<&CredentialName> {
        if let Kind::User(caller) = &self.0 { caller.credential.as_deref() } else { None }
    }

    /// Writes a user's login to the audit log. `ctx` describes the client.
    pub fn audit_login(&self, ctx: &RequestContext) {
        if let Kind::User(caller) = &self.0 {
            caller.account.auditor.login(ctx, self);
        }
    }

    /// What it may know about itself.
    #[must_use]
    pub fn profile(&self) -> Profile {
        let all = || vec![Grant::cluster(Permission::Manage)];
        let (method, grants, quotas, expires) = match &self.0 {
            Kind::Unauthenticated => (Method::None, Vec::new(), Quotas::default(), None),
            Kind::System => (Method::Role, all(), Quotas::default(), None),
            Kind::Trusted(trusted) => (trusted.method, all(), Quotas::default(), None),
            Kind::User(caller) => {
                let user = caller.account.record();
                (caller.method, user.grants.clone(), user.quotas, caller.expires)
            }
        };
        Profile { name: self.login_name().to_owned(), method, grants, quotas, expires }
    }

    /// Resolves with `AUTHENTICATION_EXPIRED` when the credentials expire or the user loses any access. A front then ends the
    /// streams and connections that rest on this authentication.
    pub async fn ended(&self) -> RequestError {
        let Kind::User(caller) = &self.0 else { return std::future::pending().await };
        loop {
            if let Err(error) = caller.check_valid() {
                return error;
            }
            let left = caller.expires.map(|at| at.duration_since(SystemTime::now()).unwrap_or_default());
            let wait = tokio::time::sleep(left.map_or(CLOCK_CHECK, |left| left.min(CLOCK_CHECK)));
            caller.revoked.run_until_cancelled(wait).await;
        }
    }

    /// Writes an audit record of a decision. `error` is the reason of a denial.
    pub(super) fn audit(
        &self,
        ctx: &RequestContext,
        permission: &str,
        resource: impl FnOnce() -> String,
        error: Option<&RequestError>,
    ) {
        let auditor = match &self.0 {
            Kind::Unauthenticated | Kind::System => return,
            Kind::Trusted(trusted) => trusted.auditor.as_ref(),
            Kind::User(caller) => Some(&caller.account.auditor),
        };
        if let Some(auditor) = auditor {
            auditor.decision(ctx, permission, resource, error);
        }
    }
}

impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
