//! Serves HTTP/1.1 connections, and says how the listener layer treats them.

use std::{collections::BTreeSet, sync::Arc};

use futures::FutureExt;
use tidemill_broker_core::{
    Front, FrontContext, ListenerName,
    listener::{Authentication, Listener, OnAbort, Policy, QuotaPolicy, Traffic, Transport},
};
use tidemill_runtime::net::{self, http1, tls::Protocol};

use crate::{route::ROUTES, service::Service};

/// The usual port of a schema registry.
pub const DEFAULT_PORT: u16 = 8_081;
/// Open connections. Further ones are closed at once.
const MAX_CONNECTIONS: usize = 4_096;

const TRANSPORT: Transport = Transport {
    tls: Protocol::Http,
    unauthenticated_bytes: http1::BUFFER_BYTES,
    await_advertised: None,
    max_unsent_bytes: None,
    on_abort: OnAbort::Close,
};

/// Serves the schema registry on `socket`.
#[must_use]
pub fn front(socket: net::Listener) -> Front {
    Front::new("schema registry", move |context: FrontContext| {
        let operation = |name: &str| (name.to_owned(), Traffic { reads: true, ..Traffic::default() });
        let names: BTreeSet<&str> = ROUTES.iter().map(|route| route.name).collect();
        let policy = Policy {
            name: ListenerName("schema-registry"),
            max_connections: MAX_CONNECTIONS,
            authentication: Authentication::PerRequest { recount_after_expiry: true },
            quota: QuotaPolicy::Refuse,
            operations: names.into_iter().map(operation).collect(),
        };
        let service = Arc::new(Service::new(context.slot.clone()));
        Listener::new(policy, &context).serve(socket, TRANSPORT, move |session, socket| {
            let service = service.clone();
            http1::serve("schema-registry", socket, session.draining().clone(), move |request| {
                service.clone().handle(session.clone(), request).map(Ok)
            })
            .boxed()
        })
    })
}
