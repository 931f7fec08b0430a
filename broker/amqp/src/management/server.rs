//! Starts the listener.

use tidemill_broker_core::{BrokerConfig, Front, FrontContext, listener::http::serve_rest};
use tidemill_runtime::net;

use super::{cluster, service::Service};

/// The port of RabbitMQ's management API.
pub const MANAGEMENT_PORT: u16 = 15_672;

/// Serves RabbitMQ's management API on `socket` for the broker that `config` describes.
#[must_use]
pub fn management_front(socket: net::Listener, config: &BrokerConfig) -> Front {
    let service = Service::new(config.name.clone(), cluster::listeners(config, socket.local_addr()));
    Front::new("AMQP management server", move |context: FrontContext| serve_rest(service, socket, &context))
}
