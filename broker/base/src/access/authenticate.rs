//! Turns a connection and its credentials into a [`Principal`].

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_auth::{AuthError, jwt::Verifier};
use tidemill_meta_client::MetaClient;
use tidemill_runtime::{
    background::Background,
    net::tls::{ClientCertificate, Mode, Peer, ServerTls},
    world,
};
use tidemill_types::{
    ErrorCode,
    role::Role,
    user::{Identity, UserRecord},
};

use super::{
    CredentialName, ListenerName, NamedUser, RequestContext,
    accounts::{Accounts, Key},
    administrator::{AdministratorKeys, stored_name},
    audit::Auditor,
    clients::Clients,
    config,
    logins::Logins,
    metrics::AccessMetrics,
    principal::{Kind, Method, Principal, SYSTEM, Trusted},
    rehash::Rehashes,
};
use crate::{
    config::{AuthMode, BrokerConfig, ConfigError},
    error::RequestError,
};

/// The role of callers that do not authenticate.
pub(super) const ANONYMOUS: &str = "anonymous";

/// What a client presents besides its certificate.
#[derive(Clone, Copy)]
pub enum Credentials<'a> {
    /// Nothing.
    None,
    /// A generated token or a JWT, and the user that the client names.
    Bearer(&'a str, NamedUser<'a>),
    /// A user's name and its password.
    Password {
        /// The name.
        user: &'a str,
        /// The chosen password or the generated token.
        password: &'a str,
    },
}

/// Authenticates the callers of one broker.
pub struct Access {
    pub(super) mode: AuthMode,
    pub(super) stance: tidemill_types::meta::Stance,
    pub(super) is_open_by_default: std::sync::atomic::AtomicBool,
    pub(super) refusal: parking_lot::Mutex<Option<tidemill_types::meta::NotOpen>>,
    internal_tls: Mode,
    pub(super) accounts: Accounts,
    pub(super) administrator_keys: Option<AdministratorKeys>,
    pub(super) verifier: Verifier,
    anonymous: Principal,
    broker: Principal,
    operator: Principal,
    /// For callers that fail to authenticate.
    auditor: Auditor,
    clients: Clients,
    pub(super) logins: Logins,
    pub(super) rehashes: Arc<Rehashes>,
    /// The names of the listeners that accept passwords in plain text.
    pub(super) passwords_without_tls: Vec<String>,
}

pub(super) fn unauthenticated(why: impl Into<String>) -> RequestError {
    RequestError::new(ErrorCode::Unauthenticated, why)
}

impl From<AuthError> for RequestError {
    fn from(error: AuthError) -> Self {
        match error {
            AuthError::Rejected(why) => unauthenticated(why),
            AuthError::Unavailable(why) => Self::not_ready(&why),
        }
    }
}

impl Access {
    /// Fails if the authentication settings of `config` are invalid.
    pub fn new(config: &BrokerConfig, metrics: &AccessMetrics) -> Result<Self, ConfigError> {
        let (mode, internal_tls) = (config.auth, ServerTls::internal_mode());
        // The simulated network has no TLS.
        if mode != AuthMode::Off && internal_tls != Mode::Required && !world::simulated() {
            let why = "it needs --tls-dir and --internal-tls required, or callers could bypass the broker";
            return Err(ConfigError { key: "auth", why: why.to_owned() });
        }
        let trusted = |name: &str, method, manages_users| {
            let auditor = (mode != AuthMode::Off).then(|| Auditor::new(metrics));
            let name = format!("system:{name}");
            Principal(Kind::Trusted(Arc::new(Trusted { name, method, manages_users, auditor })), None)
        };
        let (administrator, token) = config::administrator(config)?.unzip();
        Ok(Self {
            mode,
            stance: config.stance(),
            is_open_by_default: false.into(),
            refusal: Default::default(),
            internal_tls,
            accounts: Accounts::new(administrator, metrics.clone()),
            administrator_keys: token.map(AdministratorKeys::new),
            verifier: config::verifier(config)?,
            anonymous: trusted(ANONYMOUS, Method::None, mode == AuthMode::Off),
            broker: trusted(Role::Broker.as_str(), Method::Role, true),
            operator: trusted(Role::Operator.as_str(), Method::Role, true),
            auditor: Auditor::new(metrics),
            clients: Clients::default(),
            logins: Logins::default(),
            rehashes: Arc::default(),
            passwords_without_tls: config.auth_passwords_without_tls.clone(),
        })
    }

    /// The open connections of all listeners.
    pub fn clients(&self) -> &Clients {
        &self.clients
    }

    /// Keeps the users and the issuers' keys current. It never returns.
    pub async fn run(self: Arc<Self>, quorum: MetaClient, background: Background) {
        self.accounts.cluster.metadata.get_or_init(|| quorum.view());
        self.accounts.cluster.clock.get_or_init(|| quorum.clock());
        let overlaps = self.accounts.end_overlaps(&background);
        tokio::join!(self.accounts.follow(&background, quorum), overlaps, self.verifier.keep_fresh());
    }

    /// The error of each issuer whose tokens cannot be verified.
    pub fn issuers_without_keys(&self) -> Vec<String> {
        self.verifier.issuers_without_keys()
    }

    /// Who has to authenticate.
    #[must_use]
    pub fn mode(&self) -> AuthMode {
        self.mode
    }

    /// The administrator that the configuration defines.
    pub(crate) fn built_in_user(&self) -> Option<&UserRecord> {
        self.accounts.built_in.as_ref()
    }

    /// Whether a caller can have this [login name](Principal::login_name): a user that exists, or one that starts with `system:`.
    pub fn has_caller(&self, name: &str) -> bool {
        name.starts_with("system:")
            || [Key::Name(name), Key::BuiltIn(name)]
                .into_iter()
                .any(|key| self.accounts.cached(key).is_some())
    }

    /// Reads the users from the quorum now, without waiting for an announcement.
    pub async fn refresh_users(&self) -> Result<(), RequestError> {
        self.accounts.refresh().await
    }

    /// The principal of a connection that needs no credentials: an open listener, a broker or the operator. Any credentials
    /// that it sends are ignored.
    #[must_use]
    pub fn without_credentials(&self, listener: ListenerName, peer: &Peer) -> Option<Principal> {
        let principal = match (peer, self.mode) {
            _ if peer.is(Role::Operator) => &self.operator,
            _ if peer.is(Role::Broker) => &self.broker,
            _ if self.takes_only_passwords(listener, peer) => return None,
            (_, AuthMode::Off) | (Peer::Plaintext, AuthMode::Optional) => &self.anonymous,
            _ => return None,
        };
        Some(principal.clone())
    }

    /// Whether `peer` may send the requests that brokers send to each other.
    #[must_use]
    pub fn is_broker(&self, peer: &Peer) -> bool {
        peer.is(Role::Broker) || (*peer == Peer::Plaintext && self.internal_tls != Mode::Required)
    }

    /// The principal that another broker has authenticated with `credential`. Check [`Self::is_broker`] first.
    ///
    /// # Errors
    /// `AUTHENTICATION_EXPIRED` if the user no longer exists.
    pub fn forwarded<'a>(
        &'a self,
        name: &'a str,
        credential: Option<CredentialName>,
    ) -> BoxFuture<'a, Result<Principal, RequestError>> {
        Box::pin(async move {
            if self.mode == AuthMode::Off || name == SYSTEM {
                return Ok(Principal::SYSTEM);
            }
            if let Some(known) =
                [&self.anonymous, &self.broker, &self.operator].into_iter().find(|p| p.name() == name)
            {
                return Ok(known.clone());
            }
            let found = match self.accounts.cached(Key::BuiltIn(name)) {
                None => self.accounts.find(Key::Name(stored_name(name))).await?,
                administrator => administrator,
            };
            let gone = || RequestError::new(ErrorCode::AuthenticationExpired, "the user no longer exists");
            Ok(found.ok_or_else(gone)?.presented(credential.map(Arc::new)).principal(Method::Forwarded, None))
        })
    }

    /// Authenticates a caller. Credentials take precedence over its certificate. `ctx` describes it in the audit log.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`; `PERMISSION_DENIED` for a valid identity that no user has; or a retryable error if the credentials
    /// cannot be checked now.
    pub fn authenticate<'a>(
        &'a self,
        ctx: &'a RequestContext,
        peer: &'a Peer,
        credentials: Credentials<'a>,
    ) -> BoxFuture<'a, Result<Principal, RequestError>> {
        Box::pin(async move {
            if let Some(principal) = self.without_credentials(ctx.listener, peer) {
                return Ok(principal);
            }
            let user = if let Credentials::Password { user, .. } = credentials { Some(user) } else { None };
            self.verify(ctx, peer, credentials).await.map_err(|error| self.refuse_user(ctx, user, error))
        })
    }

    /// Writes a failed authentication to the audit log, and returns its error.
    #[must_use]
    pub fn refuse(&self, ctx: &RequestContext, error: RequestError) -> RequestError {
        self.refuse_user(ctx, None, error)
    }

    /// As [`Self::refuse`], for a client that claims to be `user`. The line names the user if it exists.
    #[must_use]
    pub fn refuse_user(&self, ctx: &RequestContext, user: Option<&str>, error: RequestError) -> RequestError {
        let exists = |name: &&str| {
            self.accounts
                .cached(Key::Name(name))
                .or_else(|| self.accounts.cached(Key::BuiltIn(name)))
                .is_some()
        };
        self.auditor.failed_authentication(ctx, user.filter(exists), &error);
        error
    }

    /// The certificate of a client, if it has one. Other peers must not present credentials.
    pub(super) fn client(peer: &Peer) -> Result<Option<&ClientCertificate>, RequestError> {
        match peer {
            Peer::Client(certificate) => Ok(certificate.as_deref()),
            Peer::Plaintext => Err(unauthenticated("this listener requires TLS")),
            Peer::Internal(_) => Err(unauthenticated("only the roles broker and operator may call a broker")),
        }
    }

    async fn verify(
        &self,
        ctx: &RequestContext,
        peer: &Peer,
        credentials: Credentials<'_>,
    ) -> Result<Principal, RequestError> {
        let certificate = match credentials {
            _ if !self.takes_only_passwords(ctx.listener, peer) => Self::client(peer)?,
            Credentials::Password { .. } => None,
            _ => {
                return Err(unauthenticated(
                    "without TLS, this listener requires a user name and a password",
                ));
            }
        };
        match (credentials, certificate) {
            (Credentials::None, None) => {
                Err(unauthenticated("this listener requires a token or a client certificate"))
            }
            (Credentials::None, Some(certificate)) => {
                let identities = [
                    Identity::CertificateSubject { subject: certificate.subject.clone() },
                    Identity::Certificate { common_name: certificate.common_name.clone() },
                ];
                let found = self.accounts.find(Key::FirstIdentity(&identities)).await?.ok_or_else(|| {
                    let [subject, name] = &identities;
                    RequestError::new(
                        ErrorCode::PermissionDenied,
                        format!("no user has the identity {name} or {subject}"),
                    )
                })?;
                let credential = Arc::new(CredentialName::of_identity(&identities[0], None));
                Ok(found
                    .presented(Some(credential))
                    .principal(Method::Certificate, Some(certificate.expires)))
            }
            (Credentials::Bearer(token, named), _) => self.verify_bearer(token, named).await,
            (Credentials::Password { user, password }, _) => {
                Box::pin(self.verify_password(ctx, user, password)).await
            }
        }
    }
}
