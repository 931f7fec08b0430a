//! RabbitMQ's management API, which `docs/guides/from-rabbitmq.md` describes.
//!
//! The core's listener handles HTTP and credentials. Each kind of object has a module with its routes, listed in [`ROUTES`].

mod bindings;
mod body;
mod cluster;
mod connections;
mod counts;
mod definitions;
mod error;
mod exchanges;
mod form;
mod get;
mod health;
mod input;
mod json;
mod paging;
mod policies;
mod properties;
mod publish;
mod queues;
mod rates;
mod reply;
mod route;
mod server;
mod service;
mod stopped;
mod transfer;
mod users;
mod vhosts;

use std::{net::SocketAddr, time::Duration};

use tidemill_broker_core::{Broker, RequestContext, listener::Session};

pub use self::server::{MANAGEMENT_PORT, management_front};
use self::{rates::Rates, route::Route};
use crate::{Topology, VirtualHost};

/// The operations of all modules.
const ROUTES: &[&[Route]] = &[
    // The first route that matches a request serves it.
    bindings::ROUTES,
    cluster::ROUTES,
    connections::ROUTES,
    exchanges::ROUTES,
    get::ROUTES,
    health::ROUTES,
    publish::ROUTES,
    queues::ROUTES,
    policies::ROUTES,
    transfer::ROUTES,
    users::ROUTES,
    users::permissions::ROUTES,
    vhosts::ROUTES,
];

/// How long a request may take. In an import, each definition has this long.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How many queues or definitions one request works on at once.
const CONCURRENCY: usize = 32;

/// What every operation needs besides its parameters.
#[derive(Clone, Copy)]
struct Call<'a> {
    broker: &'a Broker,
    ctx: &'a RequestContext,
    rates: &'a Rates,
    /// The broker's name.
    node: &'a str,
    listeners: &'a [(&'static str, SocketAddr)],
    session: &'a Session,
}

impl<'a> Call<'a> {
    fn topology(self, vhost: &'a VirtualHost) -> Topology<'a> {
        Topology { broker: self.broker, vhost, ctx: self.ctx }
    }
}

/// Whether a request for the virtual host `selected`, or for all, covers `vhost`.
fn covers(selected: Option<&VirtualHost>, vhost: &VirtualHost) -> bool {
    selected.is_none_or(|selected| selected.prefix() == vhost.prefix())
}
