//! The SASL mechanisms.

use tidemill_broker_core::{
    Access, Broker, Credentials, NamedUser, Principal, RequestContext, RequestError, ScramExchange,
};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::{ErrorCode, user::ScramHash};

/// The names of the mechanisms.
pub(crate) const MECHANISMS: [&str; 4] = [SCRAM_SHA_512, SCRAM_SHA_256, PLAIN, OAUTHBEARER];
const SCRAM_SHA_512: &str = "SCRAM-SHA-512";
const SCRAM_SHA_256: &str = "SCRAM-SHA-256";
const PLAIN: &str = "PLAIN";
const OAUTHBEARER: &str = "OAUTHBEARER";
/// The challenge that refuses a bearer token (RFC 7628).
const INVALID_TOKEN: &[u8] = br#"{"status":"invalid_token"}"#;

/// The message that the client sends next.
pub(crate) enum Exchange {
    Plain,
    Bearer,
    /// Its acknowledgement of [`INVALID_TOKEN`].
    BearerRefused(RequestError),
    ScramFirst(ScramHash),
    ScramProof(Box<ScramExchange>),
}

/// The result of a message, with the bytes for the client.
pub(crate) enum Step {
    Continue(Exchange, Vec<u8>),
    Done(Principal, Vec<u8>),
}

/// Checks the messages of one client. It writes each failure to the audit log.
pub(crate) struct Verifier<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) access: &'a Access,
    pub(crate) ctx: &'a RequestContext,
    pub(crate) peer: &'a Peer,
}

impl Exchange {
    pub(crate) fn start(mechanism: &str) -> Option<Self> {
        match mechanism {
            SCRAM_SHA_512 => Some(Self::ScramFirst(ScramHash::Sha512)),
            SCRAM_SHA_256 => Some(Self::ScramFirst(ScramHash::Sha256)),
            PLAIN => Some(Self::Plain),
            OAUTHBEARER => Some(Self::Bearer),
            _ => None,
        }
    }
}

impl Verifier<'_> {
    pub(crate) async fn step(&self, exchange: Exchange, message: &[u8]) -> Result<Step, RequestError> {
        let audited = |error| self.access.refuse(self.ctx, error);
        match exchange {
            Exchange::Plain => {
                let parsed = plain(message).ok_or_else(|| {
                    self.refuse(
                        "invalid PLAIN message: expected an authorization id, a user name and a password",
                    )
                })?;
                Ok(Step::Done(self.verify(parsed).await?, Vec::new()))
            }
            Exchange::Bearer => {
                let parsed = bearer(message)
                    .ok_or_else(|| self.refuse("invalid OAUTHBEARER message: expected auth=Bearer TOKEN"))?;
                match self.verify(parsed).await {
                    Ok(principal) => Ok(Step::Done(principal, Vec::new())),
                    Err(error) if error.code().retryable() => Err(error),
                    Err(error) => Ok(Step::Continue(Exchange::BearerRefused(error), INVALID_TOKEN.to_vec())),
                }
            }
            Exchange::BearerRefused(error) => Err(error),
            Exchange::ScramFirst(hash) => {
                let (exchange, challenge) = self
                    .broker
                    .users()
                    .start_scram(self.ctx, self.peer, hash, message)
                    .await
                    .map_err(audited)?;
                Ok(Step::Continue(Exchange::ScramProof(Box::new(exchange)), challenge))
            }
            Exchange::ScramProof(exchange) => {
                let user = exchange.user();
                let proven = exchange.finish(self.access, self.ctx, message).await;
                let (principal, signature) =
                    proven.map_err(|error| self.access.refuse_user(self.ctx, user.as_deref(), error))?;
                Ok(Step::Done(principal, signature))
            }
        }
    }

    async fn verify(
        &self,
        (authzid, credentials): (&str, Credentials<'_>),
    ) -> Result<Principal, RequestError> {
        let principal = self.access.authenticate(self.ctx, self.peer, credentials).await?;
        if authzid.is_empty() || authzid == principal.login_name() {
            return Ok(principal);
        }
        Err(self.refuse("the authorization id must be empty or the user's name"))
    }

    pub(crate) fn refuse(&self, why: &str) -> RequestError {
        self.access.refuse(self.ctx, RequestError::new(ErrorCode::Unauthenticated, why))
    }
}

/// The authorization id and the credentials in a message of RFC 4616.
fn plain(message: &[u8]) -> Option<(&str, Credentials<'_>)> {
    let (authzid, rest) = str::from_utf8(message).ok()?.split_once('\0')?;
    let (user, password) = rest.split_once('\0')?;
    Some((authzid, Credentials::Password { user, password }))
}

/// The same for RFC 7628. Extensions are ignored.
fn bearer(message: &[u8]) -> Option<(&str, Credentials<'_>)> {
    let mut fields = str::from_utf8(message).ok()?.split('\x01');
    let header = fields.next()?.strip_prefix(['n', 'y'])?.strip_prefix(',')?.strip_suffix(',')?;
    let authzid = if header.is_empty() { header } else { header.strip_prefix("a=")? };
    let (scheme, token) = fields.find_map(|field| field.strip_prefix("auth="))?.split_once(' ')?;
    scheme
        .eq_ignore_ascii_case("bearer")
        .then_some((authzid, Credentials::Bearer(token.trim(), NamedUser::Preferred(authzid))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bearer_message_has_a_token_among_its_extensions() {
        let parsed = bearer(b"n,a=app,\x01host=x\x01auth=Bearer t\x01trace=1\x01\x01");
        assert!(matches!(parsed, Some(("app", Credentials::Bearer("t", NamedUser::Preferred("app"))))));
        for bad in ["", "n,", "n,,\x01\x01", "n,,\x01auth=Basic t\x01\x01", "p=x,,\x01auth=Bearer t\x01\x01"]
        {
            assert!(bearer(bad.as_bytes()).is_none(), "{bad:?}");
        }
    }
}
