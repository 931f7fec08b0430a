//! The one place that dials. An [`Endpoint`] comes from [`super::endpoint`].

use std::{io, net::SocketAddr};

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tidemill_types::role::Role;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint, Error, Uri};
use tower::{service_fn, util::BoxService};

use super::{
    loopback,
    tls::{ClientTls, Connector, RoleTls, TlsError},
};
use crate::world::{self, BoxIo};

/// Opens gRPC connections, and byte streams for other protocols. The default uses plain text.
#[derive(Clone, Debug, Default)]
pub struct Dialer(pub(super) Option<Connector>);

impl Dialer {
    /// A dialer that uses TLS.
    ///
    /// # Errors
    /// A certificate or key cannot be used.
    pub fn with_tls(tls: &ClientTls) -> Result<Self, TlsError> {
        Ok(Self(Some(Connector::new(tls)?)))
    }

    /// A dialer that accepts only servers with one of the certificates in `pins`, whatever their issuer, names and X.509 version.
    ///
    /// # Errors
    /// A certificate or key cannot be used.
    #[cfg(feature = "server")]
    pub fn with_pinned_tls(tls: &ClientTls, pins: &super::tls::Pem) -> Result<Self, TlsError> {
        Ok(Self(Some(Connector::pinned(tls, pins)?)))
    }

    /// The dialer with which this process reaches servers of `role`: mutual TLS after [`RoleTls::install`], or else plain text.
    #[must_use]
    pub fn to(role: Role) -> Self {
        RoleTls::of_process().map(|tls| tls.dialer(role)).unwrap_or_default()
    }

    /// Whether every connection is encrypted.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.0.as_ref().is_some_and(|tls| !tls.allows_plaintext)
    }

    /// A channel that connects when it is used, and again after an error.
    #[must_use]
    pub fn lazy(&self, endpoint: &Endpoint) -> Channel {
        #[cfg(feature = "server")]
        let _ordinary = crate::bulk::leave();
        if self.is_ours_to_dial(endpoint) {
            self.with_scheme(endpoint).connect_with_connector_lazy(self.connector(|io| io))
        } else {
            endpoint.connect_lazy()
        }
    }

    /// As [`Self::lazy`], for a connection that may fill its link. It is closed when no bytes move, and not when a ping is late.
    #[cfg(feature = "server")]
    #[must_use]
    pub fn lazy_patient(&self, endpoint: &Endpoint, patience: &super::Patience) -> Channel {
        let _ordinary = crate::bulk::leave();
        let endpoint = self.with_scheme(endpoint).keep_alive_timeout(crate::defaults::BUSY_PING_TIMEOUT);
        let patience = patience.clone();
        let watch = move |io: BoxIo| -> BoxIo { Box::new(super::watchdog::Watchdog::new(io, patience)) };
        endpoint.connect_with_connector_lazy(self.connector(watch))
    }

    /// The same for one that brings much: see [`crate::bulk`].
    #[cfg(feature = "server")]
    #[must_use]
    pub fn lazy_bulk(&self, endpoint: &Endpoint, patience: &super::Patience) -> Channel {
        match super::bulk::threads() {
            Some(threads) => self.lazy_patient(&endpoint.clone().executor(threads), patience),
            None => self.lazy_patient(endpoint, patience),
        }
    }

    /// A channel that is connected.
    ///
    /// # Errors
    /// The connection was not made: nothing was sent.
    pub fn connect<'a>(&'a self, endpoint: &'a Endpoint) -> BoxFuture<'a, Result<Channel, Error>> {
        Box::pin(async move {
            if self.is_ours_to_dial(endpoint) {
                self.with_scheme(endpoint).connect_with_connector(self.connector(|io| io)).await
            } else {
                endpoint.connect().await
            }
        })
    }

    /// A byte stream for a protocol other than gRPC. The caller sets the time limit, and must flush what it writes.
    ///
    /// # Errors
    /// The connection or its TLS handshake failed.
    pub fn stream<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<BoxIo>> {
        Box::pin(async move {
            let io = dial_host(host, port).await?;
            match &self.0 {
                Some(tls) => tls.handshake_without_alpn(bare_host(host), io).await,
                None => Ok(io),
            }
        })
    }

    fn is_ours_to_dial(&self, endpoint: &Endpoint) -> bool {
        self.0.is_some() || world::simulated() || on_loopback(endpoint.uri()).is_some()
    }

    /// Proxies compare the `:scheme` of a request with its connection.
    fn with_scheme(&self, endpoint: &Endpoint) -> Endpoint {
        let authority = endpoint.uri().authority().filter(|_| self.is_encrypted());
        match authority.and_then(|authority| format!("https://{authority}").parse().ok()) {
            Some(origin) => endpoint.clone().origin(origin),
            None => endpoint.clone(),
        }
    }

    fn connector(
        &self,
        wrap: impl FnOnce(BoxIo) -> BoxIo + Clone + Send + 'static,
    ) -> BoxService<Uri, TokioIo<BoxIo>, io::Error> {
        let dialer = self.clone();
        BoxService::new(service_fn(move |uri: Uri| {
            let dialer = dialer.clone();
            let wrap = wrap.clone();
            async move { dialer.open(&uri).await.map(wrap).map(TokioIo::new) }
        }))
    }

    pub(super) async fn open(&self, uri: &Uri) -> io::Result<BoxIo> {
        let io = dial(uri).await?;
        let Some(tls) = &self.0 else { return Ok(io) };
        match tls.handshake(bare_host(uri.host().unwrap_or_default()), io).await {
            Err(error) if tls.allows_plaintext && error.kind() == io::ErrorKind::Unsupported => {
                dial(uri).await
            }
            Err(error) => {
                RoleTls::report(uri, &error);
                Err(error)
            }
            connected => connected,
        }
    }
}

/// [`Dialer::lazy`] in plain text.
#[must_use]
pub fn lazy(endpoint: &Endpoint) -> Channel {
    Dialer::default().lazy(endpoint)
}

/// [`Dialer::connect`] in plain text.
///
/// # Errors
/// The connection was not made: nothing was sent.
pub fn connect(endpoint: &Endpoint) -> BoxFuture<'_, Result<Channel, Error>> {
    Box::pin(async move { Dialer::default().connect(endpoint).await })
}

fn on_loopback(uri: &Uri) -> Option<SocketAddr> {
    loopback::address(uri.host()?, uri.port_u16()?)
}

fn bare_host(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Connects where tonic's own connector does not do: over loopback, below TLS, and over the simulated network.
async fn dial(uri: &Uri) -> io::Result<BoxIo> {
    let refuse = |why| io::Error::new(io::ErrorKind::InvalidInput, format!("{uri}: {why}"));
    let host = uri.host().ok_or_else(|| refuse("the address has no host"))?;
    let port = uri.port_u16().ok_or_else(|| refuse("the address has no port"))?;
    dial_host(host, port).await
}

async fn dial_host(host: &str, port: u16) -> io::Result<BoxIo> {
    let simulated = world::current().map(|world| world.connect(host.to_owned(), port));
    if let Some(answer) = simulated {
        return answer.await;
    }
    if let Some(addr) = loopback::address(host, port) {
        return Ok(Box::new(loopback::connect(addr).await?));
    }
    let stream = TcpStream::connect((bare_host(host), port)).await?;
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}
