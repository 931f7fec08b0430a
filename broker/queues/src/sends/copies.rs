//! Finds the queues and topics that a routed message reaches, and stores its copies there. Publishers and dead letters share it.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{Header, OutgoingMessage, Record},
    error::RequestError,
    limits,
    metadata::{Topic, is_read_only},
};
use tidemill_broker_topics::produce::LengthCheck;
use tidemill_queue::{MAX_DELAY_MS, keys};
use tidemill_record::HEADER_BYTES;
use tidemill_routing::{Route, is_subscription, shares_subscriptions};
use tidemill_types::{ErrorCode, GroupName, exchange::Destination};

use super::{Sends, checks::marks_messages, send::max_message_bytes};
use crate::{
    calls::requests::StoreRecord,
    catalog::{
        definition::Definition,
        grants::{authorize_sender, check_visible},
    },
    headers::{self, header},
    records::encoded_size,
};

/// Where one copy of a message goes.
pub enum Target {
    /// A binding leads to the queue or topic with this ID. A later one with its name gets the copy only through a
    /// subscription. The list has the other destinations with the same topic, which share the copy.
    Bound(Route, u64, Vec<(Route, u64)>),
    /// The default exchange leads to whichever queue or stream has the name.
    Named(Destination),
    /// It misses the message, because a binding or an alternate on the way there is stopped. The error says why. It has the
    /// route if that consists of the stopped binding alone.
    Stopped(Destination, RequestError, Option<Route>),
    /// The fallback of a binding whose destination has not got the copy. Whichever queue has the name gets it.
    Fallback(Route),
}

impl Target {
    /// Where the copy goes.
    pub fn destination(&self) -> &Destination {
        match self {
            Self::Bound(route, ..) | Self::Fallback(route) => &route.binding.destination,
            Self::Named(destination) | Self::Stopped(destination, ..) => destination,
        }
    }

    /// The route that the copy follows, unless its destination was named or its route is stopped.
    pub fn route(&self) -> Option<&Route> {
        match self {
            Self::Bound(route, ..) | Self::Fallback(route) => Some(route),
            Self::Named(_) | Self::Stopped(..) => None,
        }
    }

    /// The routes that lead to this copy, beginning with that of its own destination.
    pub fn routes(&self) -> impl Iterator<Item = &Route> {
        let (own, others) = match self {
            Self::Bound(route, _, others) => (Some(route), others.as_slice()),
            Self::Stopped(_, _, route) => (route.as_ref(), [].as_slice()),
            Self::Named(_) | Self::Fallback(_) => (None, [].as_slice()),
        };
        own.into_iter().chain(others.iter().map(|(route, _)| route))
    }

    /// Why it is stopped, if it is. After a retryable error, the users must be read again to be sure.
    pub fn stop(&self) -> Option<&RequestError> {
        if let Self::Stopped(_, why, _) = self { Some(why) } else { None }
    }

    /// Whether all destinations that share this copy may miss it if they refuse it.
    pub fn is_optional(&self) -> bool {
        let Self::Bound(route, _, others) = self else { return matches!(self, Self::Fallback(_)) };
        route.is_optional && others.iter().all(|(other, _)| other.is_optional)
    }

    /// The number of destinations that get this copy.
    pub fn destinations(&self) -> usize {
        match self {
            Self::Bound(_, _, others) => 1 + others.len(),
            Self::Named(_) | Self::Stopped(..) | Self::Fallback(_) => 1,
        }
    }

    /// The target for the others that share this copy, once its own destination is gone.
    pub fn into_substitute(self) -> Option<Self> {
        let Self::Bound(_, _, mut others) = self else { return None };
        let (route, id) = others.pop()?;
        Some(Self::Bound(route, id, others))
    }

    /// One target for each of these names that a queue can have.
    pub fn named<'a>(names: impl Iterator<Item = &'a str>) -> Vec<Self> {
        let names: BTreeSet<GroupName> = names.filter_map(|name| GroupName::new(name).ok()).collect();
        names.into_iter().map(|name| Self::Named(Destination::Queue(name))).collect()
    }
}

/// Who has a copy stored.
#[derive(Clone, Copy)]
pub enum Writer<'a> {
    /// A client that names the queue, and needs the grants of a send.
    Sender(&'a RequestContext),
    /// A binding, whose owner has the grants.
    Binding,
    /// A queue that has given the message up.
    DeadLetter,
}

/// A queue or topic as of one moment.
pub struct Sink {
    /// That of a temporary queue is a stand-in.
    pub(crate) topic: Topic,
    pub(crate) queue: Option<Definition>,
}

impl Sink {
    /// Whether this is the queue or topic that the message was routed to.
    pub fn takes(&self, target: &Target) -> bool {
        match target {
            // A stream has taken the name of a deleted queue.
            Target::Bound(..)
                if self.queue.is_none() && matches!(target.destination(), Destination::Queue(_)) =>
            {
                false
            }
            Target::Bound(route, id, _) => {
                let is_heir = |queue: &Definition| shares_subscriptions(queue.name(), &queue.record.config);
                *id == self.queue.as_ref().map_or(self.topic.id.0, |queue| queue.options.id)
                    || (is_subscription(&route.binding) && self.queue.as_ref().is_some_and(is_heir))
            }
            Target::Named(_) => true,
            Target::Fallback(_) => self.queue.is_some(),
            Target::Stopped(..) => false,
        }
    }

    /// Whoever manages a queue chooses its topics, and needs only `read` on them. That must not let a binding write there.
    fn check_writable(&self) -> Result<(), RequestError> {
        let Some(queue) = self.queue.as_ref().filter(|queue| is_read_only(&queue.record, &self.topic.name))
        else {
            return Ok(());
        };
        let why = format!("queue {} is read-only on its first topic: bind that topic instead", queue.name());
        Err(RequestError::new(ErrorCode::PermissionDenied, why))
    }

    /// The largest new message, as a batch of its own.
    pub fn max_new_bytes(&self) -> usize {
        if self.queue.is_some() { max_message_bytes(&self.topic) } else { self.topic.max_batch }
    }

    /// A new message leaves room for the headers that it gets as a dead letter. The topic's limit does not apply to a dead letter.
    fn check_fits(&self, record: &Record, is_new: bool) -> Result<(), RequestError> {
        let topic = &self.topic;
        RequestError::check_count("headers", record.headers.len(), 0, limits::MAX_HEADERS)?;
        if topic.compacted && record.key.is_none() {
            return Err(RequestError::field(
                ErrorCode::KeyRequired,
                "key",
                "a destination is compacted",
                "a key",
            ));
        }
        let max = if is_new { self.max_new_bytes() } else { limits::MAX_PRODUCE_BYTES };
        let size = HEADER_BYTES + encoded_size(record);
        if size <= max {
            return Ok(());
        }
        let allowed = format!("at most {max} bytes, which max.message.bytes of a destination allows");
        Err(RequestError::field(
            ErrorCode::MessageTooLarge,
            "message",
            &format!("it takes {size} bytes"),
            &allowed,
        ))
    }
}

/// The message's own time to live begins when the delay ends.
fn delay(record: &mut Record, delay_ms: u64) {
    for own in record.headers.iter_mut().filter(|h| h.key == headers::TTL) {
        let ttl_ms =
            own.value.as_deref().and_then(|text| std::str::from_utf8(text).ok()?.parse::<u64>().ok());
        *own = header(headers::TTL, &ttl_ms.unwrap_or(0).max(1).saturating_add(delay_ms));
    }
    record.headers.push(header(headers::DELAY, &delay_ms));
}

/// As for a send, a message that the named queue would skip is refused.
fn check_filter(queue: &Definition, record: &mut Record) -> Result<(), RequestError> {
    let has_header = |name: &str, value: &[u8]| {
        record.headers.iter().any(|h| h.key == name && h.value.as_deref() == Some(value))
    };
    if !queue.options.filter.matches(record.key.as_deref(), has_header) {
        let why = format!("the filter of queue {} does not match it", queue.name());
        return Err(RequestError::invalid_because("message", &why, "a key and headers that match"));
    }
    if marks_messages(queue) {
        record.headers.push(header(headers::SENT_TO, &queue.options.id));
    }
    Ok(())
}

impl Sends {
    fn sink(&self, destination: &Destination) -> Result<Option<Sink>, RequestError> {
        match destination {
            Destination::Queue(name) => {
                let Ok(queue) = self.catalog.definition(name) else {
                    let Ok(stream) = self.catalog.stream(name) else { return Ok(None) };
                    return self.sink(&Destination::Topic(stream.name.clone()));
                };
                let topic = self.catalog.append_topic(&queue)?;
                Ok(Some(Sink { topic, queue: Some(queue) }))
            }
            Destination::Topic(name) => {
                Ok(self.metadata.topic(name.as_str()).ok().map(|topic| Sink { topic, queue: None }))
            }
            Destination::Exchange(_) => Ok(None),
        }
    }

    /// A queue or topic, even if it was created through another broker a moment ago. `None` if it does not exist.
    pub async fn find_sink(
        &self,
        ctx: &RequestContext,
        destination: &Destination,
    ) -> Result<Option<Sink>, RequestError> {
        if let Ok(Some(sink)) = self.sink(destination) {
            return Ok(Some(sink));
        }
        Box::pin(self.metadata.refresh_metadata(ctx)).await?;
        self.sink(destination)
    }

    /// Whether everything that was written to `sink` has been deleted with it. `false` if the quorum cannot be asked.
    pub async fn has_ended(&self, ctx: &RequestContext, sink: &Sink) -> bool {
        if let Err(error) = Box::pin(self.metadata.refresh_metadata(ctx)).await {
            tracing::debug!(topic = %sink.topic.name, %error, "cannot check whether a destination still exists");
            return false;
        }
        self.catalog.is_deleted(sink.queue.as_ref(), &sink.topic)
    }

    /// Checks the grants for publishing to a queue by name, as far as this broker knows the queue.
    pub fn authorize_named(&self, ctx: &RequestContext, name: &GroupName) -> Result<(), RequestError> {
        ctx.require_queue(Permission::Write, name.as_str())?;
        if !ctx.principal.is_user() {
            return Ok(());
        }
        let record = self.metadata.mirror().table().group(name).cloned();
        let listed = record.as_ref().and_then(|queue| queue.config.settings.get(keys::TOPICS));
        let topic = listed.and_then(|topics| topics.split(',').next()).unwrap_or(name.as_str());
        check_visible(ctx, name, Permission::Write, topic)?;
        authorize(ctx, Permission::Write, Resource::Topic(topic))
    }

    /// Checks that the caller may change the bindings to a queue. With `adds`, the queue must exist, and is prepared for a
    /// new binding. It then returns the topic that the caller was authorized for, which the quorum must find unchanged.
    pub async fn admit_binding(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        adds: bool,
    ) -> Result<Option<String>, RequestError> {
        ctx.require_queue(Permission::Write, name.as_str())?;
        let queue = match self.catalog.find_queue(ctx, name.as_str()).await {
            Err(error) if error.code() == ErrorCode::UnknownQueue && !adds => {
                return ctx.authorize_destination(Resource::Topic(name.as_str())).map(|()| None);
            }
            found => found?,
        };
        let topic = queue.options.topics.first().map_or(name.as_str(), |topic| topic.as_str());
        check_visible(ctx, name, Permission::Write, topic)?;
        ctx.authorize_destination(Resource::Topic(topic))?;
        queue.check_owner(ctx)?;
        if !adds {
            return Ok(None);
        }
        let authorized = topic.to_owned();
        if queue.is_temporary() {
            self.calls.call_queue(ctx, name, StoreRecord).await?;
        } else {
            Sink { topic: self.catalog.first_topic(&queue)?, queue: Some(queue) }.check_writable()?;
        }
        Ok(Some(authorized))
    }

    /// Adds what only this copy has to its record, and checks that the sink can store and deliver it. `hidden_keys` is the header
    /// with the routing keys that only a dead letter may use.
    pub fn complete_copy(
        &self,
        (sink, target): (&Sink, &Target),
        writer: Writer<'_>,
        mut record: Record,
        hidden_keys: Option<&Header>,
    ) -> Result<Record, RequestError> {
        if let Target::Fallback(route) = target {
            self.check_fallback(&route.binding)?;
        }
        if let Some(route) = target.route().filter(|route| route.delay_ms > 0) {
            delay(&mut record, route.delay_ms.min(MAX_DELAY_MS));
        }
        let is_new = !matches!(writer, Writer::DeadLetter);
        if let Some(queue) = &sink.queue {
            let options = &queue.options;
            if queue.is_fifo() {
                record.key.get_or_insert_with(Bytes::new);
            }
            if options.dead_letter_exchange.is_some() && options.dead_letter_key.is_none() {
                record.headers.extend(hidden_keys.cloned());
            }
            match writer {
                Writer::Sender(ctx) => {
                    // The queue may have been created or changed since the message was accepted.
                    if !options.topics.is_empty() {
                        authorize_sender(ctx, queue)?;
                    }
                    check_filter(queue, &mut record)?;
                }
                Writer::Binding | Writer::DeadLetter => sink.check_writable()?,
            }
        }
        // The write checks this too, but there the record would take the rest of its batch with it.
        let is_timed = record.headers.iter().any(|h| h.key == headers::DELAY || h.key == headers::TTL);
        if is_new && is_timed {
            self.check_copy_timing(sink, &record)?;
        }
        sink.check_fits(&record, is_new)?;
        Ok(record)
    }

    pub(super) async fn write_copies(
        &self,
        ctx: &RequestContext,
        sink: &Sink,
        records: Vec<Record>,
        is_limited: bool,
    ) -> Result<Vec<Result<(), RequestError>>, RequestError> {
        if let Some(queue) = &sink.queue {
            self.fix_start(ctx, queue).await?;
            if is_limited {
                // Admission depends only on whether a message has a delay.
                let is_delayed =
                    records.iter().flat_map(|record| &record.headers).any(|h| h.key == headers::DELAY);
                let sample = OutgoingMessage {
                    delay: is_delayed.then_some(Duration::MAX),
                    ..OutgoingMessage::default()
                };
                self.check_admission(ctx, (queue, sink.topic.id), &[sample]).await?;
                return self.publish_within_limits(ctx, (queue, &sink.topic), records).await;
            }
        }
        if is_limited {
            return self.append_copies(ctx, (&sink.topic, None), records, LengthCheck::Needed).await;
        }
        let published = self.messages.publish_with(ctx, &sink.topic.name, records, LengthCheck::Done).await?;
        Ok(published.into_iter().map(|copy| copy.offset.map(drop)).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidemill_types::exchange::{Binding, ExchangeName};

    use super::*;

    #[test]
    fn a_shared_copy_passes_to_each_destination_in_turn() {
        let route = |name: &str| {
            let queue = Destination::Queue(GroupName::new(name).unwrap());
            Route {
                binding: Arc::new(Binding::new(ExchangeName::new("x").unwrap(), queue)),
                delay_ms: 0,
                is_optional: false,
            }
        };
        let mut next = Some(Target::Bound(route("a"), 1, vec![(route("b"), 2), (route("c"), 3)]));
        let mut seen = Vec::new();
        while let Some(target) = next {
            seen.push(format!("{} {}", target.destination().name(), target.destinations()));
            next = target.into_substitute();
        }
        assert_eq!(seen, ["a 3", "c 2", "b 1"]);
    }
}
