//! Authenticates users by SCRAM. An unknown user looks like a wrong password.

use futures::future::BoxFuture;
use tidemill_auth::scram::{self, ClientFirst, Exchange};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::{ClusterId, user::ScramHash};
use tokio::time::Instant;

use super::{
    Access, Method, Principal, RequestContext,
    accounts::{Found, Key},
    password::{source, wrong_password},
};
use crate::error::RequestError;

/// A SCRAM exchange that waits for the client's proof.
pub struct ScramExchange {
    exchange: Exchange,
    /// `None` if no user of that name has a password for this mechanism.
    user: Option<Found>,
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
        let mut user = accounts.find(Key::Name(first.user)).await?;
        // An unknown name has waited for the quorum. A known one waits as long, and gets the salt of a token that is brand new.
        if user.is_some() && accounts.refresh().await.is_ok() {
            user = accounts.find(Key::Name(first.user)).await?;
        }
        let user = user.filter(|user| user.record.credential.scram(hash).is_some());
        let keys =
            match (user.as_ref().and_then(|user| user.record.credential.scram(hash)), &accounts.built_in) {
                (Some(keys), _) => keys.clone(),
                // Both values are the same on every broker and after a restart.
                (None, Some(administrator)) => scram::decoy(hash, &administrator.signing_key.0, first.user)?,
                (None, None) => scram::decoy(hash, cluster.0.as_bytes(), first.user)?,
            };
        let (exchange, challenge) = first.challenge(hash, keys)?;
        Ok((ScramExchange { exchange, user }, challenge))
    }
}

impl ScramExchange {
    /// Checks the client's proof. Returns the user and the last message for the client. Pass errors to [`Access::refuse`].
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
            let (began, signature) = (Instant::now(), self.exchange.finish(message)?);
            if let Some(user) =
                self.user.as_ref().filter(|user| user.record.credential.chosen().next().is_some())
            {
                access.logins.pace_proof(source(ctx, user), signature.is_some()).await?;
            }
            match self.user.zip(signature) {
                Some((user, signature)) => Ok((user.principal(Method::Scram, None), signature)),
                None => Err(wrong_password(began).await),
            }
        })
    }
}
