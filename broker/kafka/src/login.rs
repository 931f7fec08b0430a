//! Who the client of one connection is. It authenticates by SASL, or else by its certificate, and may do so again (KIP-368).

use std::time::SystemTime;

use bytes::Bytes;
use tidemill_broker_core::{Broker, Credentials, RequestContext, RequestError, listener::Session, quoted};
use tidemill_kafka_wire::{
    Code,
    messages::{SaslAuthenticateResponse, SaslHandshakeResponse},
};
use tidemill_runtime::net::tls::Peer;

use crate::sasl::{Exchange, MECHANISMS, Step, Verifier};

pub(crate) struct Login<'a> {
    broker: &'a Broker,
    session: &'a Session,
    exchange: Option<Exchange>,
}

impl<'a> Login<'a> {
    pub(crate) fn new(broker: &'a Broker, session: &'a Session) -> Self {
        Self { broker, session, exchange: None }
    }

    fn verifier<'b>(&'b self, ctx: &'b RequestContext) -> Verifier<'b> {
        Verifier { broker: self.broker, access: self.session.access(), ctx, peer: &self.session.info().peer }
    }

    /// Whether a SASL exchange has begun and is not over.
    pub(crate) fn is_exchanging(&self) -> bool {
        self.exchange.is_some()
    }

    /// Whether the client has a certificate, and has neither used it nor begun SASL.
    pub(crate) fn has_unused_certificate(&self) -> bool {
        !self.session.is_authenticated()
            && !self.is_exchanging()
            && matches!(self.session.info().peer, Peer::Client(Some(_)))
    }

    /// Authenticates a client that does not use SASL.
    pub(crate) async fn use_certificate(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        if self.is_exchanging() {
            return Err(self.verifier(ctx).refuse("the SASL exchange is not complete"));
        }
        let peer = &self.session.info().peer;
        let principal = self.session.access().authenticate(ctx, peer, Credentials::None).await?;
        self.session.log_in(ctx, &principal)
    }

    /// Begins a SASL exchange. After an error, the connection must be closed.
    pub(crate) fn handshake(
        &mut self,
        ctx: &RequestContext,
        mechanism: &str,
    ) -> (SaslHandshakeResponse, Result<(), RequestError>) {
        let offered = if self.session.is_open() { &[][..] } else { &MECHANISMS[..] };
        let (error, why) = match Exchange::start(mechanism) {
            _ if self.session.is_open() => (
                Code::UNSUPPORTED_SASL_MECHANISM,
                "SASL needs TLS or auth-passwords-without-tls, and a broker whose auth is optional or required".to_owned(),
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
                self.session.log_in(ctx, &principal)?;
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
