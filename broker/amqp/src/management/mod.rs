//! RabbitMQ's management API, which `docs/guides/rabbitmq-management.md` describes.
//!
//! `server` and `service` handle HTTP and credentials. Each kind of object has a module with its routes, listed in [`ROUTES`].

mod body;
mod counts;
mod definitions;
mod error;
mod exchanges;
mod form;
mod input;
mod json;
mod paging;
mod policies;
mod queues;
mod rates;
mod reply;
mod route;
mod server;
mod service;
mod transfer;
mod vhosts;

use std::time::Duration;

use tidemill_broker_core::{Broker, RequestContext};

pub use self::server::{MANAGEMENT_PORT, management_front};
use self::{rates::Rates, route::Route};
use crate::VirtualHost;

/// The operations of all modules.
const ROUTES: &[&[Route]] = &[
    // The first route that matches a request serves it.
    exchanges::ROUTES,
    queues::ROUTES,
    policies::ROUTES,
    transfer::ROUTES,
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
}

/// Whether a request for the virtual host `selected`, or for all, covers `vhost`.
fn covers(selected: Option<&VirtualHost>, vhost: &VirtualHost) -> bool {
    selected.is_none_or(|selected| selected.prefix() == vhost.prefix())
}
