//! What the journal sees of a published message, and how that is routed.

use std::{
    ops::Deref,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    api::{
        Record,
        exchanges::{CopyHook, Deduplication, PublishTarget, RoutedMessage},
        fifo::{FifoEnvelope, FifoMessage, fifo_sequence_number},
    },
    metrics::usage::content_bytes,
};
use tidemill_broker_queues::{
    FIFO_WINDOW_MS, RESERVED_PREFIX,
    sends::{copies::Target, once},
};
use tidemill_fifo::{Entry, FifoTopic, Message};
use tidemill_routing::SUBSCRIPTION_ARGUMENT;
use tidemill_types::Settings;
use uuid::Uuid;

/// Covers the fixed fields of a message, and the names and IDs, which have limits.
const ENTRY_BYTES: usize = 1_536;

/// A message in the journal. It is stored exactly like the message itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Journaled(pub(super) FifoMessage);

impl Deref for Journaled {
    type Target = FifoMessage;

    fn deref(&self) -> &FifoMessage {
        &self.0
    }
}

impl Message for Journaled {
    const WINDOW_MS: u64 = FIFO_WINDOW_MS;

    fn id(&self) -> Uuid {
        self.id
    }

    fn key(&self, topic: &FifoTopic) -> u128 {
        let scope = format!("{} {} {}", topic.name, topic.id, self.deduplication.scope);
        once::topic_key(&scope, self.deduplication.id.as_deref().unwrap_or_default())
    }

    fn size(&self) -> usize {
        entry_bytes(self)
    }
}

/// The memory that the journal needs for the message.
pub(super) fn entry_bytes(message: &FifoMessage) -> usize {
    let matched =
        message.routing_headers.iter().map(|h| 64 + h.key.len() + h.value.as_ref().map_or(0, Bytes::len));
    let envelope = message.envelope.start.len() + message.envelope.end.len();
    ENTRY_BYTES + message.record.memory() + matched.sum::<usize>() + envelope
}

/// The message as exchanges route it, without its envelope.
pub(super) fn routed(topic: &FifoTopic, message: &FifoMessage) -> RoutedMessage {
    // The topic has removed duplicates, so a destination only has to recognize this very message.
    let deduplication = Deduplication { scope: message.id.to_string(), id: message.deduplication.id.clone() };
    RoutedMessage {
        routing_headers: Some(message.routing_headers.clone()),
        deduplication: Some(deduplication),
        ..RoutedMessage::new(PublishTarget::Exchange(topic.name.clone()), message.record.clone())
    }
}

/// All copies share one envelope.
pub(super) fn add_envelope(entry: Arc<Entry<Journaled>>) -> CopyHook {
    let body: OnceLock<Bytes> = OnceLock::new();
    Arc::new(move |arguments: &Settings, copy: &mut Record| {
        let envelope = &entry.message.envelope;
        if is_raw(envelope, arguments) {
            return;
        }
        let complete = || {
            let number = fifo_sequence_number(entry.sequence);
            Bytes::from([&envelope.start[..], number.as_bytes(), &envelope.end[..]].concat())
        };
        copy.value = Some(body.get_or_init(complete).clone());
        copy.headers.retain(|h| h.key == envelope.kept_header || h.key.starts_with(RESERVED_PREFIX));
    })
}

/// Whether a binding with these arguments gets the record without its envelope.
fn is_raw(envelope: &FifoEnvelope, arguments: &Settings) -> bool {
    arguments.get(SUBSCRIPTION_ARGUMENT).is_none() || arguments.get(&envelope.raw_argument).is_some()
}

/// The size of the message's `copies`, without the headers that the broker adds.
pub(super) fn stored_bytes(message: &FifoMessage, copies: &[Target]) -> u64 {
    let FifoMessage { record, envelope, .. } = message;
    let raw = content_bytes(record.key.as_deref(), record.value.as_deref(), &record.headers);
    let wrapped = (envelope.start.len() + envelope.end.len()) as u64;
    let routes = copies.iter().filter_map(Target::route);
    routes.map(|route| if is_raw(envelope, &route.binding.arguments) { raw } else { wrapped }).sum()
}
