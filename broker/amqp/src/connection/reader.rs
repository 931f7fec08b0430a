//! Joins the frames of an open connection into commands, and passes each to its channel.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use tidemill_amqp_wire::{
    Assembler, Command, DecodeError, Exception, Frame, FrameKind, Method, ReplyCode,
    methods::{BasicPublish, ChannelClose, ConnectionUpdateSecret},
};
use tidemill_broker_core::{Charge, Credentials, Deadline, RequestError, limits::MAX_MESSAGE_CEILING};
use tokio::sync::mpsc::{self, UnboundedSender};

use super::{BLOCKED_AFTER, Connection, End, Share, input::Input};
use crate::{
    channel::{Incoming, Mailbox, Received},
    exceptions::{exception, is_transient},
};

/// The largest body. It leaves room in a record for the usual properties and headers.
const MAX_BODY: usize = MAX_MESSAGE_CEILING as usize - (16 << 10);
/// Incomplete messages of up to this size together are not charged to the broker's memory, and so never wait for it.
const UNCHARGED_BYTES: usize = 64 << 10;
/// The most incomplete messages of one connection, in bytes. Pausing the socket could never free them.
const MAX_PARTIAL_BYTES: usize = 64 << 20;
/// A smaller body is copied, which is cheap and frees the read buffer. A larger one stays a slice of that buffer.
const SHARE_FROM: usize = 4 << 10;
/// The memory of a channel: its future, its mailbox, its publisher and the task of its deliveries.
const CHANNEL_BYTES: usize = 14 << 10;
/// The memory of a command without its strings, tables and body.
const COMMAND_BYTES: usize = 768;
/// The most memory that one byte of a table takes once it is decoded.
const DECODED_BYTES: usize = 64;

/// A channel number that the client has used. Its mailbox outlasts a close, so that a reopened channel stays in order.
struct Slot {
    mailbox: UnboundedSender<(Incoming, Share)>,
    /// `None` once the client has sent `channel.close` or `channel.close-ok`.
    open: Option<Open>,
    _memory: Charge,
}

struct Open {
    assembler: Assembler,
    /// The payload of the incomplete command's frames.
    wire_bytes: usize,
    /// Set when the broker closes the channel.
    is_closing: Arc<AtomicBool>,
}

struct Reader<'a> {
    connection: &'a Arc<Connection>,
    /// Starts the future of a channel number.
    start: UnboundedSender<(u16, Mailbox)>,
    slots: HashMap<u16, Slot>,
    /// The memory that all incomplete messages will need.
    partial_bytes: usize,
    /// One charge for them all. With one each, the reader could wait for memory that only further reading frees.
    partial: Charge,
}

/// Reads until the connection ends. The channels then finish the commands that they have.
pub(super) async fn read(
    connection: &Arc<Connection>,
    input: &mut Input,
    start: UnboundedSender<(u16, Mailbox)>,
) -> End {
    let mut partial = connection.session.memory().for_requests();
    partial.watch();
    let mut reader = Reader { connection, start, slots: HashMap::new(), partial_bytes: 0, partial };
    loop {
        if let Err(end) = reader.step(input).await {
            return end;
        }
    }
}

fn not_open(frame: &Frame) -> Exception {
    let text = format!("expected 'channel.open' on channel {}", frame.channel);
    Exception::new(ReplyCode::ChannelError, text).caused_by(frame.method_id().unwrap_or_default())
}

impl Reader<'_> {
    async fn step(&mut self, input: &mut Input) -> Result<(), End> {
        let frame = input.frame().await?;
        let number = frame.channel;
        if number == 0 {
            self.connection_frame(&frame).await?;
        } else {
            self.channel_frame(frame)?;
            let is_charged = self.partial.bytes() > 0 || self.partial_bytes > UNCHARGED_BYTES;
            if is_charged && !self.partial.try_grow(self.partial_bytes) {
                Box::pin(self.wait_for_memory()).await;
            }
        }
        let Connection { backlog, output, .. } = &**self.connection;
        if backlog.is_full() {
            // The client cannot finish its messages while the socket is not read.
            self.partial.unwatch();
            backlog.room().await;
            self.partial.watch();
        }
        if output.is_congested() {
            output.decongested().await;
        }
        Ok(())
    }

    async fn connection_frame(&mut self, frame: &Frame) -> Result<(), End> {
        if frame.kind == FrameKind::Heartbeat {
            return Ok(());
        }
        match frame.method()? {
            Method::ConnectionClose(_) => Err(End::Requested),
            Method::ConnectionUpdateSecret(update) => {
                Ok(Box::pin(update_secret(self.connection, &update)).await?)
            }
            Method::ConnectionBlocked(_) | Method::ConnectionUnblocked => Ok(()),
            other => {
                let text = format!("'{}' is not allowed on channel 0 of an open connection", other.name());
                Err(Exception::new(ReplyCode::ChannelError, text).caused_by(other.id()).into())
            }
        }
    }

    /// The socket is not read meanwhile, which slows the client down.
    async fn wait_for_memory(&mut self) {
        let mut growing = std::pin::pin!(self.partial.grow(self.partial_bytes));
        if Deadline::within(BLOCKED_AFTER).bound(growing.as_mut()).await.is_err() {
            let _blocked = self.connection.block("the broker's memory budget is exhausted");
            growing.await;
        }
    }

    fn channel_frame(&mut self, frame: Frame) -> Result<(), Exception> {
        let (backlog, id) = (&self.connection.backlog, frame.method_id());
        let is_closed = self.slots.get(&frame.channel).is_none_or(|slot| slot.open.is_none());
        if is_closed && id == Some(Method::ChannelOpen.id()) {
            return self.open(&frame);
        }
        let Some(slot) = self.slots.get_mut(&frame.channel) else { return Err(not_open(&frame)) };
        let (is_close, is_close_ok) = (id == Some(ChannelClose::ID), id == Some(Method::ChannelCloseOk.id()));
        let Some(open) = slot.open.as_mut().filter(|open| !open.is_closing.load(Relaxed)) else {
            if is_close || is_close_ok {
                self.partial_bytes -= slot.open.take().map_or(0, |open| open.assembler.pending_bytes());
            } else if is_closed && id.is_some() {
                return Err(not_open(&frame));
            }
            // Both sides may close at once, and another thread of the client may still be sending a body.
            if is_close {
                slot.send(Incoming::LateClose, backlog.add(COMMAND_BYTES));
            }
            return Ok(());
        };

        let (before, payload) = (open.assembler.pending_bytes(), frame.payload.len());
        open.wire_bytes += payload;
        let pushed = open.assembler.push(frame);
        let pending = open.assembler.pending_bytes();
        self.partial_bytes = self.partial_bytes - before + pending;
        match pushed {
            Ok(Some(command)) => {
                let charge = (before > 0 && self.partial.bytes() > 0).then(|| self.partial.split(before));
                let is_charged = charge.is_some();
                let received = open.complete(command, charge);
                if is_close {
                    slot.open = None;
                }
                let bytes = COMMAND_BYTES + if before > 0 { before } else { payload * DECODED_BYTES };
                let share = if is_charged { backlog.add_charged(bytes) } else { backlog.add(bytes) };
                slot.send(Incoming::Command(received), share);
                Ok(())
            }
            Ok(None) if self.partial_bytes > MAX_PARTIAL_BYTES => {
                let text = format!(
                    "the incomplete messages of all channels have more than {MAX_PARTIAL_BYTES} bytes"
                );
                Err(Exception::new(ReplyCode::ResourceError, text).caused_by(BasicPublish::ID))
            }
            Ok(None) => Ok(()),
            Err(error @ DecodeError::BodyTooLarge { .. }) => {
                open.is_closing.store(true, Relaxed);
                slot.send(Incoming::Refused(error.into()), backlog.add(COMMAND_BYTES));
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn open(&mut self, frame: &Frame) -> Result<(), Exception> {
        let (id, number, max) =
            (frame.method()?.id(), frame.channel, self.connection.client.limits.channel_max);
        if number > max {
            let text =
                format!("channel number ({number}) is greater than the negotiated channel_max ({max})");
            return Err(Exception::new(ReplyCode::NotAllowed, text).caused_by(id));
        }
        let slot = match self.slots.entry(number) {
            Entry::Occupied(used) => used.into_mut(),
            Entry::Vacant(unused) => {
                let memory = self.connection.session.memory().keep_open("channels", CHANNEL_BYTES);
                let refused = |error: RequestError| {
                    Exception::new(ReplyCode::ResourceError, error.to_string()).caused_by(id)
                };
                let (memory, (mailbox, receiver)) = (memory.map_err(refused)?, mpsc::unbounded_channel());
                // The receiver outlives the reader.
                let _sent = self.start.send((number, receiver));
                unused.insert(Slot { mailbox, open: None, _memory: memory })
            }
        };
        let is_closing = Arc::new(AtomicBool::new(false));
        slot.send(Incoming::Open(is_closing.clone()), self.connection.backlog.add(COMMAND_BYTES));
        slot.open = Some(Open { assembler: Assembler::new(MAX_BODY), wire_bytes: 0, is_closing });
        Ok(())
    }
}

impl Slot {
    fn send(&self, incoming: Incoming, share: Share) {
        // A channel's future reads its mailbox for as long as this sender exists.
        let _sent = self.mailbox.send((incoming, share));
    }
}

impl Open {
    fn complete(&mut self, Command { method, content }: Command, charge: Option<Charge>) -> Box<Received> {
        let mut content = content.unwrap_or_default();
        if content.body.len() < SHARE_FROM {
            content.body = Bytes::copy_from_slice(&content.body);
        }
        Box::new(Received { method, content, wire_bytes: std::mem::take(&mut self.wire_bytes), charge })
    }
}

/// Logs the connection's user in again, before its credentials expire.
async fn update_secret(connection: &Connection, update: &ConnectionUpdateSecret) -> Result<(), Exception> {
    let mut request = connection.session.request(connection.shared.operation(ConnectionUpdateSecret::ID));
    let secret = String::from_utf8_lossy(&update.new_secret.0);
    let result = match request.admit(secret.len(), Deadline::NONE).await {
        Ok(_) => request.authenticate(Credentials::password_or_token(&connection.client.user, &secret)).await,
        Err(error) => Err(error),
    };
    let Err(error) = result else {
        connection.output.method(0, &Method::ConnectionUpdateSecretOk);
        return Ok(());
    };
    request.fail();
    let failure = exception(&error);
    let code = if is_transient(&failure) { failure.code } else { ReplyCode::NotAllowed };
    Err(Exception::new(code, format!("New secret was refused: {error}"))
        .caused_by(ConnectionUpdateSecret::ID))
}
