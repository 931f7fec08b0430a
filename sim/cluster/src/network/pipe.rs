//! A connection of the [`super::Network`]: two pipes, each with a send buffer and a receive buffer.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size of each buffer, in bytes. What is in the send buffer cannot be cancelled, and later requests wait behind it.
const BUFFER_BYTES: usize = 256 << 10;
/// What a sender transmits without any acknowledgement, in bytes.
const WINDOW_BYTES: usize = 16 << 10;
/// A larger write is sent in large packets.
const SMALL_PACKET_BYTES: usize = 1_400;

/// One direction of a connection.
#[derive(Debug, Default)]
pub(super) struct Pipe {
    queued: BytesMut,
    /// The bytes at the front of `queued` that are in small packets.
    small_bytes: usize,
    arrived: BytesMut,
    /// Bytes that arrived while the opposite direction was cut.
    unacknowledged: usize,
    is_writer_closed: bool,
    is_reader_closed: bool,
    /// The other side has learned that one side is closed.
    has_ended: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    /// Whether the network has nothing to do for it.
    pub(super) fn is_idle(&self) -> bool {
        self.queued.is_empty() && !self.is_writer_closed && !self.is_reader_closed
    }

    /// Passes a close on if its direction is open. Returns whether the pipe has ended.
    pub(super) fn pass_close(&mut self, is_open: bool, is_reverse_open: bool) -> bool {
        let is_drained = self.is_writer_closed && self.queued.is_empty();
        if (is_drained && is_open) || (self.is_reader_closed && is_reverse_open) {
            self.has_ended = true;
            self.wake();
        }
        self.has_ended
    }

    /// The bytes that it could transmit now.
    pub(super) fn demand(&mut self, is_reverse_open: bool) -> usize {
        let ready = self.queued.len().min(BUFFER_BYTES.saturating_sub(self.arrived.len()));
        if is_reverse_open {
            self.unacknowledged = 0;
            return ready;
        }
        ready.min(WINDOW_BYTES.saturating_sub(self.unacknowledged))
    }

    /// The bytes before the first large packet. While that is lost, nothing after it reaches the reader.
    pub(super) fn small_bytes(&self) -> usize {
        self.small_bytes
    }

    /// Moves `bytes`, at most [`Self::demand`], to the receiver.
    pub(super) fn transmit(&mut self, bytes: usize) {
        self.arrived.extend_from_slice(&self.queued[..bytes]);
        self.queued.advance(bytes);
        self.small_bytes = self.small_bytes.saturating_sub(bytes);
        self.unacknowledged += bytes;
        self.wake();
    }

    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

/// One end of a connection.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) outgoing: Arc<Mutex<Pipe>>,
    incoming: Arc<Mutex<Pipe>>,
}

impl Stream {
    /// Both ends of a new connection.
    pub(super) fn pair() -> (Self, Self) {
        let (there, back) = (Arc::<Mutex<Pipe>>::default(), Arc::<Mutex<Pipe>>::default());
        (Self { outgoing: there.clone(), incoming: back.clone() }, Self { outgoing: back, incoming: there })
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let mut pipe = self.incoming.lock();
        if pipe.arrived.is_empty() && !pipe.has_ended {
            pipe.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let bytes = pipe.arrived.len().min(buf.remaining());
        buf.put_slice(&pipe.arrived[..bytes]);
        pipe.arrived.advance(bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.outgoing.lock();
        if pipe.has_ended || pipe.is_writer_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let room = BUFFER_BYTES - pipe.queued.len();
        if room == 0 {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let bytes = room.min(buf.len());
        if bytes <= SMALL_PACKET_BYTES && pipe.small_bytes == pipe.queued.len() {
            pipe.small_bytes += bytes;
        }
        pipe.queued.extend_from_slice(&buf[..bytes]);
        Poll::Ready(Ok(bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.outgoing.lock().is_writer_closed = true;
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.outgoing.lock().is_writer_closed = true;
        self.incoming.lock().is_reader_closed = true;
    }
}
