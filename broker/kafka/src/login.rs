//! Who the client of one connection is. It authenticates by SASL, or else by its certificate, and may do so again (KIP-368).

use std::time::SystemTime;

use bytes::Bytes;
use tidemill_broker_core::{
    Access, Broker, ConnectionPermit, Credentials, Principal, RequestContext, RequestError, quoted,
};
use tidemill_kafka_wire::{
    Code,
    messages::{SaslAuthenticateResponse, SaslHandshakeResponse},
};
use tidemill_runtime::net::{Admission, tls::Peer};
use tokio::sync::watch;

use crate::sasl::{Exchange, MECHANISMS, Step, Verifier};

pub(crate) struct Login<'a> {
    broker: &'a Broker,
    access: &'a Access,
    peer: Peer,
    /// Whether the connection needs no credentials.
    pub(crate) is_open: bool,
    /// Granted once the connection has a principal.
    pub(crate) admission: Admission,
    pub(crate) principal: watch::Sender<Principal>,
    exchange: Option<Exchange>,
    permit: Option<ConnectionPermit>,
}

/// Resolves when the connection's latest authentication has ended.
pub(crate) async fn ended(mut principals: watch::Receiver<Principal>) -> RequestError {
    loop {
        let principal = principals.borrow_and_update().clone();
        tokio::select! {
            biased;
            Ok(()) = principals.changed() => {}
            error = principal.ended() => return error,
        }
    }
}

impl<'a> Login<'a> {
    pub(crate) fn new(broker: &'a Broker, access: &'a Access, peer: Peer) -> Self {
        let (open, admission) = (access.without_credentials(&peer), Admission::default());
        let is_open = open.is_some();
        if is_open {
            admission.grant();
        }
        let principal = watch::Sender::new(open.unwrap_or_default());
        Self { broker, access, peer, is_open, admission, principal, exchange: None, permit: None }
    }

    fn verifier<'b>(&'b self, ctx: &'b RequestContext) -> Verifier<'b> {
        Verifier { broker: self.broker, access: self.access, ctx, peer: &self.peer }
    }

    /// Whether a SASL exchange has begun and is not over.
    pub(crate) fn is_exchanging(&self) -> bool {
        self.exchange.is_some()
    }

    /// Whether the client has a certificate, and has neither used it nor begun SASL.
    pub(crate) fn has_unused_certificate(&self) -> bool {
        !self.admission.is_granted() && !self.is_exchanging() && matches!(self.peer, Peer::Client(Some(_)))
    }

    /// Authenticates a client that does not use SASL.
    pub(crate) async fn use_certificate(&mut self, ctx: &RequestContext) -> Result<(), RequestError> {
        if self.is_exchanging() {
            return Err(self.verifier(ctx).refuse("the SASL exchange is not complete"));
        }
        let principal = self.access.authenticate(ctx, &self.peer, Credentials::None).await?;
        self.admit(ctx, principal)
    }

    fn admit(&mut self, ctx: &RequestContext, principal: Principal) -> Result<(), RequestError> {
        if self.permit.is_none() {
            self.permit = Some(principal.connect().map_err(|error| self.access.refuse(ctx, error))?);
        } else if self.principal.borrow().name() != principal.name() {
            return Err(self.verifier(ctx).refuse("a connection cannot authenticate again as another user"));
        }
        self.principal.send_replace(principal);
        self.admission.grant();
        Ok(())
    }

    /// Begins a SASL exchange. After an error, the connection must be closed.
    pub(crate) fn handshake(
        &mut self,
        ctx: &RequestContext,
        mechanism: &str,
    ) -> (SaslHandshakeResponse, Result<(), RequestError>) {
        let offered = if self.is_open { &[][..] } else { &MECHANISMS[..] };
        let (error, why) = match Exchange::start(mechanism) {
            _ if self.is_open => (
                Code::UNSUPPORTED_SASL_MECHANISM,
                "SASL needs TLS, and a broker whose auth is optional or required".to_owned(),
            ),
            _ if self.is_exchanging() => {
                (Code::ILLEGAL_SASL_STATE, "the SASL exchange is not complete".to_owned())
            }
            None => (
                Code::UNSUPPORTED_SASL_MECHANISM,
                format!(
                    "invalid SASL mechanism {}: expected one of {}",
                    quoted(mechanism),
                    offered.join(", ")
                ),
            ),
            exchange => {
                self.exchange = exchange;
                (Code::NONE, String::new())
            }
        };
        let result = if error == Code::NONE { Ok(()) } else { Err(self.verifier(ctx).refuse(&why)) };
        (
            SaslHandshakeResponse {
                error,
                mechanisms: offered.iter().map(|&name| name.to_owned()).collect(),
            },
            result,
        )
    }

    /// Takes the client's next SASL message. After an error, the connection must be closed.
    pub(crate) async fn step(
        &mut self,
        ctx: &RequestContext,
        message: &[u8],
    ) -> Result<SaslAuthenticateResponse, RequestError> {
        let Some(exchange) = self.exchange.take() else {
            return Err(self.verifier(ctx).refuse("a SaslHandshake request must come first"));
        };
        let step = self.verifier(ctx).step(exchange, message).await?;
        let (token, session_lifetime_ms) = match step {
            Step::Continue(exchange, challenge) => {
                self.exchange = Some(exchange);
                (challenge, 0)
            }
            Step::Done(principal, last) => {
                let lifetime = principal.profile().expires.map_or(0, lifetime_ms);
                self.admit(ctx, principal)?;
                (last, lifetime)
            }
        };
        Ok(SaslAuthenticateResponse { token: Bytes::from(token), session_lifetime_ms, ..Default::default() })
    }
}

/// It is never 0, which means no limit. The upper bound keeps the clients' timers from overflowing.
fn lifetime_ms(expires: SystemTime) -> i64 {
    let left = expires.duration_since(SystemTime::now()).unwrap_or_default();
    i32::try_from(left.as_millis()).unwrap_or(i32::MAX).max(1).into()
}
