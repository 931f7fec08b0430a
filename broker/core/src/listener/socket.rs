//! The socket that a front gets. It reports its traffic, so that a slow client is not taken for a stalled one.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tidemill_broker_base::memory::{Direction, Holder};
use tidemill_runtime::net::{Restricted, Socket};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    sync::oneshot,
};

use super::closing::LentSocket;

/// The connection of a [`Session`](super::Session).
pub type ClientSocket = Restricted<Tracked>;

/// A socket that records the progress of its client.
#[derive(Debug)]
pub struct Tracked {
    socket: LentSocket,
    holder: Holder,
}

impl Tracked {
    /// The receiver gets the socket when its front drops it.
    pub(super) fn new(
        socket: Socket,
        holder: Holder,
        max_unsent_bytes: Option<u32>,
    ) -> (Self, oneshot::Receiver<Socket>) {
        #[cfg(target_os = "linux")]
        if let Some((tcp, bytes)) = socket.tcp().zip(max_unsent_bytes)
            && let Err(error) = socket2::SockRef::from(tcp).set_tcp_notsent_lowat(bytes)
        {
            tracing::debug!(%error, "cannot limit the unsent bytes of a socket");
        }
        #[cfg(not(target_os = "linux"))]
        let _unsupported = max_unsent_bytes;
        let (socket, returned) = LentSocket::new(socket);
        (Self { socket, holder }, returned)
    }

    /// The TCP connection below it, unless it is simulated.
    #[must_use]
    pub fn tcp(&self) -> Option<&TcpStream> {
        self.socket.tcp()
    }

    fn written(&self, result: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = &result {
            self.holder.transferred(Direction::Outbound, *bytes);
        }
        result
    }
}

impl AsyncRead for Tracked {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buf))?;
        self.holder.transferred(Direction::Inbound, buf.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Tracked {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.written(result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.written(result)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
