//! Closes a client's socket in an orderly way.
//!
//! The kernel resets a connection that is closed with unread input, or that gets input afterwards. The client's next read or
//! write then fails, and the end of the last response can be lost. So the listener ends its own side first, and reads until the
//! client has closed too.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use tidemill_runtime::net::Socket;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    sync::oneshot,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// A closing connection is dropped once its client has sent nothing for this long.
const SILENCE: Duration = Duration::from_secs(2);
/// The longest that a connection takes to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The same once the broker is stopping. Clients with a connection pool do not notice a close until their next request.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);
/// The most input that is discarded. It covers the socket buffers and the rest of a refused request.
const MAX_DISCARDED_BYTES: usize = 16 << 20;
const READ_BYTES: usize = 4 << 10;

/// A socket that returns to its listener when it is dropped.
#[derive(Debug)]
pub(super) struct LentSocket(Option<(Socket, oneshot::Sender<Socket>)>);

impl LentSocket {
    pub(super) fn new(socket: Socket) -> (Self, oneshot::Receiver<Socket>) {
        let (sender, returned) = oneshot::channel();
        (Self(Some((socket, sender))), returned)
    }

    pub(super) fn tcp(&self) -> Option<&TcpStream> {
        self.0.as_ref().and_then(|(socket, _)| socket.tcp())
    }

    fn socket(self: Pin<&mut Self>) -> io::Result<Pin<&mut Socket>> {
        let (socket, _) = self.get_mut().0.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        Ok(Pin::new(socket))
    }
}

impl Drop for LentSocket {
    fn drop(&mut self) {
        if let Some((socket, listener)) = self.0.take() {
            // If the listener has given the connection up, this closes the socket.
            drop(listener.send(socket));
        }
    }
}

impl AsyncRead for LentSocket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_read(cx, buf)
    }
}

impl AsyncWrite for LentSocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.as_ref().is_some_and(|(socket, _)| socket.is_write_vectored())
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_shutdown(cx)
    }
}

/// Closes the socket once its front has dropped it.
pub(super) async fn close(returned: oneshot::Receiver<Socket>, stopping: &CancellationToken) {
    let closed = async {
        let Ok(mut socket) = returned.await else { return Ok(()) };
        socket.shutdown().await?;
        discard_input(&mut socket).await
    };
    tokio::select! {
        biased;
        result = closed => {
            if let Err(error) = result {
                tracing::debug!(%error, "a connection was not closed in an orderly way");
            }
        }
        () = sleep(CLOSE_TIMEOUT) => {}
        () = async { stopping.cancelled().await; sleep(STOP_TIMEOUT).await; } => {}
    }
}

async fn discard_input(socket: &mut Socket) -> io::Result<()> {
    let (mut buffer, mut discarded) = (vec![0; READ_BYTES], 0);
    while discarded < MAX_DISCARDED_BYTES {
        match timeout(SILENCE, socket.read(&mut buffer)).await.unwrap_or(Ok(0))? {
            0 => break,
            read => discarded += read,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{DuplexStream, duplex},
        task::JoinHandle,
        time::Instant,
    };

    use super::*;

    /// The client's side of a connection whose front has finished.
    fn closing(stopping: CancellationToken) -> (DuplexStream, JoinHandle<()>) {
        let (client, server) = duplex(16);
        let (_, returned) = LentSocket::new(Socket::Simulated(Box::new(server)));
        (client, tokio::spawn(async move { close(returned, &stopping).await }))
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_sees_the_end_at_once_and_can_write_until_it_closes() {
        let ((mut client, task), start) = (closing(CancellationToken::new()), Instant::now());
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
        client.write_all(&[0; 1_000]).await.unwrap();
        drop(client);
        task.await.unwrap();
        assert_eq!(start.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_never_closes_is_dropped() {
        let ((_silent, task), start) = (closing(CancellationToken::new()), Instant::now());
        task.await.unwrap();
        assert_eq!(start.elapsed(), SILENCE);

        let stopping = CancellationToken::new();
        for limit in [CLOSE_TIMEOUT, STOP_TIMEOUT] {
            let ((mut talking, task), start) = (closing(stopping.clone()), Instant::now());
            tokio::spawn(async move {
                while talking.write_all(&[0]).await.is_ok() {
                    sleep(SILENCE / 2).await;
                }
            });
            task.await.unwrap();
            assert_eq!(start.elapsed(), limit);
            stopping.cancel();
        }
    }
}
