//! Deduplication by content of the records that reach a queue's topic without a deduplication ID.
//!
//! The partition's owner compares them. In a queue's own topic, it does not store a duplicate. Any other topic has readers that
//! need every record, so it stores the duplicate with a mark that makes only that queue skip it.

use tidemill_broker_base::{
    api::{Header, Record},
    metadata::Topic,
};
use tidemill_queue::Options;
use tidemill_record::Provenance;

use super::{
    Sends,
    once::id_of,
    send::{queue_digest, queue_key},
};
use crate::headers::{self, DUPLICATE_FOR};

struct ContentQueue {
    options: Options,
    /// See [`headers::recipient`].
    recipient: u64,
    window_ms: u64,
}

/// The queues of a topic that deduplicate by content.
#[derive(Default)]
pub(super) struct ContentQueues {
    queues: Vec<ContentQueue>,
    /// Whether the topic is the only queue's own.
    drops: bool,
}

/// What becomes of a record.
pub(super) enum Verdict<T> {
    /// No queue compares it.
    Unchanged,
    /// It is not stored, because it repeats this one.
    Duplicate(T),
    /// This record is stored instead, and adds these keys to the window.
    Marked(Record, Vec<u128>),
}

fn has_header(record: &Record, name: &str) -> bool {
    record.headers.iter().any(|h| h.key == name)
}

impl ContentQueues {
    /// The longest window, or `None` without such a queue.
    pub(super) fn window_ms(&self) -> Option<u64> {
        self.queues.iter().map(|queue| queue.window_ms).max()
    }

    /// What routes a record without a key, so that it meets the sent and published records with its body.
    pub(super) fn route(&self, record: &Record) -> Option<Header> {
        let queue = self.queues.first()?;
        if has_header(record, headers::DEDUP_ID) {
            return None;
        }
        Some(queue_key(&queue.options, None, id_of(record, None).as_bytes()))
    }

    /// Compares a record whose last header is its deduplication key. `find` looks a key up in a window of the given length.
    pub(super) fn compare<T>(
        &self,
        record: &Record,
        provenance: Provenance,
        find: impl Fn(u128, u64) -> Option<T>,
    ) -> Verdict<T> {
        // An ID takes precedence over the content, and a refused message must not suppress its repetition.
        let is_exempt = || has_header(record, headers::DEDUP_ID) || has_header(record, headers::REFUSED_BY);
        if self.queues.is_empty() || (provenance == Provenance::Broker && is_exempt()) {
            return Verdict::Unchanged;
        }
        let has_value = |name: &str, value: &[u8]| {
            record.headers.iter().any(|h| h.key == name && h.value.as_deref() == Some(value))
        };
        let (id, mut keys, mut words) = (id_of(record, None), Vec::new(), String::new());
        for queue in self.queues.iter().filter(|q| q.options.filter.matches(record.key.as_deref(), has_value))
        {
            let key = queue_digest(&queue.options, record.key.as_deref(), id.as_bytes());
            let word = match find(key, queue.window_ms) {
                Some(original) if self.drops => return Verdict::Duplicate(original),
                Some(_) => format!(" {DUPLICATE_FOR}{}", queue.recipient),
                None => {
                    keys.push(key);
                    format!(" {key:032x}")
                }
            };
            words.push_str(&word);
        }
        // Of a client's record, only the last header counts as the broker's.
        let mut marked = record.clone();
        if let Some(value) = marked.headers.last_mut().and_then(|last| last.value.as_mut()) {
            *value = [&value[..], words.as_bytes()].concat().into();
        }
        Verdict::Marked(marked, keys)
    }
}

impl Sends {
    pub(super) fn content_queues(&self, topic: &Topic) -> ContentQueues {
        let mut found = ContentQueues::default();
        let Some(readers) = self.metadata.readers(&topic.name) else { return found };
        for (record, options) in readers.queues().filter(|(_, options)| options.dedup_content) {
            let Some(window_ms) = self.catalog.queue_window(topic, false, options) else { continue };
            let recipient = headers::recipient(&record.name, options);
            found.queues.push(ContentQueue { options: options.clone(), recipient, window_ms });
            found.drops = self.catalog.definition(&record.name).is_ok_and(|q| self.catalog.has_own_topic(&q));
        }
        found
    }
}
