//! Authenticates users by SCRAM. An unknown user looks like a wrong password.

use futures::future::BoxFuture;
use tidemill_auth::scram::{self, ClientFirst, Exchange, Proof};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::{ClusterId, user::ScramHash};
use tokio::time::Instant;

use super::{
    Access, Method, Principal, RequestContext,
    accounts::{Found, Key},
    password::{source, wrong_password},
    revocation::Proved,
};
use crate::error::RequestError;

/// A SCRAM exchange that waits for the client's proof.
pub struct ScramExchange {
    exchange: Exchange,
    hash: ScramHash,
    /// `None` if no user of that name has a password for this mechanism.
    user: Option<Found>,
    /// The built-in administrator, if `user` is the stored user with its name.
    administrator: Option<Found>,
}

impl Access {
    /// Reads a client's first message, and returns the challenge.
    pub(crate) async fn start_scram(
        &self,
        cluster: ClusterId,
        ctx: &RequestContext,
        peer: &Peer,
        hash: ScramHash,
        message: &[u8],
    ) -> Result<(ScramExchange, Vec<u8>), RequestError> {
        if !self.takes_only_passwords(ctx.listener, peer) {
            Self::client(peer)?;
        }
        let (first, accounts) = (ClientFirst::parse(message)?, &self.accounts);
        // A known name waits for the quorum as long as an unknown one, and gets the salt of a password that is brand new.
        let refreshed = accounts.refresh().await;
        let stored = accounts.cached(Key::Name(first.user));
        let mut administrator = accounts.cached(Key::BuiltIn(first.user));
        if stored.is_none() && administrator.is_none() {
            refreshed?;
        }
        let user = stored
            .filter(|user| user.record.credential.scram(hash).is_some())
            .or_else(|| administrator.take());
        let keys =
            match (user.as_ref().and_then(|user| user.record.credential.scram(hash)), &accounts.built_in) {
                (Some(keys), _) => keys.clone(),
                // Both values are the same on every broker and after a restart.
                (None, Some(administrator)) => scram::decoy(hash, &administrator.signing_key.0, first.user)?,
                (None, None) => scram::decoy(hash, cluster.0.as_bytes(), first.user)?,
            };
        let (exchange, challenge) = first.challenge(hash, keys)?;
        Ok((ScramExchange { exchange, hash, user, administrator }, challenge))
    }

    /// The server's last message, if a proof for the salt of `stored` was made with the built-in administrator's token.
    async fn administrator_signature(
        &self,
        hash: ScramHash,
        stored: Option<&Found>,
        proof: Option<Proof>,
    ) -> Result<Option<Vec<u8>>, RequestError> {
        let stored = stored.and_then(|user| user.record.credential.scram(hash));
        let (Some(stored), Some(proof), Some(keys)) = (stored, proof, &self.administrator_keys) else {
            return Ok(None);
        };
        Ok(keys.like(hash, stored).await?.and_then(|keys| proof.verify(hash, &keys)))
    }
}

impl ScramExchange {
    /// The user that the client claims to be, if it has a password for the mechanism.
    #[must_use]
    pub fn user(&self) -> Option<String> {
        self.user.as_ref().map(|user| user.record.name.to_string())
    }

    /// Checks the client's proof. Returns the user and the last message for the client. Pass errors to [`Access::refuse_user`].
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, or `OVERLOADED` if too many logins of this user have failed at the client's address.
    pub fn finish<'a>(
        self,
        access: &'a Access,
        ctx: &'a RequestContext,
        message: &'a [u8],
    ) -> BoxFuture<'a, Result<(Principal, Vec<u8>), RequestError>> {
        Box::pin(async move {
            let began = Instant::now();
            let proof = self.exchange.proof(message);
            let signature = self.exchange.finish(message)?;
            let with_previous = self.user.as_ref().filter(|_| signature.is_none()).and_then(|user| {
                let (previous, _) = user.record.valid_previous()?;
                proof.as_ref()?.verify(self.hash, previous.scram(self.hash)?)
            });
            if let Some(administrator) = self.administrator.filter(|_| signature.is_none())
                && let Some(signature) =
                    access.administrator_signature(self.hash, self.user.as_ref(), proof).await?
            {
                return Ok((administrator.proved(Proved::Token).principal(Method::Scram, None), signature));
            }
            let hash = self.hash;
            let is_chosen = |user: &Found| user.record.credential.chosen().any(|(of, _)| of == hash);
            let secret = match &self.user {
                _ if with_previous.is_some() => Proved::PreviousToken,
                Some(user) if is_chosen(user) => Proved::Password,
                _ => Proved::Token,
            };
            let signature = signature.or(with_previous);
            if let Some(user) =
                self.user.as_ref().filter(|user| user.record.credential.chosen().next().is_some())
            {
                access.logins.pace_proof(source(ctx, user), signature.is_some()).await?;
            }
            match self.user.zip(signature) {
                Some((user, signature)) => {
                    Ok((user.proved(secret).principal(Method::Scram, None), signature))
                }
                None => Err(wrong_password(began).await),
            }
        })
    }
}
