//! The one place that dials. An [`Endpoint`] comes from [`super::endpoint`].

use std::{io, net::SocketAddr};

use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::service_fn;

use super::loopback;
use crate::world::{self, BoxIo};

/// A channel that connects when it is used, and again after an error.
#[must_use]
pub fn lazy(endpoint: &Endpoint) -> Channel {
    if is_ours_to_dial(endpoint) {
        endpoint.connect_with_connector_lazy(service_fn(dial))
    } else {
        endpoint.connect_lazy()
    }
}

/// The same for one that brings much: see [`super::bulk`].
#[cfg(feature = "server")]
#[must_use]
pub fn lazy_bulk(endpoint: &Endpoint) -> Channel {
    match super::bulk::threads() {
        Some(threads) => lazy(&endpoint.clone().executor(threads)),
        None => lazy(endpoint),
    }
}

/// A channel that is connected.
///
/// # Errors
/// The connection was not made: nothing was sent.
pub async fn connect(endpoint: &Endpoint) -> Result<Channel, Error> {
    if is_ours_to_dial(endpoint) {
        endpoint.connect_with_connector(service_fn(dial)).await
    } else {
        endpoint.connect().await
    }
}

fn is_ours_to_dial(endpoint: &Endpoint) -> bool {
    world::simulated() || on_loopback(endpoint.uri()).is_some()
}

fn on_loopback(uri: &Uri) -> Option<SocketAddr> {
    loopback::address(uri.host()?, uri.port_u16()?)
}

/// Connects where tonic's own connector does not do: over loopback, and over the simulated network.
async fn dial(uri: Uri) -> io::Result<TokioIo<BoxIo>> {
    if let Some(addr) = on_loopback(&uri).filter(|_| !world::simulated()) {
        return Ok(TokioIo::new(Box::new(loopback::connect(addr).await?)));
    }
    let refuse = |why| io::Error::new(io::ErrorKind::InvalidInput, format!("{uri}: {why}"));
    let world = world::current().ok_or_else(|| refuse("this thread runs no simulation"))?;
    let host = uri.host().ok_or_else(|| refuse("the address has no host"))?.to_owned();
    let port = uri.port_u16().ok_or_else(|| refuse("the address has no port"))?;
    let answer = world.connect(host, port);
    drop(world);
    answer.await.map(TokioIo::new)
}
