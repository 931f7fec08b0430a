//! Listening sockets with errors that say what to do.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::Stream;
use prometheus_client::metrics::counter::Counter;
use tokio::net::{TcpListener, TcpSocket};

use super::{
    Socket,
    file_share::FileShare,
    loopback,
    tls::{Acceptor, Handshakes, Protocol, ServerTls},
};
use crate::{
    open_files,
    world::{self, Bound},
};

/// Connections that may wait to be accepted on an unspecified address.
const BACKLOG: u32 = 1_024;

/// A socket that cannot be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {addr} ({what}): {why}")]
pub struct BindError {
    /// What the socket is for.
    pub what: String,
    /// The address.
    pub addr: SocketAddr,
    /// Why.
    pub why: String,
}

impl BindError {
    /// From an I/O error.
    #[must_use]
    pub fn other(what: &str, addr: SocketAddr, e: &io::Error) -> Self {
        let why = match e.kind() {
            io::ErrorKind::AddrInUse => {
                "the port is in use: stop the other process or choose another port (0 picks a free port)"
                    .to_owned()
            }
            io::ErrorKind::PermissionDenied => "permission denied: choose a port above 1023".to_owned(),
            io::ErrorKind::AddrNotAvailable => "the address is not assigned to this machine".to_owned(),
            _ => e.to_string(),
        };
        Self { what: what.to_owned(), addr, why }
    }
}

/// A bound socket.
pub struct Listener {
    addr: SocketAddr,
    inner: Inner,
    acceptor: Option<Acceptor>,
    share: FileShare,
}

enum Inner {
    Kernel(TcpListener),
    Simulated(Bound),
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Listener").field("addr", &self.addr).finish_non_exhaustive()
    }
}

impl Listener {
    fn new(addr: SocketAddr, inner: Inner) -> Self {
        Self { addr, inner, acceptor: None, share: FileShare::of(Protocol::Internal) }
    }

    /// Where it listens.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// Serves `protocol` with the certificates of the process. Without any, the listener stays in plain text.
    #[must_use]
    pub fn with_tls(self, protocol: Protocol) -> Self {
        let acceptor = ServerTls::of_process().and_then(|tls| tls.acceptor(protocol));
        Self { share: FileShare::of(protocol), ..self }.with_acceptor(acceptor)
    }

    pub(super) fn with_acceptor(self, acceptor: Option<Acceptor>) -> Self {
        Self { acceptor, ..self }
    }

    /// The connections that come in, with TCP_NODELAY and after their handshake. Near the process's limit on open files, new
    /// ones are closed at once instead.
    #[must_use]
    pub fn incoming(self) -> Incoming {
        Incoming { inner: self.inner, handshakes: self.acceptor.map(Handshakes::new), share: self.share }
    }
}

/// The connections of a listener; an error concerns one connection that was not made.
pub struct Incoming {
    inner: Inner,
    handshakes: Option<Handshakes>,
    share: FileShare,
}

impl Incoming {
    /// Counts the connections that are closed for lack of file descriptors in `refused`.
    #[must_use]
    pub fn counting_refusals(mut self, refused: Counter) -> Self {
        self.share.refused = refused;
        self
    }
}

impl std::fmt::Debug for Incoming {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Incoming")
    }
}

impl Stream for Incoming {
    type Item = io::Result<Socket>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { inner, handshakes, share } = &mut *self;
        match inner {
            Inner::Kernel(listener) => loop {
                if let Some(Poll::Ready(socket)) = handshakes.as_mut().map(|all| all.poll_ready(cx)) {
                    return Poll::Ready(Some(Ok(socket)));
                }
                let (stream, remote) = ready!(listener.poll_accept(cx))?;
                if !share.admits(&stream, open_files::limit()) {
                    continue;
                }
                // Small answers must not wait for more of them; a socket that refuses the option is only slower.
                if let Err(error) = stream.set_nodelay(true) {
                    tracing::debug!(%error, "cannot set TCP_NODELAY");
                }
                match handshakes {
                    Some(handshakes) => handshakes.start(stream, remote),
                    None => return Poll::Ready(Some(Ok(Socket::Kernel(stream)))),
                }
            },
            Inner::Simulated(bound) => {
                bound.incoming.as_mut().poll_next(cx).map(|io| io.map(|io| io.map(Socket::Simulated)))
            }
        }
    }
}

/// Binds a TCP listener. An unspecified address (`0.0.0.0` or `[::]`) accepts both IPv4 and IPv6, as far as the host has them.
///
/// # Errors
/// [`BindError`] with the reason in words.
pub async fn bind(what: &str, addr: SocketAddr) -> Result<Listener, BindError> {
    let bound = match world::current().map(|w| w.bind(addr)) {
        Some(binding) => binding.await.map(|b| Listener::new(b.addr, Inner::Simulated(b))),
        None => bind_tcp(addr)
            .await
            .inspect(|(l, _)| loopback::unpace(l, addr))
            .map(|(l, addr)| Listener::new(addr, Inner::Kernel(l))),
    };
    bound.map_err(|e| BindError::other(what, addr, &e))
}

/// Binds a socket of the kernel. Also returns `addr` with the port that was bound.
async fn bind_tcp(addr: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let listener = if addr.ip().is_unspecified() {
        match bind_dual_stack(addr.port()) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                tracing::debug!(%error, "cannot listen on IPv6; listening on IPv4 only");
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, addr.port())).await?
            }
            bound => bound?,
        }
    } else {
        TcpListener::bind(addr).await?
    };
    let mut bound = addr;
    bound.set_port(listener.local_addr()?.port());
    Ok((listener, bound))
}

fn bind_dual_stack(port: u16) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    socket2::SockRef::from(&socket).set_only_v6(false)?;
    socket.set_reuseaddr(true)?;
    socket.bind((Ipv6Addr::UNSPECIFIED, port).into())?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use futures::StreamExt;
    use tokio::net::TcpStream;
    use tonic::transport::server::Connected;

    use super::*;

    #[tokio::test]
    async fn an_unspecified_address_accepts_every_family_of_the_host() {
        let loopbacks = [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)];
        let available = loopbacks.into_iter().filter(|ip| std::net::TcpListener::bind((*ip, 0)).is_ok());
        for ip in available {
            for unspecified in ["0.0.0.0:0", "[::]:0"] {
                let unspecified: SocketAddr = unspecified.parse().unwrap();
                let listener = bind("test", unspecified).await.unwrap();
                assert_eq!(listener.local_addr().ip(), unspecified.ip());
                let client = TcpStream::connect((ip, listener.local_addr().port())).await.unwrap();
                let accepted = listener.incoming().next().await.unwrap().unwrap();
                assert_eq!(accepted.connect_info().remote_addr, client.local_addr().ok());
            }
        }
    }

    #[tokio::test]
    async fn a_port_in_use_says_so() {
        let first = bind("test", "127.0.0.1:0".parse().unwrap()).await.unwrap();
        let e = bind("test", first.local_addr()).await.unwrap_err();
        assert!(e.to_string().contains("in use"), "{e}");
    }
}
