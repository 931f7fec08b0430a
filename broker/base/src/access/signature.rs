//! Authenticates a request by its AWS signature. The access key id is the user's name.
//!
//! A signature covers the body, so there are two steps, and a front reads the body only if the first one succeeds.

use std::time::SystemTime;

use futures::future::BoxFuture;
use tidemill_auth::sigv4::{Refusal, Signature};
use tidemill_runtime::net::tls::Peer;

use super::{
    Access, Method, Principal, RequestContext,
    accounts::{Found, Key},
    authenticate::unauthenticated,
    revocation::Proved,
};
use crate::error::RequestError;

pub use tidemill_auth::sigv4::{Fault as SignatureFault, Head as SignedHead};

/// Why a signed request was refused. It is already in the audit log.
#[derive(Debug)]
pub struct SignatureError {
    /// `None` if the signature is not the reason.
    pub fault: Option<SignatureFault>,
    /// The error for the client.
    pub error: RequestError,
}

/// A recent signature with a known key. It proves nothing until [`Access::verify_signature`] accepts it.
pub struct PendingSignature<'a> {
    signature: Signature<'a>,
    found: Found,
}

impl PendingSignature<'_> {
    /// The user that the request claims to be from.
    #[must_use]
    pub fn user(&self) -> &str {
        self.signature.access_key
    }
}

fn unknown_key() -> Refusal {
    // The id is left out, because a client may have put its secret there by mistake.
    let message = "the access key id is not the name of a user that has a generated token";
    Refusal { fault: SignatureFault::UnknownKey, message: message.to_owned() }
}

fn omitted_key() -> Refusal {
    let message =
        "the user was restored from a backup without its SQS secret key; run `tidemill user rotate` for it";
    Refusal { fault: SignatureFault::UnknownKey, message: message.to_owned() }
}

impl Access {
    /// Checks the form, the time and the access key of a signature.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, or a retryable error if the users cannot be read.
    pub async fn begin_signature<'a>(
        &self,
        ctx: &RequestContext,
        peer: &Peer,
        head: &SignedHead<'a>,
    ) -> Result<PendingSignature<'a>, SignatureError> {
        let failed = |error| SignatureError { fault: None, error: self.refuse(ctx, error) };
        Self::client(peer).map_err(failed)?;
        let signature =
            Signature::parse(head, SystemTime::now()).map_err(|e| self.refuse_signature(ctx, None, e))?;
        let found = match self.accounts.cached(Key::BuiltIn(signature.access_key)) {
            None => self.accounts.find(Key::Name(signature.access_key)).await.map_err(failed)?,
            administrator => administrator,
        };
        let found = found.filter(|found| found.record.credential.token().is_some());
        let found =
            found.ok_or_else(|| self.refuse_signature(ctx, Some(signature.access_key), unknown_key()))?;
        Ok(PendingSignature { signature, found })
    }

    /// Verifies a signature with the body of its request.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`.
    pub fn verify_signature<'a>(
        &'a self,
        ctx: &'a RequestContext,
        pending: PendingSignature<'a>,
        body: &'a [u8],
    ) -> BoxFuture<'a, Result<Principal, SignatureError>> {
        Box::pin(async move {
            let PendingSignature { signature, mut found } = pending;
            let verify = |found: &Found| {
                let credential = found.record.credential.token().ok_or_else(unknown_key)?;
                let key = credential.sqs_key().ok_or_else(omitted_key)?;
                let result = signature.verify(key, body).map(|()| Proved::Token);
                let previous = found.record.valid_previous().and_then(|(old, _)| old.token.sqs_key());
                let Some(previous) = previous else { return result };
                result.or_else(|_| signature.verify(previous, body).map(|()| Proved::PreviousToken))
            };
            let mut result = verify(&found);
            // The key may belong to the stored user with the administrator's name, or be newer than this broker's copy.
            for refreshes in [false, true] {
                if result.is_ok() || (refreshes && self.accounts.refresh().await.is_err()) {
                    break;
                }
                if let Some(current) = self.accounts.cached(Key::Name(signature.access_key))
                    && current.record.credential != found.record.credential
                {
                    result = verify(&current);
                    found = current;
                }
            }
            let secret =
                result.map_err(|refusal| self.refuse_signature(ctx, Some(signature.access_key), refusal))?;
            Ok(found.proved(secret).principal(Method::SigV4, None))
        })
    }

    fn refuse_signature(&self, ctx: &RequestContext, user: Option<&str>, refusal: Refusal) -> SignatureError {
        SignatureError {
            fault: Some(refusal.fault),
            error: self.refuse_user(ctx, user, unauthenticated(refusal.message)),
        }
    }
}
