//! Serves HTTP/1.1 connections, and says how the listener layer treats them.

use std::{collections::BTreeSet, sync::Arc};

use futures::FutureExt;
use tidemill_broker_core::{
    BrokerConfig, Front, FrontContext, ListenerName,
    listener::{Authentication, Listener, OnAbort, Policy, QuotaPolicy, Traffic, Transport},
};
use tidemill_runtime::net::{self, http1, tls::Protocol};

use super::{cluster, route::Route, service::Service};

/// The port of RabbitMQ's management API.
pub const MANAGEMENT_PORT: u16 = 15_672;
/// Open connections. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 4_096;

const TRANSPORT: Transport = Transport {
    tls: Protocol::Http,
    unauthenticated_bytes: http1::BUFFER_BYTES,
    await_advertised: None,
    max_unsent_bytes: None,
    on_abort: OnAbort::Close,
};

/// Serves RabbitMQ's management API on `socket` for the broker that `config` describes.
#[must_use]
pub fn management_front(socket: net::Listener, config: &BrokerConfig) -> Front {
    let (node, listeners) = (config.name.clone(), cluster::listeners(config, socket.local_addr()));
    Front::new("AMQP management server", move |context: FrontContext| {
        let operation = |name: &str| (name.to_owned(), Traffic { reads: true, ..Traffic::default() });
        let names: BTreeSet<&str> = Route::all().map(|route| route.name).collect();
        let policy = Policy {
            name: ListenerName("amqp-management"),
            max_connections: MAX_CONNECTIONS,
            authentication: Authentication::PerRequest { recount_after_expiry: true },
            quota: QuotaPolicy::Refuse,
            operations: names.into_iter().map(operation).collect(),
        };
        let service = Arc::new(Service::new(context.slot.clone(), node, listeners));
        Listener::new(policy, &context).serve(socket, TRANSPORT, move |session, socket| {
            let service = service.clone();
            http1::serve("amqp-management", socket, session.draining().clone(), move |request| {
                service.clone().handle(session.clone(), request).map(Ok)
            })
            .boxed()
        })
    })
}
