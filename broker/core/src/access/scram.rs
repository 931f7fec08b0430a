//! Authenticates users by SCRAM. An unknown user looks like a wrong password.

use tidemill_auth::scram::{self, ClientFirst, Exchange};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::{ClusterId, user::ScramHash};

use super::{
    Access, Method, Principal,
    accounts::{Found, Key},
    authenticate::unauthenticated,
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
        peer: &Peer,
        hash: ScramHash,
        message: &[u8],
    ) -> Result<(ScramExchange, Vec<u8>), RequestError> {
        Self::client(peer)?;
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
    /// `UNAUTHENTICATED`.
    pub fn finish(self, message: &[u8]) -> Result<(Principal, Vec<u8>), RequestError> {
        let proven = self.user.zip(self.exchange.finish(message)?);
        let (user, signature) =
            proven.ok_or_else(|| unauthenticated("the user name or the password is wrong"))?;
        Ok((user.principal(Method::Scram, None), signature))
    }
}
