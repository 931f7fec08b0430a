//! Reads frames from the socket.

use std::{sync::Arc, time::Duration};

use bytes::{Buf, BytesMut};
use tidemill_amqp_wire::{FRAME_OVERHEAD, Frame, HANDSHAKE_FRAME_MAX, Method};
use tidemill_broker_core::{Deadline, listener::ClientSocket};
use tokio::io::{AsyncReadExt, ReadHalf};

use super::{Connection, End};

/// The size of a read on a quiet connection, in bytes.
const SMALL_READ: usize = 4 << 10;
/// The size of a read after one that was not small.
const LARGE_READ: usize = 64 << 10;

pub(super) struct Input {
    socket: ReadHalf<ClientSocket>,
    buffer: BytesMut,
    /// Whether the buffer was allocated for more than a small read.
    is_large: bool,
    last_read: usize,
    frame_max: u32,
    /// How long the client of this connection may send nothing. It counts only while the socket is read.
    max_silence: Option<(Duration, Arc<Connection>)>,
}

impl Input {
    pub(super) fn new(socket: ReadHalf<ClientSocket>) -> Self {
        let (buffer, frame_max) = (BytesMut::new(), HANDSHAKE_FRAME_MAX);
        Self { socket, buffer, is_large: false, last_read: 0, frame_max, max_silence: None }
    }

    /// Applies what the connection has negotiated. The client may miss one heartbeat timeout.
    pub(super) fn tune(&mut self, connection: &Arc<Connection>) {
        self.frame_max = connection.client.limits.frame_max;
        self.max_silence = connection.client.heartbeat().map(|timeout| (timeout * 2, connection.clone()));
    }

    pub(super) async fn protocol_header(&mut self) -> Result<[u8; 8], End> {
        loop {
            if let Some(&header) = self.buffer.first_chunk::<8>() {
                self.buffer.advance(header.len());
                return Ok(header);
            }
            self.fill(0).await?;
        }
    }

    /// Dropping the future loses nothing.
    pub(super) async fn frame(&mut self) -> Result<Frame, End> {
        loop {
            if let Some(frame) = Frame::decode(&mut self.buffer, self.frame_max)? {
                return Ok(frame);
            }
            // The decoder has accepted the size in the frame's header, if that has arrived.
            let size = self.buffer.get(3..7).map_or(0, |mut size| size.get_u32() as usize + FRAME_OVERHEAD);
            self.fill(size.saturating_sub(self.buffer.len())).await?;
        }
    }

    /// Discards input until the client confirms a close or leaves. Closing a socket with unread input would reset it, and the
    /// client might never see why.
    pub(super) async fn discard_until_closed(&mut self) {
        loop {
            match self.frame().await {
                Ok(frame)
                    if frame.channel == 0 && frame.method_id() == Some(Method::ConnectionCloseOk.id()) =>
                {
                    return;
                }
                Ok(_) => {}
                // Nobody knows where the next frame begins, but the client's next write may be the confirmation.
                Err(End::Failed(_)) => self.buffer.clear(),
                Err(End::Requested | End::Lost(_)) => return,
            }
        }
    }

    /// Reads once, with room for at least `missing` bytes.
    async fn fill(&mut self, missing: usize) -> Result<(), End> {
        let size = missing.max(if self.last_read < SMALL_READ { SMALL_READ } else { LARGE_READ });
        let is_wasteful = self.is_large && size == SMALL_READ && self.buffer.is_empty();
        let is_short = self.buffer.capacity() - self.buffer.len() < missing.max(size / 4);
        // `reserve` could keep doubling an allocation, all of which one shared body then keeps alive.
        if is_wasteful || (is_short && !self.buffer.try_reclaim(size)) {
            let mut buffer = BytesMut::with_capacity(self.buffer.len() + size);
            buffer.extend_from_slice(&self.buffer);
            (self.buffer, self.is_large) = (buffer, size > SMALL_READ);
        }
        self.last_read = loop {
            let deadline =
                self.max_silence.as_ref().map_or(Deadline::NONE, |(max, _)| Deadline::within(*max));
            if let Ok(read) = deadline.bound(self.socket.read_buf(&mut self.buffer)).await {
                break read?;
            }
            if !self.max_silence.as_ref().is_some_and(|(_, connection)| connection.excuses_silence()) {
                return Err(End::lost("the client has missed its heartbeats"));
            }
        };
        if self.last_read == 0 { Err(End::lost("the client has closed the socket")) } else { Ok(()) }
    }
}
