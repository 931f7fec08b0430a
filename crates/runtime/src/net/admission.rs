//! Bounds what a connection can use before it has authenticated.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::task::AtomicWaker;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

/// Time from the handshake to the first accepted credentials.
pub const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Lifts the bounds of a [`Restricted`] connection. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct Admission(Arc<(AtomicBool, AtomicWaker)>);

impl Admission {
    /// Records that the connection has authenticated.
    pub fn grant(&self) {
        if !self.0.0.swap(true, Ordering::AcqRel) {
            self.0.1.wake();
        }
    }

    /// Whether the connection has authenticated.
    #[must_use]
    pub fn is_granted(&self) -> bool {
        self.0.0.load(Ordering::Acquire)
    }
}

/// A connection that is read only up to a number of bytes, and fails after [`AUTHENTICATION_TIMEOUT`], until it is admitted.
///
/// Reading pauses at the limit instead of failing, because a client may send a large request right after its credentials.
#[derive(Debug)]
pub struct Restricted<I> {
    io: I,
    bounds: Option<Bounds>,
}

#[derive(Debug)]
struct Bounds {
    admission: Admission,
    bytes_left: usize,
    deadline: Pin<Box<Sleep>>,
}

impl<I> Restricted<I> {
    /// Bounds `io` until `admission` is granted.
    pub fn new(io: I, max_bytes: usize, admission: &Admission) -> Self {
        let bounds = (!admission.is_granted()).then(|| Bounds {
            admission: admission.clone(),
            bytes_left: max_bytes,
            deadline: Box::pin(sleep(AUTHENTICATION_TIMEOUT)),
        });
        Self { io, bounds }
    }

    /// The connection below it.
    #[must_use]
    pub fn get_ref(&self) -> &I {
        &self.io
    }
}

impl<I> tonic::transport::server::Connected for Restricted<I> {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl<I> Restricted<I> {
    /// Writes are checked too, or a peer that does not read could keep the connection open.
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let Some(bounds) = &mut self.bounds else { return Ok(()) };
        bounds.admission.0.1.register(cx.waker());
        if bounds.admission.is_granted() {
            self.bounds = None;
        } else if bounds.deadline.as_mut().poll(cx).is_ready() {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer did not authenticate in time"));
        }
        Ok(())
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for Restricted<I> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        this.check(cx)?;
        let Some(bounds) = &mut this.bounds else { return Pin::new(&mut this.io).poll_read(cx, buf) };
        if bounds.bytes_left == 0 {
            return Poll::Pending;
        }
        let mut part = ReadBuf::new(buf.initialize_unfilled_to(buf.remaining().min(bounds.bytes_left)));
        ready!(Pin::new(&mut this.io).poll_read(cx, &mut part))?;
        let read = part.filled().len();
        bounds.bytes_left -= read;
        buf.advance(read);
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Restricted<I> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reading_pauses_at_the_limit_until_the_connection_is_admitted() {
        let ((mut client, server), admission) = (duplex(100), Admission::default());
        let mut server = Restricted::new(server, 4, &admission);
        client.write_all(b"0123456789").await.unwrap();
        let mut buffer = [0; 100];
        assert_eq!(server.read(&mut buffer).await.unwrap(), 4);
        assert!(server.read(&mut buffer).now_or_never().is_none());
        admission.grant();
        sleep(AUTHENTICATION_TIMEOUT * 2).await;
        assert_eq!(server.read(&mut buffer).await.unwrap(), 6);
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_that_is_not_admitted_times_out() {
        let (_client, server) = duplex(1);
        let mut server = Restricted::new(server, 4, &Admission::default());
        assert_eq!(server.write_all(b"unread").await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(server.read(&mut [0]).await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
