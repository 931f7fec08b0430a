//! Opens a connection: the protocol header, the login, the limits and the virtual host.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_amqp_wire::{
    self as wire, Encoder, Exception, FRAME_MIN, FrameKind, Method, MethodId, PROTOCOL_HEADER, ReplyCode,
    Value, is_supported_protocol,
    methods::{ConnectionOpen, ConnectionStart, ConnectionStartOk, ConnectionTune, ConnectionTuneOk},
};
use tidemill_broker_core::{Broker, Credentials, Deadline, RequestError, listener::Session, quoted};
use tidemill_runtime::net::tls::Peer;
use tidemill_types::ErrorCode;

use super::{
    End,
    input::Input,
    listing::client_properties,
    output::{Sink, write_all},
};
use crate::{
    VirtualHost,
    exceptions::exception,
    server::{RABBITMQ_VERSION, Shared},
};

/// How long a new connection waits for a broker that is starting. It is below the time that a client has to authenticate.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Who is connected, and what it has negotiated.
pub(crate) struct Client {
    pub(crate) vhost: VirtualHost,
    /// The user's name. On an open listener, it is whichever the client gave.
    pub(crate) user: String,
    /// Whether it understands a `basic.cancel` from the broker.
    pub(crate) takes_cancels: bool,
    /// Whether it understands `connection.blocked`.
    pub(super) takes_blocks: bool,
    pub(super) limits: ConnectionTuneOk,
    pub(super) mechanism: String,
    pub(super) properties: Vec<(String, String)>,
    pub(super) connected_ms: i64,
}

impl Client {
    pub(super) fn heartbeat(&self) -> Option<Duration> {
        (self.limits.heartbeat_secs > 0).then(|| Duration::from_secs(self.limits.heartbeat_secs.into()))
    }
}

/// The result of a handshake.
pub(super) struct Opened {
    pub(super) broker: Arc<Broker>,
    pub(super) client: Client,
    /// Resolves when the broker has lost its session.
    pub(super) session_end: BoxFuture<'static, RequestError>,
}

pub(super) struct Handshake<'a> {
    pub(super) session: &'a Session,
    pub(super) shared: &'a Shared,
    pub(super) input: &'a mut Input,
    pub(super) sink: &'a mut Sink,
}

fn unexpected(method: &Method, expected: MethodId) -> End {
    let text = format!("expected '{expected}', got '{}'", method.name());
    Exception::new(ReplyCode::CommandInvalid, text).caused_by(method.id()).into()
}

fn login_exception(error: &RequestError, mechanism: &str) -> Exception {
    let failure = exception(error);
    if error.code() == ErrorCode::QuotaExceeded {
        Exception { code: ReplyCode::NotAllowed, ..failure }
    } else if failure.code == ReplyCode::AccessRefused {
        Exception {
            text: format!("Login was refused using authentication mechanism {mechanism}: {error}"),
            ..failure
        }
    } else {
        failure
    }
}

impl Handshake<'_> {
    pub(super) async fn open(&mut self) -> Result<Opened, End> {
        if !is_supported_protocol(self.input.protocol_header().await?) {
            write_all(self.sink, &[PROTOCOL_HEADER.to_vec().into()], self.session.memory()).await?;
            return Err(End::lost("the client does not speak AMQP 0-9-1"));
        }
        let has_certificate = matches!(self.session.info().peer, Peer::Client(Some(_)));
        let mechanisms = if has_certificate { "PLAIN AMQPLAIN EXTERNAL" } else { "PLAIN AMQPLAIN" };
        // Libraries compare `version` with RabbitMQ's releases, whatever the product is.
        let mut offer = ConnectionStart::offer(RABBITMQ_VERSION, mechanisms);
        offer.server_properties.insert("product_version", env!("CARGO_PKG_VERSION").into());
        self.send(offer.into()).await?;
        let start = match self.receive().await? {
            Method::ConnectionStartOk(start) => start,
            other => return Err(unexpected(&other, ConnectionStartOk::ID)),
        };
        if let Some(name) = start.client_properties.get("connection_name").and_then(Value::as_str) {
            self.session.set_client_name(name);
        }
        let (broker, session_end) = self.await_broker().await.map_err(|error| exception(&error))?;
        let user = self.log_in(&start).await.map_err(|error| login_exception(&error, &start.mechanism))?;

        self.send(ConnectionTune::OFFER.into()).await?;
        let limits = match self.receive().await? {
            Method::ConnectionTuneOk(limits) => limits,
            other => return Err(unexpected(&other, ConnectionTuneOk::ID)),
        };
        ConnectionTune::OFFER.validate(&limits)?;
        let vhost = match self.receive().await? {
            Method::ConnectionOpen(open) => VirtualHost::new(&open.virtual_host),
            other => return Err(unexpected(&other, ConnectionOpen::ID)),
        };
        self.enter(&vhost, &user).await.map_err(|refusal| refusal.caused_by(ConnectionOpen::ID))?;
        self.send(Method::ConnectionOpenOk).await?;

        let takes_cancels = start.has_capability("consumer_cancel_notify");
        let client = Client {
            vhost,
            user,
            takes_cancels,
            takes_blocks: start.has_capability("connection.blocked"),
            limits,
            mechanism: start.mechanism.clone(),
            properties: client_properties(&start.client_properties),
            connected_ms: broker.node().now_ms(),
        };
        Ok(Opened { broker, client, session_end })
    }

    /// Tells the client why the handshake has ended.
    pub(super) async fn refuse(&mut self, end: &End) -> Result<(), End> {
        match end {
            End::Requested => self.send(Method::ConnectionCloseOk).await,
            End::Failed(exception) => {
                self.shared.metrics.count_exception(exception);
                self.send(exception.connection_close()).await?;
                self.input.discard_until_closed().await;
                Ok(())
            }
            End::Lost(_) => Ok(()),
        }
    }

    async fn send(&mut self, method: Method) -> Result<(), End> {
        let mut encoder = Encoder::new(FRAME_MIN);
        encoder.method(0, &method);
        Ok(write_all(self.sink, &encoder.take(), self.session.memory()).await?)
    }

    async fn receive(&mut self) -> Result<Method, End> {
        loop {
            let frame = self.input.frame().await?;
            if frame.channel != 0 {
                let text =
                    format!("a frame for channel {} arrived before 'connection.open-ok'", frame.channel);
                return Err(Exception::new(ReplyCode::ChannelError, text).into());
            }
            if frame.kind != FrameKind::Heartbeat {
                let method = frame.method()?;
                return if matches!(method, Method::ConnectionClose(_)) {
                    Err(End::Requested)
                } else {
                    Ok(method)
                };
            }
        }
    }

    async fn await_broker(
        &mut self,
    ) -> Result<(Arc<Broker>, BoxFuture<'static, RequestError>), RequestError> {
        let deadline = Deadline::within(STARTUP_TIMEOUT);
        let mut changes = self.shared.slot.changes();
        loop {
            let ready = self
                .shared
                .slot
                .get()
                .and_then(|broker| Ok((broker.clone(), broker.metadata().session_end()?)));
            // The client of an isolated broker should try another one at once.
            let slot = &self.shared.slot;
            let is_isolated = slot.get().is_err() && slot.get_even_if_isolated().is_ok();
            if ready.is_ok() || is_isolated || deadline.passed() || self.session.draining().is_cancelled() {
                return ready;
            }
            self.session.draining().run_until_cancelled(deadline.bound(changes.changed())).await;
        }
    }

    /// Returns the user's name.
    async fn log_in(&mut self, start: &ConnectionStartOk) -> Result<String, RequestError> {
        let session = self.session;
        let mut request = session.request(self.shared.operation(ConnectionStartOk::ID));
        let given = match start.mechanism.as_str() {
            "PLAIN" => wire::Credentials::from_plain(&start.response.0),
            "AMQPLAIN" => wire::Credentials::from_amqplain(&start.response.0),
            _ => None,
        };
        let authenticated = match &given {
            Some(given) => {
                request.authenticate(Credentials::password_or_token(&given.user, &given.password)).await
            }
            None if start.mechanism == "EXTERNAL" || session.is_open() => {
                request.authenticate(Credentials::None).await
            }
            None => {
                let why = format!(
                    "expected a valid response of PLAIN, AMQPLAIN or EXTERNAL, got one of {}",
                    quoted(&start.mechanism)
                );
                Err(session
                    .access()
                    .refuse(&request.unauthenticated(), RequestError::new(ErrorCode::Unauthenticated, why)))
            }
        };
        authenticated.inspect_err(|_| request.fail())?;
        let ctx = request.admit(0, Deadline::NONE).await?.ctx;
        Ok(given
            .filter(|_| session.is_open())
            .map_or_else(|| ctx.principal().login_name().to_owned(), |given| given.user))
    }

    async fn enter(&mut self, vhost: &VirtualHost, user: &str) -> Result<(), Exception> {
        let mut request = self.session.request(self.shared.operation(ConnectionOpen::ID));
        let admitted = request.admit(0, Deadline::NONE).await;
        let Err(error) = admitted.and_then(|admitted| admitted.ctx.require_namespace(vhost.namespace()))
        else {
            return Ok(());
        };
        request.fail();
        if error.code() != ErrorCode::PermissionDenied {
            return Err(exception(&error));
        }
        let text = format!("access to vhost '{}' refused for user '{user}': {error}", vhost.name());
        Err(Exception::new(ReplyCode::NotAllowed, text))
    }
}
