//! The reserved headers that carry a message's properties. Values are text, so that any producer can set a delay, a time to live
//! or a priority. The others count only if a broker has written them.

use bytes::Bytes;
use tidemill_broker_base::api::{DeadLetter, Header, Record};
use tidemill_broker_topics::fetch::{ORIGINAL_HEADER, group_recipient};
use tidemill_queue::{Message, Options, Pending, Reason, stable_hash};
use tidemill_record::{Provenance, Record as Stored, is_broker_header};
use tidemill_routing::{CC_HEADER, DEATHS_HEADER, EXCHANGE_HEADER};
use tidemill_types::{ClusterId, GroupName, Offset, PartitionId};

use super::original::{self, FIRST_KEY};

/// The start of the names of the headers that are reserved for Tidemill.
pub const PREFIX: &str = tidemill_record::RESERVED_PREFIX;
/// Precedes the name of a client's copy of a broker header while a queue reads the record. It is never stored.
const CLIENT_COPY: &[u8] = b"tidemill-client:";
pub(super) const DELAY: &str = tidemill_queue::DELAY_HEADER;
pub(super) const TTL: &str = tidemill_queue::TTL_HEADER;
/// The header with a message's priority.
pub const PRIORITY: &str = "tidemill-priority";
/// What the sender gave.
pub(super) const DEDUP_ID: &str = "tidemill-dedup-id";
/// What the deduplication window compares: 128 bits in hexadecimal. A word follows for each queue that has compared the record's
/// content: the content's key if it was new, and otherwise [`DUPLICATE_FOR`] with the queue's [`recipient`] number.
pub(super) const DEDUP_KEY: &str = "tidemill-dedup-key";
pub(super) const DUPLICATE_FOR: &str = "duplicate-for:";
/// What the implicit window compares: 128 bits in hexadecimal.
pub(super) const IMPLICIT_KEY: &str = "tidemill-idempotency-key";
/// A copy's place among those from one FIFO topic to one destination: 128 bits in hexadecimal, a space and the sequence.
pub(super) const POSITION: &str = "tidemill-position";
/// The ID of the queue whose filter accepted the message at its send. That queue takes it even if the filter changes.
pub(super) const SENT_TO: &str = "tidemill-sent-to";
/// The [`recipient`] number of the queue that had no room for the message. That queue makes it a dead letter at once.
pub(super) const REFUSED_BY: &str = "tidemill-refused-by";
const MESSAGE_ID: &str = tidemill_queue::MESSAGE_ID_HEADER;
const ORIGIN_QUEUE: &str = "tidemill-origin-queue";
const ORIGIN_TOPIC: &str = "tidemill-origin-topic";
const ORIGIN_PARTITION: &str = "tidemill-origin-partition";
const ORIGIN_OFFSET: &str = "tidemill-origin-offset";
/// In a group's dead letter: the time of its record, which the dead-letter topic may replace with its own.
pub(super) const ORIGIN_TIME: &str = "tidemill-origin-time";
const DELIVERIES: &str = "tidemill-deliveries";
pub(super) const REASON: &str = "tidemill-dead-letter-reason";
const LAST_ERROR: &str = "tidemill-last-error";
/// The [`recipient`] of a redriven message. Fetches recognise it only as the last header.
const REDRIVE_TO: &str = tidemill_queue::REDRIVE_TO_HEADER;

/// The longest error that is kept for a dead letter.
pub(super) const MAX_ERROR_BYTES: usize = 1 << 10;
/// Room for the headers that a move adds.
pub(super) const MOVE_BYTES: usize = 2 << 10;

/// Renames a client's copies of broker headers, so that nothing that looks for those finds them.
pub(super) fn escape_client_copies(headers: &mut [tidemill_record::Header], provenance: Provenance) {
    let count = provenance.client_headers(headers.len());
    for header in headers[..count].iter_mut().filter(|h| is_broker_header(&h.key)) {
        header.key = [CLIENT_COPY, &header.key].concat().into();
    }
}

/// The name of a header before [`escape_client_copies`].
pub(super) fn stored_name(header: &tidemill_record::Header) -> &[u8] {
    header.key.strip_prefix(CLIENT_COPY).unwrap_or(&header.key)
}

pub(super) fn header(name: &str, value: &impl ToString) -> Header {
    Header { key: name.to_owned(), value: Some(Bytes::from(value.to_string())) }
}

pub(super) fn text<'a>(record: &'a Stored, name: &str) -> Option<&'a str> {
    let found = record.headers.iter().rfind(|h| h.key == name.as_bytes())?;
    std::str::from_utf8(found.value.as_deref()?).ok()
}

pub(super) fn number<T: std::str::FromStr>(record: &Stored, name: &str) -> Option<T> {
    text(record, name)?.parse().ok()
}

/// The headers that are not reserved.
pub(super) fn of_user(record: &Stored) -> Vec<Header> {
    let own = record.headers.iter().filter(|h| !h.key.starts_with(PREFIX.as_bytes()));
    own.map(|h| Header { key: h.key_str().into_owned(), value: h.value.clone() }).collect()
}

/// The number that addresses redriven messages to a queue. With an ID, a later queue with its name does not take them.
pub(super) fn recipient(name: &GroupName, options: &Options) -> u64 {
    if options.id == 0 { stable_hash(name.as_str().as_bytes()) } else { options.id }
}

/// Whether the record is meant for one queue only.
pub(super) fn is_redriven(record: &Stored) -> bool {
    number::<u64>(record, REDRIVE_TO).is_some()
}

fn is_duplicate_for(record: &Stored, queue: u64) -> bool {
    let names_queue = |word: &str| word.strip_prefix(DUPLICATE_FOR).is_some_and(|n| n.parse() == Ok(queue));
    text(record, DEDUP_KEY).is_some_and(|words| words.split(' ').any(names_queue))
}

/// What the queue with the [`recipient`] number `queue` needs to know about a record, unless it does not take it.
pub(super) fn message(record: &Stored, offset: u64, queue: u64, options: &Options) -> Option<Message> {
    let has_header = |name: &str, value: &[u8]| {
        record.headers.iter().any(|h| stored_name(h) == name.as_bytes() && h.value.as_deref() == Some(value))
    };
    let taken = match number::<u64>(record, REDRIVE_TO) {
        Some(only) => only == queue,
        None if is_duplicate_for(record, queue) => false,
        None => {
            options.filter.matches(record.key.as_deref(), has_header)
                || (options.id != 0 && number::<u64>(record, SENT_TO) == Some(options.id))
        }
    };
    taken.then(|| Message {
        offset,
        priority: number(record, PRIORITY).unwrap_or(0),
        delay_ms: number(record, DELAY),
        ttl_ms: number(record, TTL),
        group: stable_hash(record.key.as_deref().unwrap_or_default()),
        bytes: record.value.as_ref().map_or(0, |body| u32::try_from(body.len()).unwrap_or(u32::MAX)),
        refused: options.has_length_limit() && number::<u64>(record, REFUSED_BY) == Some(queue),
    })
}

/// The ID of the message that was first stored at this position, in the form of a UUID.
pub(super) fn id_at(cluster: ClusterId, partition: PartitionId, offset: u64) -> String {
    // The finalizer of SplitMix64.
    let mix = |x: u64| {
        let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    };
    let source = mix(mix(cluster.0.as_u64_pair().1 ^ partition.topic.0) ^ u64::from(partition.index));
    let low = mix(source ^ offset);
    let bits = u128::from(mix(low) ^ source) << 64 | u128::from(low);
    uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().to_string()
}

pub(super) fn id_of(record: &Stored, cluster: ClusterId, partition: PartitionId, offset: u64) -> String {
    text(record, MESSAGE_ID).map_or_else(|| id_at(cluster, partition, offset), str::to_owned)
}

/// Where a record comes from, if it is a dead letter.
pub(super) fn dead_letter(record: &Stored) -> Option<DeadLetter> {
    Some(DeadLetter {
        queue: text(record, ORIGIN_QUEUE)?.to_owned(),
        topic: text(record, ORIGIN_TOPIC)?.to_owned(),
        partition: number(record, ORIGIN_PARTITION)?,
        offset: Offset(number(record, ORIGIN_OFFSET)?),
        deliveries: number(record, DELIVERIES)?,
        reason: text(record, REASON)?.to_owned(),
        error: text(record, LAST_ERROR).map(str::to_owned),
    })
}

/// The partition that a dead letter returns to, if `reason` is a redrive to the consumer group that gave it up.
pub(super) fn group_partition(record: &Stored, reason: Reason) -> Option<u32> {
    let Reason::Redrive { queue: recipient, .. } = reason else { return None };
    dead_letter(record)
        .filter(|origin| group_recipient(&origin.queue) == recipient)
        .map(|origin| origin.partition)
}

/// The partition that messages are moved from.
pub(super) struct Origin<'a> {
    pub(super) cluster: ClusterId,
    pub(super) queue: &'a str,
    pub(super) topic: &'a str,
    pub(super) partition: PartitionId,
}

/// The record that a move appends. It keeps the ID, the time and the priority, but neither delay nor time to live. A dead letter
/// keeps how it was routed, and a redriven message gets the key and the routing of its first send.
pub(super) fn moved(record: &Stored, pending: &Pending, from: &Origin<'_>) -> Record {
    let mut headers = of_user(record);
    let kept = |names: &[&str]| -> Vec<Header> {
        let last = |name: &&str| record.headers.iter().rfind(|h| h.key == name.as_bytes());
        let copy =
            |h: &tidemill_record::Header| Header { key: h.key_str().into_owned(), value: h.value.clone() };
        names.iter().filter_map(last).map(copy).collect()
    };
    headers.extend(kept(&[PRIORITY, DEDUP_ID]));
    let is_redrive = matches!(pending.reason, Reason::Redrive { .. });
    let (key, routing) = match is_redrive.then(|| original::of(record)).flatten() {
        Some(original) => (original.key, original.routing),
        None => (record.key.clone(), kept(&[EXCHANGE_HEADER, CC_HEADER, DEATHS_HEADER, FIRST_KEY])),
    };
    headers.extend(routing);
    headers.push(header(MESSAGE_ID, &id_of(record, from.cluster, from.partition, pending.offset)));
    let reason = match pending.reason {
        Reason::MaxDeliveries => Some("max-deliveries"),
        Reason::Rejected => Some("rejected"),
        Reason::Expired => Some("expired"),
        Reason::Overflow => Some("overflow"),
        Reason::Redrive { queue, .. } => {
            if group_partition(record, pending.reason).is_some() {
                let offset = text(record, ORIGIN_OFFSET).unwrap_or_default();
                let time = number(record, ORIGIN_TIME).unwrap_or(record.timestamp);
                headers.push(header(ORIGINAL_HEADER, &format_args!("{offset} {time}")));
            }
            headers.push(header(REDRIVE_TO, &queue));
            None
        }
    };
    if let Some(reason) = reason {
        headers.extend([
            header(ORIGIN_QUEUE, &from.queue),
            header(ORIGIN_TOPIC, &from.topic),
            header(ORIGIN_PARTITION, &from.partition.index),
            header(ORIGIN_OFFSET, &pending.offset),
            header(DELIVERIES, &pending.deliveries),
            header(REASON, &reason),
        ]);
        headers.extend(pending.error.iter().map(|error| header(LAST_ERROR, error)));
    }
    Record { key, value: record.value.clone(), headers, timestamp_ms: record.timestamp }
}
