//! One channel. It runs its commands in order, and between them reports the outcomes of publishes and sends deliveries.

mod consume;
mod deliveries;
mod listing;
mod outcomes;
mod publish;
mod requests;
mod transaction;

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use tidemill_amqp_wire::{Content, Exception, Method, MethodId, methods::BasicPublish};
use tidemill_broker_core::{
    Bill, Deadline, Publisher, RequestCharge, RequestContext,
    api::{ChannelEvent, Disposition},
    listener::{Admitted, Meter, Request},
};
use tokio::{
    sync::mpsc::UnboundedReceiver,
    time::{Instant, sleep_until},
};

use self::{deliveries::Deliveries, outcomes::Outcomes, transaction::Transaction};
use crate::{
    connection::{BLOCKED_AFTER, Blocked, Connection, Share},
    exceptions::exception,
    metrics::Counted,
};

/// How long a method may wait for the cluster. That is enough for a failover.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// What the reader passes to a channel number. The connection's backlog limits it.
pub(crate) type Mailbox = UnboundedReceiver<(Incoming, Share)>;

pub(crate) enum Incoming {
    /// `channel.open`. The channel sets the flag when it closes, and the reader then discards its frames.
    Open(Arc<AtomicBool>),
    Command(Box<Received>),
    /// The reader has refused a message, and already discards the channel's frames.
    Refused(Exception),
    /// A `channel.close` for a channel that the broker has closed.
    LateClose,
}

/// A complete method.
pub(crate) struct Received {
    pub(crate) method: Method,
    /// Empty unless the method has content.
    pub(crate) content: Content,
    /// What its user is charged.
    pub(crate) wire_bytes: usize,
    /// The broker's memory for a large message.
    pub(crate) charge: Option<RequestCharge>,
}

/// For whom an admitted method runs.
struct Caller {
    ctx: RequestContext,
    meter: Meter,
}

struct Channel {
    connection: Arc<Connection>,
    number: u16,
    publisher: Publisher,
    outcomes: Outcomes,
    /// For all its commands, because a message is stored or delivered under another command than the one that caused it.
    bill: Bill,
    /// Set at the first consumer or get.
    deliveries: Option<Deliveries>,
    transaction: Option<Transaction>,
    /// For new consumers, and for all consumers together. 0 is no limit.
    prefetch: u16,
    shared_prefetch: u16,
    /// What an empty queue name stands for.
    last_queue: String,
    /// Since when its commands have waited for a quota without catching up, and the guard once that is long.
    throttled: Option<(Instant, Option<Blocked>)>,
    /// Whether the client has sent `channel.close`.
    owes_close_ok: bool,
    _counted: Counted,
}

/// Serves each channel that the client opens with this number, until the mailbox closes.
pub(crate) fn run(connection: Arc<Connection>, number: u16, mut mailbox: Mailbox) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        while let Some((incoming, share)) = mailbox.recv().await {
            drop(share);
            match incoming {
                Incoming::Open(is_closing) => {
                    Channel::new(connection.clone(), number).serve(&mut mailbox, &is_closing).await;
                }
                // It was read before the broker closed the channel.
                Incoming::Command(received) if !matches!(received.method, Method::ChannelClose(_)) => {}
                Incoming::Command(_) | Incoming::LateClose => {
                    connection.output.method(number, &Method::ChannelCloseOk);
                }
                Incoming::Refused(_) => {}
            }
        }
    })
}

async fn next_event(deliveries: Option<&Deliveries>) -> ChannelEvent {
    match deliveries {
        Some(deliveries) => deliveries.next_event().await,
        None => std::future::pending().await,
    }
}

impl Channel {
    fn new(connection: Arc<Connection>, number: u16) -> Self {
        let (publisher, events) = connection.broker.exchanges().publisher();
        Self {
            outcomes: Outcomes::new(connection.clone(), number, events),
            _counted: Counted::new(&connection.shared.metrics.channels),
            connection,
            number,
            publisher,
            bill: Bill::default(),
            deliveries: None,
            transaction: None,
            prefetch: 0,
            shared_prefetch: 0,
            last_queue: String::new(),
            throttled: None,
            owes_close_ok: false,
        }
    }

    fn send(&self, method: &Method) {
        self.connection.output.method(self.number, method);
    }

    /// Returns once the channel has sent `channel.close` or `channel.close-ok`, or the connection is ending.
    fn serve<'a>(mut self, mailbox: &'a mut Mailbox, is_closing: &'a AtomicBool) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let worked = self.work(mailbox).await;
            is_closing.store(true, Relaxed);
            self.connection.listing.remove_channel(self.number);
            if let Err(exception) = &worked
                && exception.code.closes_connection()
            {
                self.connection.fail(exception.clone());
            }
            let finished = self.finish().await;
            match worked.and(finished) {
                Ok(()) => {}
                Err(exception) if exception.code.closes_connection() => {
                    return self.connection.fail(exception);
                }
                Err(exception) => {
                    tracing::debug!(channel = self.number, error = ?exception.to_string(), "closing an AMQP channel");
                    self.connection.shared.metrics.count_exception(&exception);
                    self.send(&exception.channel_close());
                }
            }
            if self.owes_close_ok {
                self.send(&Method::ChannelCloseOk);
            }
        })
    }

    async fn work(&mut self, mailbox: &mut Mailbox) -> Result<(), Exception> {
        self.handle(Method::ChannelOpen.id(), None).await?;
        while !self.owes_close_ok {
            self.outcomes.check()?;
            let is_delivering = !mailbox.is_closed();
            // Deliveries stop when the socket has no room, so they cannot starve the commands.
            tokio::select! {
                biased;
                () = self.outcomes.advance() => {}
                event = next_event(self.deliveries.as_ref()), if is_delivering => {
                    self.deliveries.as_mut().map_or(Ok(()), |deliveries| deliveries.deliver(event))?;
                }
                next = mailbox.recv() => match next {
                    Some(first) => self.handle_batch(first, mailbox).await?,
                    None => break,
                },
            }
        }
        Ok(())
    }

    /// Runs `first` and the commands that have already arrived after it.
    async fn handle_batch(
        &mut self,
        first: (Incoming, Share),
        mailbox: &mut Mailbox,
    ) -> Result<(), Exception> {
        let (mut next, mut left) = (Some(first), mailbox.len());
        while let Some((incoming, share)) = next.take() {
            match incoming {
                Incoming::Command(received) => {
                    self.handle(received.method.id(), Some((received, share))).await?;
                }
                Incoming::Refused(exception) => return Err(exception),
                // The reader sends these only after a close.
                Incoming::Open(_) | Incoming::LateClose => {}
            }
            if left > 0 && !self.owes_close_ok {
                (next, left) = (mailbox.try_recv().ok(), left - 1);
            }
        }
        if mailbox.is_empty() {
            self.throttled = None;
        }
        Ok(())
    }

    /// Runs a command as one request of the listener. Without one, it opens the channel.
    async fn handle(
        &mut self,
        id: MethodId,
        command: Option<(Box<Received>, Share)>,
    ) -> Result<(), Exception> {
        let connection = self.connection.clone();
        let mut request = connection.session.request(connection.shared.operation(id));
        if self.outcomes.is_idle() && self.transaction.as_ref().is_none_or(Transaction::has_no_publishes) {
            self.bill.close_input();
        }
        request.share_bill(&self.bill);
        let bytes = command.as_ref().map_or(0, |(received, _)| received.wire_bytes);
        let result = match (self.admit(&mut request, id, bytes).await, command) {
            (Ok(admitted), Some((received, share))) => self.execute(admitted, *received, share).await,
            (Ok(_), None) => {
                self.update_listing(&Method::ChannelOpen, None);
                self.send(&Method::ChannelOpenOk);
                Ok(())
            }
            (Err(exception), _) => Err(exception),
        };
        result.map_err(|exception| {
            request.fail();
            if exception.method == MethodId::NONE { exception.caused_by(id) } else { exception }
        })
    }

    /// Waits for the user's quotas.
    async fn admit(
        &mut self,
        request: &mut Request<'_>,
        id: MethodId,
        bytes: usize,
    ) -> Result<Admitted, Exception> {
        let mut admitting = pin!(request.admit(bytes, Deadline::NONE));
        let mut admitted = admitting.as_mut().now_or_never();
        loop {
            if let Some(admitted) = admitted {
                let mut admitted = admitted.map_err(|error| exception(&error))?;
                admitted.ctx.connection = Some(self.connection.owner);
                return Ok(admitted);
            }
            let (since, blocked) = self.throttled.get_or_insert_with(|| (Instant::now(), None));
            let may_block = blocked.is_none() && id == BasicPublish::ID;
            tokio::select! {
                biased;
                () = sleep_until(*since + BLOCKED_AFTER), if may_block => {
                    *blocked = Some(self.connection.block("the user is over its quota"));
                }
                result = admitting.as_mut() => admitted = Some(result),
                () = self.outcomes.advance() => {}
            }
        }
    }

    async fn execute(
        &mut self,
        admitted: Admitted,
        received: Received,
        share: Share,
    ) -> Result<(), Exception> {
        // The charge lasts until the core has taken its own.
        let Received { method, content, charge: _charge, .. } = received;
        match method {
            Method::BasicPublish(method) => self.publish(&admitted.ctx, method, content, share).await,
            Method::BasicAck(ack) => self.settle(ack.delivery_tag, ack.multiple, Disposition::Acknowledge),
            Method::BasicNack(nack) => self.settle(nack.delivery_tag, nack.multiple, refusal(nack.requeue)),
            Method::BasicReject(reject) => self.settle(reject.delivery_tag, false, refusal(reject.requeue)),
            Method::ChannelClose(_) => {
                self.owes_close_ok = true;
                Ok(())
            }
            // Some clients confirm a `basic.cancel` of the broker.
            Method::BasicCancelOk(_) => Ok(()),
            method => self.request(Caller { ctx: admitted.ctx, meter: admitted.meter }, method).await,
        }
    }

    /// Requeues the unsettled deliveries, and waits until that and all earlier publishes and settlements are stored.
    async fn finish(&mut self) -> Result<(), Exception> {
        (self.transaction, self.throttled) = (None, None);
        let requeued = match self.deliveries.take() {
            Some(deliveries) => self.outcomes.alongside(deliveries.close(REQUEST_TIMEOUT)).await,
            None => Ok(()),
        };
        self.outcomes.flush().await.and(requeued)
    }
}

fn refusal(requeue: bool) -> Disposition {
    if requeue { Disposition::Requeue } else { Disposition::Reject }
}
