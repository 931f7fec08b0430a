//! One accepted connection.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, BufReader, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use super::tls::{Peer, SmallRecords};
use crate::world::BoxIo;

/// An accepted connection.
pub enum Socket {
    /// Of the kernel.
    Kernel(TcpStream),
    /// Of a simulation.
    Simulated(BoxIo),
    /// After a TLS handshake. Written bytes may stay in a buffer until they are flushed.
    Tls(Box<TlsStream<BufReader<TcpStream>>>, Peer, SmallRecords),
}

impl std::fmt::Debug for Socket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Socket")
    }
}

/// What is known about an accepted connection. Every gRPC and HTTP request carries it as an extension.
#[derive(Clone, Debug, Default)]
pub struct ConnectionInfo {
    /// The peer's address. A simulated connection has none.
    pub remote_addr: Option<SocketAddr>,
    /// What the handshake proved about the peer.
    pub peer: Peer,
}

impl Socket {
    /// What the handshake proved about the peer.
    #[must_use]
    pub fn peer(&self) -> Peer {
        if let Self::Tls(_, peer, _) = self { peer.clone() } else { Peer::Plaintext }
    }

    /// The TCP connection below it, unless it is simulated.
    #[must_use]
    pub fn tcp(&self) -> Option<&TcpStream> {
        match self {
            Self::Kernel(stream) => Some(stream),
            Self::Simulated(_) => None,
            Self::Tls(stream, ..) => Some(stream.get_ref().0.get_ref()),
        }
    }

    /// The peer's address and what is known about it.
    #[must_use]
    pub fn info(&self) -> ConnectionInfo {
        // A dual-stack listener sees IPv4 peers as `::ffff:a.b.c.d`.
        let canonical = |a: SocketAddr| SocketAddr::new(a.ip().to_canonical(), a.port());
        let remote_addr = self.tcp().and_then(|stream| stream.peer_addr().ok()).map(canonical);
        ConnectionInfo { remote_addr, peer: self.peer() }
    }
}

impl Connected for Socket {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info()
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Kernel(s) => Pin::new(s).poll_read(cx, buf),
            Self::Simulated(s) => Pin::new(s).poll_read(cx, buf),
            Self::Tls(s, ..) => Pin::new(s).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Kernel(s) => Pin::new(s).poll_write(cx, buf),
            Self::Simulated(s) => Pin::new(s).poll_write(cx, buf),
            Self::Tls(s, _, small) => small.poll_write(s, cx, &[io::IoSlice::new(buf)]),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Kernel(s) => Pin::new(s).poll_write_vectored(cx, bufs),
            Self::Simulated(s) => Pin::new(s).poll_write_vectored(cx, bufs),
            Self::Tls(s, _, small) => small.poll_write(s, cx, bufs),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Kernel(s) => s.is_write_vectored(),
            Self::Simulated(s) => s.is_write_vectored(),
            Self::Tls(s, ..) => s.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Kernel(s) => Pin::new(s).poll_flush(cx),
            Self::Simulated(s) => Pin::new(s).poll_flush(cx),
            Self::Tls(s, ..) => Pin::new(s).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Kernel(s) => Pin::new(s).poll_shutdown(cx),
            Self::Simulated(s) => Pin::new(s).poll_shutdown(cx),
            Self::Tls(s, ..) => Pin::new(s).poll_shutdown(cx),
        }
    }
}
