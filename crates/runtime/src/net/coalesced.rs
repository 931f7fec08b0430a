//! Reads and writes several small HTTP/2 frames with one system call.
//!
//! Most gRPC libraries use frames of 16 KiB, for each of which the HTTP/2 library makes one write or two reads. Copying a frame
//! costs much less than such a call. Large frames and single small messages pass without a copy.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{Semaphore, SemaphorePermit},
};
use tokio_util::io::{poll_read_buf, poll_write_buf};
use tonic::transport::server::Connected;

/// The largest frame of a peer that has not raised its limit (RFC 9113, 4.2).
const FRAME_BYTES: usize = 16 << 10;
/// A read or a write of this size is worth a system call of its own.
const LARGE_BYTES: usize = 2 * FRAME_BYTES;
/// A buffer fits into a core's cache, so the kernel's copy of it is cheap.
const BUFFER_BYTES: usize = 128 << 10;
/// Reading ahead begins after this many small reads in a row were filled. A large frame begins with one.
const FULL_READS: u8 = 2;

/// Limits the buffers of a process to 8 MiB. A connection keeps one only while it has bytes in it, and works without one.
static BUFFERS: Semaphore = Semaphore::const_new(64);

struct Buffer {
    bytes: BytesMut,
    _permit: SemaphorePermit<'static>,
}

impl Buffer {
    fn take() -> Option<Self> {
        let permit = BUFFERS.try_acquire().ok()?;
        Some(Self { bytes: BytesMut::with_capacity(BUFFER_BYTES), _permit: permit })
    }

    fn room(&self) -> usize {
        self.bytes.capacity() - self.bytes.len()
    }
}

/// A connection for HTTP/2 only: its user MUST flush whenever its task is woken, because one flush may not write everything.
pub(super) struct Coalesced<I> {
    io: I,
    incoming: Option<Buffer>,
    full_reads: u8,
    outgoing: Option<Buffer>,
    /// Whether `outgoing` has grown since the last flush.
    has_appended: bool,
}

impl<I> Coalesced<I> {
    pub(super) fn new(io: I) -> Self {
        Self { io, incoming: None, full_reads: 0, outgoing: None, has_appended: false }
    }
}

impl<I: Connected> Connected for Coalesced<I> {
    type ConnectInfo = I::ConnectInfo;

    fn connect_info(&self) -> I::ConnectInfo {
        self.io.connect_info()
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for Coalesced<I> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let is_small = buf.remaining() < LARGE_BYTES;
        // A large read ends the series, and so does one that has to wait.
        let full_reads = std::mem::take(&mut this.full_reads);
        if this.incoming.is_none()
            && is_small
            && full_reads >= FULL_READS
            && let Some(mut buffer) = Buffer::take()
        {
            ready!(poll_read_buf(Pin::new(&mut this.io), cx, &mut buffer.bytes))?;
            this.incoming = Some(buffer);
        }
        let is_backlogged = if let Some(buffer) = &mut this.incoming {
            let count = buf.remaining().min(buffer.bytes.len());
            buf.put_slice(&buffer.bytes[..count]);
            buffer.bytes.advance(count);
            if buffer.bytes.is_empty() {
                this.incoming = None;
            }
            true
        } else {
            ready!(Pin::new(&mut this.io).poll_read(cx, buf))?;
            buf.remaining() == 0
        };
        if is_small && is_backlogged {
            this.full_reads = full_reads.saturating_add(1);
        }
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncWrite + Unpin> Coalesced<I> {
    fn poll_drain(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(buffer) = &mut self.outgoing {
            if ready!(poll_write_buf(Pin::new(&mut self.io), cx, &mut buffer.bytes))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            if buffer.bytes.is_empty() {
                self.outgoing = None;
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl<I: AsyncWrite + Unpin> AsyncWrite for Coalesced<I> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let len: usize = bufs.iter().map(|buf| buf.len()).sum();
        if len >= LARGE_BYTES || this.outgoing.as_ref().is_some_and(|buffer| buffer.room() < len) {
            ready!(this.poll_drain(cx))?;
        }
        // Only a full frame suggests that more follow.
        if this.outgoing.is_none() && (FRAME_BYTES..LARGE_BYTES).contains(&len) {
            this.outgoing = Buffer::take();
        }
        let Some(buffer) = &mut this.outgoing else {
            return Pin::new(&mut this.io).poll_write_vectored(cx, bufs);
        };
        for buf in bufs {
            buffer.bytes.extend_from_slice(buf);
        }
        this.has_appended = true;
        Poll::Ready(Ok(len))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    /// HTTP/2 flushes after each frame, and once more when it has no further frame. Only that second flush writes the buffer.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.has_appended) {
            // If the second flush does not follow at once, the next poll of the connection makes it.
            cx.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, sync::mpsc};

    use axum::body::{Body, to_bytes};
    use hyper::{Request, Response, body::Incoming, service::service_fn};
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio_util::io::{InspectReader, InspectWriter};

    use super::*;

    fn mebibyte() -> Vec<u8> {
        (0..=250).cycle().take(1 << 20).collect()
    }

    /// The writes of a response to a client with the default frame size, over a socket that holds `capacity` bytes.
    async fn writes_of_a_response(capacity: usize) -> usize {
        let ((client, server), (sender, writes)) = (duplex(capacity), mpsc::channel());
        let io = Coalesced::new(InspectWriter::new(server, move |bytes: &[u8]| {
            // The connection outlives the count.
            sender.send(bytes.len()).ok();
        }));
        let service = service_fn(|_: Request<Incoming>| async {
            Ok::<_, Infallible>(Response::new(Body::from(mebibyte())))
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(io), service));
        let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(client));
        let (mut requests, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        let request = Request::get("http://localhost/").body(Body::empty()).unwrap();
        let response = requests.send_request(request).await.unwrap();
        assert!(to_bytes(Body::new(response.into_body()), usize::MAX).await.unwrap() == mebibyte());
        writes.try_iter().filter(|len| *len > 500).count()
    }

    #[tokio::test]
    async fn the_64_frames_of_a_mebibyte_take_few_writes_and_survive_a_full_socket() {
        let writes = writes_of_a_response(2 << 20).await;
        assert!((8..=16).contains(&writes), "{writes} writes");
        assert!(writes_of_a_response(1_000).await > 500);
    }

    #[tokio::test]
    async fn small_reads_of_a_backlog_share_a_call_and_large_ones_are_direct() {
        for (size, expected) in [(8 << 10, 10), (64 << 10, 16)] {
            let ((mut client, server), mut reads) = (duplex(2 << 20), 0);
            client.write_all(&mebibyte()).await.unwrap();
            drop(client);
            let count = |bytes: &[u8]| reads += usize::from(!bytes.is_empty());
            let mut io = Coalesced::new(InspectReader::new(server, count));
            let (mut received, mut part) = (Vec::new(), vec![0; size]);
            while let len @ 1.. = io.read(&mut part).await.unwrap() {
                received.extend_from_slice(&part[..len]);
            }
            drop(io);
            assert!(received == mebibyte());
            assert_eq!(reads, expected, "reads of {size} bytes");
        }
    }
}
