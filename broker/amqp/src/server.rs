//! The AMQP listener, and how the listener layer treats its clients.

use std::sync::Arc;

use futures::FutureExt;
use tidemill_amqp_wire::{HANDSHAKE_FRAME_MAX, Method, MethodId, methods as m};
use tidemill_broker_core::{
    BrokerConfig, BrokerSlot, Front, ListenerName,
    listener::{Authentication, Listener, OnAbort, Operation, Policy, QuotaPolicy, Traffic, Transport},
};
use tidemill_runtime::net::{self, tls::Protocol};

use crate::{connection, metrics::AmqpMetrics};

/// AMQP's usual port.
pub const DEFAULT_PORT: u16 = 5672;

/// The version of RabbitMQ whose behaviour this front follows. Clients and tools read it to choose their requests.
pub(crate) const RABBITMQ_VERSION: &str = "4.2.0";

pub(crate) const NAME: ListenerName = ListenerName("amqp");
/// Open connections. Further ones are closed at once.
pub(crate) const MAX_CONNECTIONS: usize = 10_000;

const TRANSPORT: Transport = Transport {
    tls: Protocol::Amqp,
    // The frame with the credentials, and a `connection.close-ok` if they are refused.
    unauthenticated_bytes: HANDSHAKE_FRAME_MAX as usize + (1 << 10),
    await_advertised: None,
    max_unsent_bytes: Some(256 << 10),
    on_abort: OnAbort::Close,
};

/// The methods that count as requests, with the most frequent ones first.
fn requests() -> Vec<MethodId> {
    let mut ids = vec![
        m::BasicPublish::ID,
        m::BasicAck::ID,
        m::BasicNack::ID,
        m::BasicReject::ID,
        m::BasicGet::ID,
        m::BasicQos::ID,
        m::BasicConsume::ID,
        m::BasicCancel::ID,
        m::BasicRecover::ID,
        m::BasicRecoverAsync::ID,
        m::QueueDeclare::ID,
        m::QueueBind::ID,
        m::QueueUnbind::ID,
        m::QueuePurge::ID,
        m::QueueDelete::ID,
        m::ExchangeDeclare::ID,
        m::ExchangeBind::ID,
        m::ExchangeUnbind::ID,
        m::ExchangeDelete::ID,
        m::ConfirmSelect::ID,
        m::ChannelFlow::ID,
        m::ChannelClose::ID,
        m::ConnectionStartOk::ID,
        m::ConnectionOpen::ID,
        m::ConnectionUpdateSecret::ID,
    ];
    ids.extend(
        [Method::ChannelOpen, Method::TxSelect, Method::TxCommit, Method::TxRollback].iter().map(Method::id),
    );
    ids
}

/// What the connections of a listener share.
pub(crate) struct Shared {
    pub(crate) slot: BrokerSlot,
    pub(crate) metrics: AmqpMetrics,
    /// The broker's name, and the listener's port.
    pub(crate) endpoint: (String, u16),
    operations: Vec<(MethodId, Operation)>,
}

impl Shared {
    pub(crate) fn operation(&self, method: MethodId) -> Operation {
        self.operations
            .iter()
            .find(|(id, _)| *id == method)
            .map_or(Operation::OTHER, |(_, operation)| *operation)
    }
}

/// Serves AMQP 0-9-1 on `socket`.
#[must_use]
pub fn front(socket: net::Listener, config: &BrokerConfig) -> Front {
    let member = config.name.clone();
    Front::new(NAME.0, move |context| {
        let traffic = |id: MethodId| Traffic { writes: id == m::BasicPublish::ID, ..Traffic::default() };
        let policy = Policy {
            name: NAME,
            max_connections: MAX_CONNECTIONS,
            authentication: Authentication::PerConnection,
            quota: QuotaPolicy::Delay,
            operations: requests().into_iter().map(|id| (id.to_string(), traffic(id))).collect(),
        };
        let listener = Listener::new(policy, &context);
        let shared = Arc::new(Shared {
            metrics: AmqpMetrics::register(&context.metrics, &member),
            operations: requests().into_iter().map(|id| (id, listener.operation(&id.to_string()))).collect(),
            slot: context.slot,
            endpoint: (member, socket.local_addr().port()),
        });
        listener.serve(socket, TRANSPORT, move |session, socket| {
            connection::serve(session, socket, shared.clone()).boxed()
        })
    })
}
