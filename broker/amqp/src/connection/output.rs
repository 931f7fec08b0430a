//! The frames that wait for the socket. Channels add to one encoder, and the writer sends all that it has at once.

use std::{
    io::{self, IoSlice},
    mem,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_amqp_wire::{Content, Encoder, Method, Properties};
use tidemill_broker_core::{
    Deadline, QueueChannel, ResponseCharge,
    listener::{ClientSocket, SessionMemory},
};
use tokio::{
    io::{AsyncWriteExt, WriteHalf},
    sync::Notify,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// Channels take no further deliveries while this many bytes wait for the writer.
const DELIVERY_BYTES: usize = 128 << 10;
/// The socket is not read while this many bytes of other frames wait. Deliveries do not count, because some clients read
/// nothing until their own write has finished.
const REPLY_BYTES: usize = 1 << 20;
/// A write with this many bytes of other frames is charged to the broker's memory. Deliveries bring their own charges.
const CHARGE_FROM: usize = 64 << 10;
/// Time for a client to accept more of a write, or to settle a message.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) type Sink = WriteHalf<ClientSocket>;

/// What a delivery needs besides its frames.
pub(crate) struct Receipt<'a> {
    pub(crate) charge: ResponseCharge,
    /// The channel and the tag of a delivery that is acknowledged once it is written.
    pub(crate) auto_ack: Option<(&'a Arc<QueueChannel>, u64)>,
}

/// What one write holds until it has finished.
#[derive(Default)]
struct Held {
    reply_bytes: usize,
    charges: Vec<ResponseCharge>,
    auto_acks: Vec<(Arc<QueueChannel>, u64)>,
}

struct State {
    encoder: Encoder,
    held: Held,
    /// The numbers of writes that have begun, and that have finished.
    begun: u64,
    finished: u64,
    /// Whether further frames are discarded.
    has_ended: bool,
}

pub(crate) struct Output {
    state: Mutex<State>,
    /// Wakes the writer.
    added: Notify,
    /// Wakes everybody who waits for a write to begin or to finish.
    progress: Notify,
    closed: CancellationToken,
}

impl Output {
    pub(super) fn new(frame_max: u32) -> Self {
        let state = State {
            encoder: Encoder::new(frame_max),
            held: Held::default(),
            begun: 0,
            finished: 0,
            has_ended: false,
        };
        Self {
            state: Mutex::new(state),
            added: Notify::new(),
            progress: Notify::new(),
            closed: CancellationToken::new(),
        }
    }

    pub(crate) fn method(&self, channel: u16, method: &Method) {
        self.add(&mut |state| {
            let before = state.encoder.len();
            state.encoder.method(channel, method);
            state.held.reply_bytes += state.encoder.len() - before;
        });
    }

    /// Adds a returned message.
    pub(crate) fn content(&self, channel: u16, method: &Method, content: &Content) {
        self.add(&mut |state| {
            let before = state.encoder.len();
            state.encoder.content(channel, method, &content.properties, &content.body);
            state.held.reply_bytes += state.encoder.len() - before;
        });
    }

    /// Adds a message from a queue, and returns the size of its frames.
    pub(crate) fn delivery(
        &self,
        channel: u16,
        method: &Method,
        (properties, body): (&Properties, &Bytes),
        Receipt { mut charge, auto_ack }: Receipt<'_>,
    ) -> usize {
        charge.watch();
        let (mut size, mut charge) = (0, Some(charge));
        self.add(&mut |State { encoder, held, .. }| {
            let before = encoder.len();
            encoder.content(channel, method, properties, body);
            size = encoder.len() - before;
            held.charges.extend(charge.take());
            if let Some((queues, tag)) = auto_ack {
                held.auto_acks.pop_if(|(last, _)| Arc::ptr_eq(last, queues));
                held.auto_acks.push((queues.clone(), tag));
            }
        });
        size
    }

    fn add(&self, encode: &mut dyn FnMut(&mut State)) {
        let mut state = self.state.lock();
        if state.has_ended {
            return;
        }
        if state.encoder.is_empty() {
            self.added.notify_one();
        }
        encode(&mut state);
    }

    /// Adds the connection's last method.
    pub(super) fn end_with(&self, method: &Method) {
        self.method(0, method);
        self.state.lock().has_ended = true;
        self.progress.notify_waiters();
    }

    /// Stops the writer, and discards what it has not sent.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        let unsent = (state.encoder.take(), mem::take(&mut state.held));
        (state.has_ended, state.finished) = (true, u64::MAX);
        drop(state);
        drop(unsent);
        self.closed.cancel();
        self.progress.notify_waiters();
    }

    pub(super) async fn closed(&self) {
        self.closed.cancelled().await;
    }

    /// Whether the client will get no further frame.
    pub(crate) fn has_ended(&self) -> bool {
        self.state.lock().has_ended
    }

    /// Waits until a channel may add deliveries, or returns false if it never may. Every waiting channel gets a turn after
    /// the next write has begun, so that a busy one cannot starve the others.
    pub(crate) async fn has_room(&self) -> bool {
        let begun = self.state.lock().begun;
        self.wait_until(&|state| {
            state.has_ended || state.begun > begun || state.encoder.len() < DELIVERY_BYTES
        })
        .await;
        !self.has_ended()
    }

    /// Whether the client reads too little of what its requests cause.
    pub(super) fn is_congested(&self) -> bool {
        self.state.lock().held.reply_bytes >= REPLY_BYTES
    }

    pub(super) async fn decongested(&self) {
        self.wait_until(&|state| state.held.reply_bytes < REPLY_BYTES).await;
    }

    /// Waits until all that was added is written or discarded.
    pub(crate) async fn flushed(&self) {
        let last = {
            let state = self.state.lock();
            state.begun + u64::from(!state.encoder.is_empty())
        };
        self.wait_until(&|state| state.finished >= last).await;
    }

    async fn wait_until(&self, holds: &(dyn Fn(&State) -> bool + Sync)) {
        loop {
            let changed = self.progress.notified();
            let is_done = holds(&self.state.lock());
            if is_done {
                return;
            }
            changed.await;
        }
    }

    /// Writes until [`Self::close`] or an error, and sends a heartbeat after half of `heartbeat` without a frame.
    pub(super) async fn write(&self, sink: &mut Sink, heartbeat: Option<Duration>, memory: &SessionMemory) {
        let idle = heartbeat.map(|timeout| timeout / 2);
        let written = self.closed.run_until_cancelled(self.write_batches(sink, idle, memory)).await;
        if let Some(Err(error)) = written {
            tracing::debug!(%error, "cannot write to an AMQP client");
            self.close();
        }
    }

    async fn write_batches(
        &self,
        sink: &mut Sink,
        idle: Option<Duration>,
        memory: &SessionMemory,
    ) -> io::Result<()> {
        loop {
            let Some((buffers, held)) = self.begin_write() else {
                if idle.map_or(Deadline::NONE, Deadline::within).bound(self.added.notified()).await.is_err() {
                    self.add(&mut |state| state.encoder.heartbeat());
                }
                continue;
            };
            // It cannot wait, because only this write frees the connection's deliveries.
            let _charge = (held.reply_bytes >= CHARGE_FROM).then(|| memory.count_response(held.reply_bytes));
            write_all(sink, &buffers, memory).await?;
            for (queues, tag) in &held.auto_acks {
                queues.written(*tag);
            }
            self.finish_write();
        }
    }

    fn begin_write(&self) -> Option<(Vec<Bytes>, Held)> {
        let mut state = self.state.lock();
        if state.encoder.is_empty() {
            return None;
        }
        state.begun += 1;
        self.progress.notify_waiters();
        Some((state.encoder.take(), mem::take(&mut state.held)))
    }

    fn finish_write(&self) {
        let mut state = self.state.lock();
        state.finished = state.finished.max(state.begun);
        self.progress.notify_waiters();
    }
}

pub(super) async fn write_all(sink: &mut Sink, buffers: &[Bytes], memory: &SessionMemory) -> io::Result<()> {
    let mut slices: Vec<IoSlice<'_>> = buffers.iter().map(|buffer| IoSlice::new(buffer)).collect();
    let mut left = slices.as_mut_slice();
    while !left.is_empty() {
        match timeout(WRITE_TIMEOUT, sink.write_vectored(left)).await {
            Ok(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => IoSlice::advance_slices(&mut left, written?),
            Err(_) if memory.last_progress().is_some_and(|at| at.elapsed() < WRITE_TIMEOUT) => {}
            Err(elapsed) => return Err(elapsed.into()),
        }
    }
    timeout(WRITE_TIMEOUT, sink.flush()).await?
}
