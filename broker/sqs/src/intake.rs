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
    Credentials, Deadline, PendingSignature, RequestCharge, RequestError, SignedHead,
    listener::{
        Request,
        http::{self, UNCHARGED_BYTES},
    },
};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::ErrorCode;

use crate::{
    body,
    error::{Kind, Result, SqsError},
    limits::MAX_BODY_BYTES,
};

/// How long a body whose sender is not known yet waits for room. It leaves time to read it before the connection must have authenticated.
const UNVERIFIED_WAIT: Duration = Duration::from_secs(3);

/// Takes in one request.
pub(crate) struct Intake<'a, 's> {
    pub(crate) request: &'a mut Request<'s>,
}

impl Intake<'_, '_> {
    /// Authenticates the request, waits for its quotas without charging them, and returns the body.
    pub(crate) async fn run(mut self, head: &Parts, body: &mut Body) -> Result<(Vec<u8>, RequestCharge)> {
        let session = self.request.session();
        let authorization = head.headers.get(header::AUTHORIZATION).map(|v| v.to_str().unwrap_or_default());
        let scheme_and_rest = authorization.map(|text| text.split_once(' ').unwrap_or((text, "")));
        let credentials = match (&session.info().peer, scheme_and_rest) {
            _ if session.is_open() => Credentials::None,
            (Peer::Plaintext, _) => {
                let why = "this listener requires TLS: use an https:// endpoint";
                return Err(self.refuse(Kind::InvalidSecurity, why));
            }
            (Peer::Client(None), None) => {
                let why = "the request must have an AWS signature or a bearer token in its Authorization header, or a \
                           client certificate";
                return Err(self.refuse(Kind::MissingAuthenticationToken, why));
            }
            (_, None) => Credentials::None,
            (_, Some((scheme, token))) if scheme.eq_ignore_ascii_case("bearer") => {
                Credentials::bearer(token, &head.headers)
            }
            (_, Some(_)) => return Box::pin(self.signed(head, body)).await,
        };
        self.request.authenticate(credentials).await?;
        self.request.await_turn(true).await?;
        body::read(session, body).await
    }

    async fn signed(&mut self, head: &Parts, body: &mut Body) -> Result<(Vec<u8>, RequestCharge)> {
        let signed = SignedHead {
            method: head.method.as_str(),
            target: head.uri.path_and_query().map_or("", |target| target.as_str()),
            headers: head.headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())).collect(),
        };
        let (session, ctx) = (self.request.session(), self.request.unauthenticated());
        let pending = session.access().begin_signature(&ctx, &session.info().peer, &signed).await?;
        if self.request.await_turn_of(pending.user()).await? {
            let (bytes, charge) = body::read(session, body).await?;
            self.verify(pending, &bytes).await?;
            return Ok((bytes, charge));
        }
        let size = http::max_size(body, MAX_BODY_BYTES)?;
        let room = self.room_for(size).await?;
        let bytes = http::collect(body, MAX_BODY_BYTES).await?;
        self.verify(pending, &bytes).await?;
        // A request that holds memory must not wait for a quota.
        self.request.await_turn(room.is_none()).await?;
        let mut charge = session.memory().reserve_request(2 * bytes.len(), Deadline::NONE).await?;
        charge.unwatch();
        Ok((bytes, charge))
    }

    async fn verify(&mut self, pending: PendingSignature<'_>, body: &[u8]) -> Result<()> {
        let ctx = self.request.unauthenticated();
        let principal = self.request.session().access().verify_signature(&ctx, pending, body).await?;
        Ok(self.request.log_in(&ctx, principal)?)
    }

    /// A small body needs no room, so a client can authenticate however many large ones are pending.
    async fn room_for(&self, size: usize) -> Result<Option<RequestCharge>> {
        if size <= UNCHARGED_BYTES {
            return Ok(None);
        }
        let room = self.request.session().memory().reserve_unverified(size);
        match tokio::time::timeout(UNVERIFIED_WAIT, room).await {
            Ok(room) => Ok(Some(room)),
            Err(_) => Err(SqsError::new(
                Kind::ServiceUnavailable,
                "Too many large requests on new connections are waiting for their signature check.",
            )),
        }
    }

    fn refuse(&self, kind: Kind, why: &str) -> SqsError {
        let (access, ctx) = (self.request.session().access(), self.request.unauthenticated());
        let error = access.refuse(&ctx, RequestError::new(ErrorCode::Unauthenticated, why));
        SqsError { kind, ..error.into() }
    }
}
