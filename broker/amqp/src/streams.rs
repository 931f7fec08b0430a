//! The operations of a [`Topology`] on queues of the type `stream`, with RabbitMQ's errors.

use tidemill_amqp_wire::{Exception, ReplyCode, Value, methods::QueueDeclare};
use tidemill_broker_core::{
    RequestError,
    api::{QueueInfo, QueueState, queue_keys::DECLARED_ARGUMENT},
};
use tidemill_types::{ErrorCode, Settings, TopicName};

use crate::{
    Topology,
    arguments::{
        queue_declaration, queue_settings,
        stream::{FILTER_SIZE, stream_arguments, stream_retention},
    },
    exceptions::{exception, inequivalent, queue_exception},
    names::RESERVED_PREFIX,
    topology::check_unreserved,
};

const QUEUE_TYPE: &str = "x-queue-type";
const STREAM: &str = "stream";
const CLASSIC: &str = "classic";

/// Fails if `stream` was declared with other arguments than `received`.
fn compare(label: &str, received: &Settings, stream: &QueueInfo) -> Result<(), Exception> {
    let current: Settings = stream.declared_arguments().collect();
    let mut names = received.iter().chain(current.iter()).map(|(argument, _)| argument);
    match names.find(|name| *name != FILTER_SIZE && received.get(name) != current.get(name)) {
        Some(name) => Err(inequivalent(name, label, received.get(name), current.get(name))),
        None => Ok(()),
    }
}

impl Topology<'_> {
    /// The topic of the stream with this name, if there is one that the caller may describe.
    pub(crate) async fn stream_topic(self, name: &str) -> Result<Option<TopicName>, Exception> {
        if name.is_empty() || name.starts_with(RESERVED_PREFIX) {
            return Ok(None);
        }
        let stored = self.vhost.queue(name);
        let found = self.broker.queues().streams().find_stream(self.ctx, &stored).await;
        Ok(found.map_err(|error| exception(&error))?.and_then(|_| TopicName::new(&stored).ok()))
    }

    /// Fails if `name` is a stream, which does not support `method`.
    pub(crate) async fn refuse_stream(self, name: &str, method: &str) -> Result<(), Exception> {
        if self.stream_topic(name).await?.is_none() {
            return Ok(());
        }
        let text = format!("{method} not supported by stream queues {}", self.vhost.label("queue", name));
        Err(Exception::new(ReplyCode::NotImplemented, text))
    }

    /// Returns `None` if the method neither names a stream nor asks for one.
    pub(crate) async fn declare_stream(self, method: &QueueDeclare) -> Result<Option<QueueState>, Exception> {
        let (queues, name) = (self.broker.queues(), &method.queue);
        let (stored, label) = (&self.vhost.queue(name), &self.vhost.label("queue", name));
        let failed = |error| queue_exception(&error, self.vhost, name);
        if method.passive {
            let Some(_) = self.stream_topic(name).await? else { return Ok(None) };
            return queues.streams().stream_state(self.ctx, stored).await.map(Some).map_err(failed);
        }
        if name.starts_with(RESERVED_PREFIX) {
            return Ok(None);
        }
        let kind = method.arguments.get(QUEUE_TYPE).and_then(Value::as_str).unwrap_or(CLASSIC);
        if kind != STREAM {
            let is_known = queues.streams().known_stream(self.ctx, stored).is_some();
            if is_known && self.stream_topic(name).await?.is_some() {
                return Err(inequivalent(QUEUE_TYPE, label, Some(kind), Some(STREAM)));
            }
            return Ok(None);
        }
        let received = stream_arguments(self.vhost, method)?;
        let mut settings = queue_settings(self.vhost, method);
        for (argument, value) in received.iter() {
            settings.set(&format!("{DECLARED_ARGUMENT}{argument}"), Some(value.to_owned()));
        }
        let declared =
            queues.streams().declare_stream(self.ctx, stored, &settings, stream_retention(&received)).await;
        let state = declared.map_err(|error| match queues.catalog().known_queue(self.ctx, stored) {
            Some(queue) if error.code() == ErrorCode::QueueExists => {
                let current = queue.declared_arguments().find(|(argument, _)| *argument == QUEUE_TYPE);
                inequivalent(QUEUE_TYPE, label, Some(STREAM), Some(current.map_or(CLASSIC, |(_, kind)| kind)))
            }
            _ => failed(error),
        })?;
        compare(label, &received, &state.info)?;
        Ok(Some(state))
    }

    /// Checks the declaration of a queue or a stream, and changes nothing. Returns it, or `None` if it would be created.
    pub(crate) fn check_queue(self, method: &QueueDeclare) -> Result<Option<QueueInfo>, Exception> {
        let queues = self.broker.queues();
        let stored = &self.vhost.queue(&method.queue);
        let label = &self.vhost.label("queue", &method.queue);
        let failed = |error: RequestError| queue_exception(&error, self.vhost, &method.queue);
        check_unreserved("queue", &method.queue)?;
        let kind = method.arguments.get(QUEUE_TYPE).and_then(Value::as_str).unwrap_or(CLASSIC);
        match queues.streams().known_stream(self.ctx, stored) {
            Some(_) if kind != STREAM => Err(inequivalent(QUEUE_TYPE, label, Some(kind), Some(STREAM))),
            Some(stream) => {
                compare(label, &stream_arguments(self.vhost, method)?, &stream)?;
                Ok(Some(stream))
            }
            None if kind == STREAM => {
                stream_arguments(self.vhost, method)?;
                queues.streams().check_new_stream(self.ctx, stored).map(|()| None).map_err(failed)
            }
            None => {
                let declaration = queue_declaration(self.vhost, method)?;
                queues.admin().check_declaration(self.ctx, stored, &declaration).map_err(failed)
            }
        }
    }

    /// Returns whether `name` was a stream. As in RabbitMQ, the deletion has no conditions.
    pub(crate) async fn delete_stream(self, name: &str) -> Result<bool, Exception> {
        let Some(topic) = self.stream_topic(name).await? else { return Ok(false) };
        match self.broker.queues().streams().delete_stream(self.ctx, topic.as_str()).await {
            Err(error) if !matches!(error.code(), ErrorCode::UnknownQueue | ErrorCode::UnknownTopic) => {
                Err(exception(&error))
            }
            _ => Ok(true),
        }
    }
}
