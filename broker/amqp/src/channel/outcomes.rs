//! Tells the client what became of its publishes. Every outcome takes this one path, in the order of publishing.

use std::{collections::VecDeque, sync::Arc};

use futures::future::BoxFuture;
use tidemill_amqp_wire::{
    Content, Exception, Method, ReplyCode,
    methods::{BasicAck, BasicNack, BasicPublish, BasicReturn},
};
use tidemill_broker_core::{
    PublishEvents, RequestError,
    api::exchanges::{PublishEvent, PublishOutcome},
};
use tidemill_types::Subcode;

use crate::{
    connection::{Blocked, Connection, Share},
    exceptions::precondition_failed,
    message::BCC,
};

/// A mandatory message, which goes back to its client if it is unroutable.
pub(super) type Mandatory = Box<(BasicPublish, Content)>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    /// A message that cannot be stored closes the channel.
    Plain,
    /// Each message gets an ack or a nack.
    Confirm,
    /// A message that is not stored fails the commit, even if only a full queue refused it.
    Transaction,
}

struct Unfinished {
    mandatory: Option<Mandatory>,
    _share: Option<Share>,
}

pub(super) struct Outcomes {
    connection: Arc<Connection>,
    number: u16,
    /// It changes only while nothing is unfinished.
    pub(super) mode: Mode,
    events: PublishEvents,
    unfinished: VecDeque<Unfinished>,
    /// The tag of the last message with an outcome in [`Mode::Confirm`], and of the last one whose confirm was sent.
    last_tag: u64,
    last_sent: u64,
    blocked: Option<Blocked>,
    /// Why the channel has to close.
    failure: Option<Exception>,
}

impl Outcomes {
    pub(super) fn new(connection: Arc<Connection>, number: u16, events: PublishEvents) -> Self {
        let (mode, unfinished) = (Mode::Plain, VecDeque::new());
        Self {
            connection,
            number,
            mode,
            events,
            unfinished,
            last_tag: 0,
            last_sent: 0,
            blocked: None,
            failure: None,
        }
    }

    /// Expects the outcome of the message that the publisher has just accepted.
    pub(super) fn expect_next(&mut self, mandatory: Option<Mandatory>, share: Option<Share>) {
        self.unfinished.push_back(Unfinished { mandatory, _share: share });
    }

    /// Whether every accepted message has its outcome.
    pub(super) fn is_idle(&self) -> bool {
        self.unfinished.is_empty()
    }

    /// Waits for an event, and reports all that have arrived. Dropping the future loses none.
    pub(super) async fn advance(&mut self) {
        // The events end only after the publisher is dropped.
        let Some(first) = self.events.recv().await else { return std::future::pending().await };
        let mut next = Some(first);
        while let Some(event) = next {
            match event {
                PublishEvent::Finished { outcome, .. } => self.report(outcome),
                PublishEvent::Blocked(cause) => {
                    drop(self.blocked.replace(self.connection.block(&cause.to_string())));
                }
                PublishEvent::Unblocked => drop(self.blocked.take()),
            }
            next = self.events.try_recv();
        }
        self.acknowledge(self.last_tag);
    }

    /// Awaits `work`, and reports events meanwhile.
    pub(super) async fn alongside<T>(&mut self, mut work: BoxFuture<'_, T>) -> T {
        loop {
            // The publisher returns as soon as it has accepted a message, so its outcome is never read before it is expected.
            tokio::select! {
                biased;
                result = &mut work => return result,
                () = self.advance() => {}
            }
        }
    }

    /// Waits for the outcomes of all messages, and then [checks](Self::check) them.
    pub(super) async fn flush(&mut self) -> Result<(), Exception> {
        while !self.unfinished.is_empty() {
            self.advance().await;
        }
        self.check()
    }

    /// Fails once if a message was lost and the client has no other way to learn of it.
    pub(super) fn check(&mut self) -> Result<(), Exception> {
        self.failure.take().map_or(Ok(()), Err)
    }

    fn report(&mut self, outcome: PublishOutcome) {
        let mandatory = self.unfinished.pop_front().and_then(|message| message.mandatory);
        self.last_tag += u64::from(self.mode == Mode::Confirm);
        match (outcome, mandatory) {
            (PublishOutcome::Refused(error), _) => self.refuse(&error),
            (PublishOutcome::Unroutable, Some(message)) => self.give_back(*message),
            (PublishOutcome::Confirmed | PublishOutcome::Unroutable, _) => {}
        }
    }

    /// Confirms all messages up to `tag` with one method.
    fn acknowledge(&mut self, tag: u64) {
        if tag > self.last_sent {
            self.send(&BasicAck { delivery_tag: tag, multiple: tag > self.last_sent + 1 }.into());
            self.last_sent = tag;
        }
    }

    fn give_back(&mut self, (method, mut content): (BasicPublish, Content)) {
        self.acknowledge(self.last_tag.saturating_sub(1));
        if let Some(headers) = &mut content.properties.headers {
            headers.remove(BCC);
        }
        let (reply_code, reply_text) = (ReplyCode::NoRoute.number(), ReplyCode::NoRoute.name().to_owned());
        let returned = BasicReturn {
            reply_code,
            reply_text,
            exchange: method.exchange,
            routing_key: method.routing_key,
        };
        self.connection.output.content(self.number, &returned.into(), &content);
        self.connection.shared.metrics.returned.inc();
    }

    fn refuse(&mut self, error: &RequestError) {
        let failure = match self.mode {
            Mode::Confirm => {
                tracing::debug!(channel = self.number, %error, "a published message was not stored");
                self.acknowledge(self.last_tag - 1);
                self.send(&BasicNack { delivery_tag: self.last_tag, multiple: false, requeue: false }.into());
                self.last_sent = self.last_tag;
                self.connection.shared.metrics.nacked.inc();
                return;
            }
            // The queue's limit asks for this, or nobody reads the queue. The core has counted it.
            Mode::Plain if error.has_subcode(Subcode::QUEUE_FULL) => return,
            Mode::Plain => {
                precondition_failed(format!("a message was not stored: {error}")).caused_by(BasicPublish::ID)
            }
            Mode::Transaction => precondition_failed(format!("partial tx completion: {error}")),
        };
        self.failure.get_or_insert(failure);
    }

    fn send(&self, method: &Method) {
        self.connection.output.method(self.number, method);
    }
}
