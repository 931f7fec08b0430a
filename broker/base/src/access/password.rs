//! Authenticates a user by its name and a password that is sent as it is, for every front.

use tidemill_auth::{credential, password};
use tidemill_runtime::net::tls::Peer;
use tokio::time::Instant;

use super::{
    Access, Credentials, ListenerName, Method, NamedUser, Principal, RequestContext,
    accounts::{Found, Key},
    authenticate::unauthenticated,
    logins::{REFUSAL_DELAY, Source},
    revocation::Proved,
};
use crate::error::RequestError;

impl<'a> Credentials<'a> {
    /// For a protocol that has no field for tokens. The password is one if it is a JWT, or if there is no user name.
    #[must_use]
    pub fn password_or_token(user: &'a str, password: &'a str) -> Self {
        if user.is_empty() || password::is_jwt(password) {
            Self::Bearer(password, NamedUser::Preferred(user))
        } else {
            Self::Password { user, password }
        }
    }
}

pub(super) fn source(ctx: &RequestContext, user: &Found) -> Source {
    (ctx.remote.map(|address| address.ip().to_canonical()), user.record.name.clone())
}

/// The delayed error of an attempt that started at `began`.
pub(super) async fn wrong_password(began: Instant) -> RequestError {
    tokio::time::sleep_until(began + REFUSAL_DELAY).await;
    unauthenticated("the user name or the password is wrong")
}

impl Access {
    /// Whether `peer` has no TLS, on a listener where such a client logs in with a password.
    pub fn takes_only_passwords(&self, listener: ListenerName, peer: &Peer) -> bool {
        *peer == Peer::Plaintext && self.passwords_without_tls.iter().any(|name| name == listener.0)
    }

    /// Accepts the user's generated token or its chosen password.
    pub(super) async fn verify_password(
        &self,
        ctx: &RequestContext,
        name: &str,
        given: &str,
    ) -> Result<Principal, RequestError> {
        let began = Instant::now();
        let mut user = self.user_with_password(ctx, name, given).await?;
        if user.is_none() {
            // A new password works on every broker at once.
            self.accounts.refresh().await?;
            user = self.user_with_password(ctx, name, given).await?;
        }
        match user {
            Some(user) => Ok(user.principal(Method::Password, None)),
            None => Err(wrong_password(began).await),
        }
    }

    async fn user_with_password(
        &self,
        ctx: &RequestContext,
        name: &str,
        given: &str,
    ) -> Result<Option<Found>, RequestError> {
        // Nobody can guess a token, so it needs no limit.
        let digest = credential::digest(given);
        let find = |key| self.accounts.cached(key).map(|user| user.with_token(&digest));
        if let Some(Ok(administrator)) = find(Key::BuiltIn(name)) {
            return Ok(Some(administrator));
        }
        let user = match find(Key::Name(name)) {
            None => return Ok(None),
            Some(Ok(user)) => return Ok(Some(user)),
            Some(Err(user)) => user,
        };
        let stored = &user.record.credential;
        if stored.chosen().next().is_none() && stored.imported().is_none() {
            return Ok(None);
        }
        let (fingerprint, record, text) =
            (password::fingerprint(stored, given), user.record.clone(), given.to_owned());
        let verify = move || password::verify(&record.credential, &text);
        let is_right = self.logins.check_password(source(ctx, &user), fingerprint, verify).await?;
        if is_right
            && stored.imported().is_some()
            && let Ok(quorum) = self.accounts.connected_quorum()
        {
            self.rehashes.clone().start(quorum.clone(), user.record.name.clone(), given.to_owned());
        }
        Ok(is_right.then(|| user.proved(Proved::Password)))
    }
}
