//! Authenticates a request and reads its body, in the order that keeps strangers out of the broker's memory.
//!
//! A signature can be verified only with the whole body. Unless the user has already authenticated on the connection, that
//! body is read within a budget of its own.

use std::time::Duration;

use axum::{
    body::Body,
    http::{header, request::Parts},
};
use tidemill_broker_core::{
    Access, Broker, Credentials, PendingSignature, RequestCharge, RequestContext, RequestError, SignedHead,
};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::ErrorCode;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{
    body,
    connection::Connection,
    error::{Kind, Result, SqsError},
    quota::{self, MAX_WAIT},
    service::UNCHARGED_BYTES,
};

/// The size of all bodies whose senders are not known yet.
pub(crate) const UNVERIFIED_BYTES: usize = 32 << 20;
/// How long such a body waits for room. It leaves time to read it before the connection must have authenticated.
const UNVERIFIED_WAIT: Duration = Duration::from_secs(3);

/// What is needed to take in one request.
pub(crate) struct Intake<'a> {
    pub(crate) broker: &'a Broker,
    pub(crate) access: &'a Access,
    pub(crate) connection: &'a Connection,
    /// Has a permit for each of [`UNVERIFIED_BYTES`].
    pub(crate) unverified: &'a Semaphore,
}

impl Intake<'_> {
    /// Sets the principal of `ctx`, waits for its quotas without charging them, and returns the body.
    pub(crate) async fn run(
        &self,
        ctx: &mut RequestContext,
        head: &Parts,
        body: &mut Body,
    ) -> Result<(Vec<u8>, RequestCharge)> {
        let peer = &self.connection.info.peer;
        let authorization = head.headers.get(header::AUTHORIZATION).map(|v| v.to_str().unwrap_or_default());
        let scheme_and_rest = authorization.map(|text| text.split_once(' ').unwrap_or((text, "")));
        ctx.principal = match (self.access.without_credentials(peer), peer, scheme_and_rest) {
            (Some(principal), ..) => principal,
            (None, Peer::Plaintext, _) => {
                let why = "this listener requires TLS: use an https:// endpoint";
                return Err(self.refuse(ctx, Kind::InvalidSecurity, why));
            }
            (None, Peer::Client(None), None) => {
                let why = "the request must have an AWS signature or a bearer token in its Authorization header, or a \
                           client certificate";
                return Err(self.refuse(ctx, Kind::MissingAuthenticationToken, why));
            }
            (None, _, None) => self.access.authenticate(ctx, peer, Credentials::None).await?,
            (None, _, Some((scheme, token))) if scheme.eq_ignore_ascii_case("bearer") => {
                self.access.authenticate(ctx, peer, Credentials::Bearer(token.trim())).await?
            }
            (None, _, Some(_)) => return Box::pin(self.signed(ctx, head, body)).await,
        };
        self.connection.admit(&ctx.principal)?;
        quota::await_turn(&ctx.principal, MAX_WAIT).await?;
        body::read(self.broker, ctx, body).await
    }

    async fn signed(
        &self,
        ctx: &mut RequestContext,
        head: &Parts,
        body: &mut Body,
    ) -> Result<(Vec<u8>, RequestCharge)> {
        let signed = SignedHead {
            method: head.method.as_str(),
            target: head.uri.path_and_query().map_or("", |target| target.as_str()),
            headers: head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect(),
        };
        let pending = self.access.begin_signature(ctx, &self.connection.info.peer, &signed).await?;
        if let Some(earlier) = self.connection.earlier(pending.user()) {
            quota::await_turn(&earlier, MAX_WAIT).await?;
            let (bytes, charge) = body::read(self.broker, ctx, body).await?;
            self.verify(ctx, pending, &bytes).await?;
            return Ok((bytes, charge));
        }
        let size = body::max_size(body)?;
        let room = self.room_for(size).await?;
        let bytes = body::collect(body).await?;
        self.verify(ctx, pending, &bytes).await?;
        // A request that holds memory must not wait for a quota.
        quota::await_turn(&ctx.principal, if room.is_some() { Duration::ZERO } else { MAX_WAIT }).await?;
        let mut charge = self.broker.memory().reserve_request(ctx, 2 * bytes.len()).await?;
        charge.received();
        Ok((bytes, charge))
    }

    async fn verify(
        &self,
        ctx: &mut RequestContext,
        pending: PendingSignature<'_>,
        body: &[u8],
    ) -> Result<()> {
        ctx.principal = self.access.verify_signature(ctx, pending, body).await?;
        self.connection.admit(&ctx.principal)
    }

    /// A small body needs no room, so a client can authenticate however many large ones are pending.
    async fn room_for(&self, size: usize) -> Result<Option<SemaphorePermit<'_>>> {
        if size <= UNCHARGED_BYTES {
            return Ok(None);
        }
        let room = self.unverified.acquire_many(u32::try_from(size).unwrap_or(u32::MAX));
        match tokio::time::timeout(UNVERIFIED_WAIT, room).await {
            Ok(Ok(room)) => Ok(Some(room)),
            _ => Err(SqsError::new(
                Kind::ServiceUnavailable,
                "Too many large requests on new connections are waiting for their signature check.",
            )),
        }
    }

    fn refuse(&self, ctx: &RequestContext, kind: Kind, why: &str) -> SqsError {
        let error = self.access.refuse(ctx, RequestError::new(ErrorCode::Unauthenticated, why));
        SqsError { kind, ..error.into() }
    }
}
