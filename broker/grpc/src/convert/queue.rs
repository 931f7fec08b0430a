//! Requests and responses of the Queues service.

use std::time::Duration;

use tidemill_broker_core::{
    RequestError,
    api::{
        Header, ListedMessage, MessagePage, OutgoingMessage, QueueAccounts, QueueInfo, QueueSpec,
        ReceiveRequest, Received, ReceivedMessage, SentMessage, SkipReason, queue_keys,
    },
};
use tidemill_proto::v1;

use super::{count, error, group_config, optional};

const PRIORITIES: &str = "0 to 9, or to the queue's maximum of at most 255";

pub(crate) fn millis(ms: impl Into<u64>) -> Duration {
    Duration::from_millis(ms.into())
}

pub(crate) fn spec(r: v1::CreateQueueRequest) -> Result<QueueSpec, RequestError> {
    let allowed = r.allow_compacted.then(|| (queue_keys::ALLOW_COMPACTED.to_owned(), "true".to_owned()));
    Ok(QueueSpec {
        name: r.name,
        fifo: r.fifo,
        settings: r.settings.into_iter().filter(|(_, value)| !value.is_empty()).chain(allowed).collect(),
        partitions: r.partitions,
        topic_config: r.topic_config,
        start_at: r.start_at.as_ref().map(group_config::start_at).transpose()?,
        create_dead_letter_queue: true,
        if_not_exists: r.if_not_exists,
        existing: super::topic::existing(r.if_exists)?,
    })
}

pub(crate) fn queue(q: QueueInfo, accounts: Option<QueueAccounts>) -> v1::Queue {
    v1::Queue {
        name: q.name,
        fifo: q.fifo,
        partitions: q.topics.iter().map(|t| t.partitions).sum(),
        topics: q.topics.into_iter().map(|t| t.name).collect(),
        settings: q.settings.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        lease_ms: count(q.options.lease_ms),
        max_deliveries: q.options.max_deliveries.unwrap_or(0),
        dead_letter_topic: q.options.dead_letter_topic.as_ref().map(ToString::to_string).unwrap_or_default(),
        counts: accounts.as_ref().map(counts),
        paused: q.paused,
        policies: tidemill_broker_core::api::policies::applied(&q.policies, &q.overrides),
        owner: q.owner.map(Into::into),
        activity: None,
        own_dead_letters: 0,
        refuses_by_default: q.options.refuses_by_default,
        give_up_after_ms: q.options.give_up_after_ms.unwrap_or(0),
        drops_given_up: q.options.drops_unrouted(),
    }
}

fn counts(accounts: &QueueAccounts) -> v1::QueueCounts {
    let QueueAccounts { stats, tally, blocked, .. } = *accounts;
    v1::QueueCounts {
        available: stats.available,
        in_flight: stats.in_flight,
        delayed: stats.delayed,
        moving: stats.moving,
        unread: stats.unread,
        oldest_ms: stats.oldest_ms,
        acknowledged: stats.acknowledged,
        dead_lettered: stats.dead_lettered,
        dropped: stats.dropped,
        accepted: accounts.accepted(),
        blocked,
        redriven: tally.redriven,
        filtered: tally.filtered,
        purged: tally.purged,
        dropped_expired: tally.expired,
        dropped_delivery_limit: tally.delivery_limit,
        dropped_rejected: tally.rejected,
        dropped_deleted: tally.deleted,
        dropped_unreadable: tally.unreadable,
        dropped_unknown: accounts.unexplained(),
        dropped_overflow: accounts.overflowed,
    }
}

pub(crate) fn outgoing(index: usize, m: v1::OutgoingMessage) -> Result<OutgoingMessage, RequestError> {
    let priority = u8::try_from(m.priority)
        .map_err(|_| RequestError::invalid(&format!("messages[{index}].priority"), m.priority, PRIORITIES))?;
    Ok(OutgoingMessage {
        body: m.body,
        key: m.key,
        headers: m.headers.into_iter().map(|h| Header { key: h.key, value: h.value }).collect(),
        delay: m.delay_ms.map(millis),
        ttl: optional(m.ttl_ms).map(millis),
        priority,
        dedup_id: optional(m.dedup_id),
    })
}

/// Fails if every message failed, so that a caller who checks only the status notices.
pub(crate) fn sent(
    results: Vec<Result<SentMessage, RequestError>>,
) -> Result<v1::SendResponse, RequestError> {
    let failures: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    if failures.len() == results.len() {
        let unknown = failures.iter().find(|e| e.code() == tidemill_types::ErrorCode::OutcomeUnknown);
        if let Some(&error) = unknown.or(failures.first()) {
            return Err(error.clone());
        }
    }
    let failed = count(failures.len());
    let result = |result: Result<SentMessage, RequestError>| match result {
        Ok(m) => v1::SendResult {
            id: m.id,
            partition: m.partition,
            offset: m.offset.0,
            duplicate: m.duplicate,
            error: None,
        },
        Err(e) => v1::SendResult { offset: -1, error: Some(error::item(&e)), ..v1::SendResult::default() },
    };
    Ok(v1::SendResponse { results: results.into_iter().map(result).collect(), failed, publisher: None })
}

pub(crate) fn receive_request(r: v1::ReceiveRequest) -> ReceiveRequest {
    ReceiveRequest {
        queue: r.queue,
        max_messages: r.max_messages,
        max_bytes: r.max_bytes,
        wait: millis(r.wait_ms),
        lease: r.lease_ms.map(millis),
        attempt_id: optional(r.attempt_id),
        spread_groups: false,
    }
}

pub(crate) fn received(r: Received) -> v1::ReceiveResponse {
    v1::ReceiveResponse {
        messages: r.messages.into_iter().map(message).collect(),
        lease_ms: count(r.lease.as_millis()),
        in_flight_limit: r.in_flight_limit,
        read_error: r.read_error.unwrap_or_default(),
        paused: r.paused,
    }
}

pub(crate) fn page(page: MessagePage) -> v1::PeekMessagesResponse {
    let peeked = |m: ListedMessage| v1::PeekedMessage {
        position: m.position,
        state: m.state.as_str().to_owned(),
        error: m.error.unwrap_or_default(),
        message: Some(message(m.message)),
    };
    v1::PeekMessagesResponse {
        messages: page.messages.into_iter().map(peeked).collect(),
        next: page.next.unwrap_or_default(),
    }
}

pub(crate) fn chosen(positions: &[String], results: &[Result<(), SkipReason>]) -> v1::ChosenMessagesResponse {
    let skipped = positions.iter().zip(results).filter_map(|(position, result)| {
        let why = result.err()?;
        let (position, reason) = (position.clone(), why.as_str().to_owned());
        Some(v1::SkippedMessage { position, reason, detail: why.to_string() })
    });
    let done = count(results.iter().filter(|result| result.is_ok()).count());
    v1::ChosenMessagesResponse { done, skipped: skipped.collect() }
}

fn message(m: ReceivedMessage) -> v1::QueueMessage {
    v1::QueueMessage {
        id: m.id,
        receipt: m.receipt,
        body: m.body,
        key: m.key,
        headers: m.headers.into_iter().map(|h| v1::Header { key: h.key, value: h.value }).collect(),
        deliveries: m.deliveries,
        sent_ms: m.sent_ms,
        first_received_ms: m.first_received_ms,
        priority: m.priority.into(),
        dedup_id: m.dedup_id.unwrap_or_default(),
        topic: m.topic,
        partition: m.partition,
        offset: m.offset.0,
        dead_letter: m.dead_letter.map(|d| v1::DeadLetter {
            queue: d.queue,
            topic: d.topic,
            partition: d.partition,
            offset: d.offset.0,
            deliveries: d.deliveries,
            reason: d.reason,
            error: d.error.unwrap_or_default(),
        }),
    }
}

/// Fails if a retry can cure any refusal. Repeating the request does no harm to the receipts that succeeded.
pub(crate) fn settled(results: &[Result<(), RequestError>]) -> Result<v1::SettleResponse, RequestError> {
    let failures = || results.iter().enumerate().filter_map(|(i, result)| Some((i, result.as_ref().err()?)));
    if let Some((_, error)) = failures().find(|(_, e)| e.code().retryable()) {
        return Err(error.clone());
    }
    let refused =
        failures().map(|(i, e)| v1::RefusedReceipt { index: count(i), error: Some(error::item(e)) });
    Ok(v1::SettleResponse { refused: refused.collect(), next: None })
}
