//! Checks the accounting rule against the clients' history alone. Where an outcome is unknown, the broker gets the benefit of the doubt.

use std::collections::BTreeSet;

use super::{
    history::{Action, Change, Delivery, History, Message, Outcome, Setting, Violation},
    queue::Queue,
};
use crate::trace::Trace;

/// What may have become of a message in a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Acknowledged,
    DeadLettered,
    /// It was rejected while the queue had no dead-letter topic.
    Dropped,
    Delayed,
    Expired,
    Compacted,
    /// Retention, a truncation or the deletion of its topic removed it.
    Deleted,
    Purged,
    DeletedAsDeadLetter,
}

/// Finds the stored messages without a fate. The queues are drained, and `log_start` is that of the topic with retention.
pub(super) fn fates(history: &History, log_start: i64, trace: &Trace) -> Vec<(Violation, String)> {
    let mut violations = Vec::new();
    for queue in Queue::ALL {
        let mut seen = BTreeSet::new();
        for (index, message) in history.stored(queue.topic()) {
            if let Some(fate) = fate(history, queue, (index, message), log_start) {
                seen.insert(fate);
            } else {
                violations
                    .push((Violation::Lost, format!("{} lost message {index}: {message:?}", queue.name())));
            }
        }
        for fate in seen {
            trace.line(format_args!("mixed: fate {fate:?} in {}", queue.name()));
        }
    }
    violations
}

fn fate(
    history: &History,
    queue: Queue,
    (index, message): (usize, &Message),
    log_start: i64,
) -> Option<Fate> {
    let deliveries =
        |queue: Queue| history.deliveries.iter().filter(move |d| d.queue == queue && d.message == index);
    let sent_under = |setting| history.may_apply(queue, setting, message.sent.began, message.sent.ended);
    let removed_by =
        |change| history.requests(queue, change).any(|op| message.sent.began <= op.span.horizon());
    let is_dropped = |d: &Delivery| {
        d.action == Action::Reject
            && history.may_apply(queue, Setting::NoDeadLetters, d.settled.began, d.settled.horizon())
    };
    // One producer writes the compacted topic, so the order of the history is that of the log.
    let replaces = |later: &Message| {
        later.topic == message.topic && later.key == message.key && later.outcome != Outcome::Aborted
    };
    let is_deleted = message.position.is_some_and(|(_, offset)| offset < log_start);
    let candidates = [
        (Fate::Acknowledged, deliveries(queue).any(Delivery::may_be_acknowledged)),
        (
            Fate::DeadLettered,
            queue == Queue::Mail && deliveries(Queue::MailDead).any(Delivery::may_be_acknowledged),
        ),
        (Fate::Dropped, deliveries(queue).any(is_dropped)),
        (Fate::Delayed, sent_under(Setting::Delay)),
        (Fate::Expired, sent_under(Setting::Ttl)),
        (Fate::Compacted, queue == Queue::Quotes && history.messages[index + 1..].iter().any(replaces)),
        (Fate::Deleted, queue == Queue::Alerts && is_deleted),
        (Fate::Purged, removed_by(Change::Purge)),
        (Fate::DeletedAsDeadLetter, removed_by(Change::DeleteDeadLetters)),
    ];
    candidates.into_iter().find(|(_, possible)| *possible).map(|(fate, _)| fate)
}

/// Finds what should not have been delivered.
pub(super) fn deliveries(history: &History) -> Vec<(Violation, String)> {
    let mut violations = Vec::new();
    for (index, delivery) in history.deliveries.iter().enumerate() {
        if let Some(violation) = check_delivery(history, index) {
            let Delivery { queue, message, position, received, .. } = delivery;
            let detail =
                format!("{} delivered message {message} at {position:?}, {received:?}", queue.name());
            violations.push((violation, format!("{detail}: {violation:?}")));
        }
    }
    for index in
        history.group_read.keys().filter(|index| history.messages[**index].outcome == Outcome::Aborted)
    {
        violations.push((Violation::Phantom, format!("the group read the aborted message {index}")));
    }
    violations
}

fn check_delivery(history: &History, index: usize) -> Option<Violation> {
    let (delivery, earlier) = (&history.deliveries[index], &history.deliveries[..index]);
    let (queue, message) = (delivery.queue, &history.messages[delivery.message]);
    // Another record with this message comes from a late attempt, and may have been stored at any time.
    let is_original =
        message.outcome == Outcome::Stored && message.position.is_none_or(|at| at == delivery.position);
    let is_purged = history.requests(queue, Change::Purge).any(|purge| {
        purge.succeeded && message.sent.ended < purge.span.began && purge.span.ended < delivery.received.began
    });
    let is_settled = earlier.iter().any(|d| {
        d.queue.origin() == queue.origin()
            && d.id == delivery.id
            && d.is_acknowledged()
            && d.settled.ended < delivery.received.began
    });
    let mut copies = earlier.iter().filter(|d| d.queue == queue && d.position != delivery.position);
    // A purge forgets the deduplication IDs.
    let deduplicates = queue == Queue::Payments && !history.has_requested(queue, Change::Purge);
    let rules = [
        (Violation::Phantom, message.outcome == Outcome::Aborted),
        (Violation::Resurrected, is_settled),
        (Violation::SurvivedPurge, is_original && is_purged),
        (Violation::DeliveredEarly, is_original && history.applies(queue, Setting::Delay, message.sent)),
        (Violation::SawRedrive, queue == Queue::Audit && copies.clone().any(|d| d.id == delivery.id)),
        (Violation::Duplicated, deduplicates && copies.any(|d| d.message == delivery.message)),
        (Violation::Overtook, queue == Queue::Payments && overtakes(history, delivery, earlier)),
    ];
    rules.into_iter().find(|(_, is_broken)| *is_broken).map(|(violation, _)| violation)
}

/// Whether a message with the same key was stored before this one was sent, and was still waiting at this delivery.
fn overtakes(history: &History, delivery: &Delivery, earlier: &[Delivery]) -> bool {
    let (queue, message) = (delivery.queue, &history.messages[delivery.message]);
    history.stored(queue.topic()).into_iter().any(|(index, before)| {
        // The queue has one worker, which settles a response before it receives the next.
        let has_left = earlier.iter().any(|d| {
            d.queue == queue
                && d.message == index
                && (d.response == delivery.response || d.may_be_acknowledged())
        });
        let may_be_purged = history.requests(queue, Change::Purge).any(|purge| {
            before.sent.began <= purge.span.horizon() && purge.span.began <= delivery.received.ended
        });
        before.key == message.key && before.sent.ended < message.sent.began && !has_left && !may_be_purged
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{load::mixed::history::Operation, oracle::Span};

    /// A request of 100 ms at this second.
    fn at(second: u64) -> Span {
        let began = Duration::from_secs(second);
        Span { began, ended: began + Duration::from_millis(100), is_final: true }
    }

    /// Messages with one key, which were sent to `queue` at these seconds.
    fn sent(queue: Queue, seconds: &[u64]) -> History {
        let message = |(offset, second): (i64, &u64)| Message {
            topic: queue.topic(),
            key: "key".to_owned(),
            sent: at(*second),
            outcome: Outcome::Stored,
            position: Some((0, offset)),
        };
        History { messages: (0..).zip(seconds).map(message).collect(), ..History::default() }
    }

    fn acknowledge(history: &mut History, queue: Queue, message: usize, second: u64) {
        let (position, response) = (history.messages[message].position.unwrap(), history.deliveries.len());
        history.deliveries.push(Delivery {
            queue,
            message,
            id: message.to_string(),
            position,
            response,
            received: at(second),
            action: Action::Acknowledge,
            settled: at(second),
            accepted: Some(true),
        });
    }

    fn change(history: &mut History, queue: Queue, change: Change, span: Span) {
        history.operations.push(Operation { queue, change, span, succeeded: true });
    }

    fn violations(history: &History) -> Vec<Violation> {
        let all = [deliveries(history), fates(history, 0, &Trace::default())].concat();
        all.into_iter().map(|(violation, _)| violation).collect()
    }

    #[test]
    fn a_purge_explains_a_later_loss_only_if_it_may_be_repeated() {
        for (is_final, expected) in [(true, vec![Violation::Lost]), (false, Vec::new())] {
            let mut history = sent(Queue::Payments, &[1, 9]);
            change(&mut history, Queue::Payments, Change::Purge, Span { is_final, ..at(5) });
            assert_eq!(violations(&history), expected);
        }
    }

    #[test]
    fn a_purged_or_acknowledged_message_is_not_delivered() {
        let mut history = sent(Queue::Payments, &[1, 9]);
        change(&mut history, Queue::Payments, Change::Purge, at(5));
        for (message, second) in [(0, 7), (1, 10), (1, 11)] {
            acknowledge(&mut history, Queue::Payments, message, second);
        }
        assert_eq!(violations(&history), [Violation::SurvivedPurge, Violation::Resurrected]);
    }

    #[test]
    fn a_key_is_delivered_in_order() {
        for (order, expected) in [([0, 1], Vec::new()), ([1, 0], vec![Violation::Overtook])] {
            let mut history = sent(Queue::Payments, &[1, 2]);
            acknowledge(&mut history, Queue::Payments, order[0], 3);
            acknowledge(&mut history, Queue::Payments, order[1], 4);
            assert_eq!(violations(&history), expected);
        }
    }

    #[test]
    fn a_delay_applies_only_to_the_messages_that_were_sent_under_it() {
        let mut history = sent(Queue::Routed, &[1, 4, 9]);
        change(&mut history, Queue::Routed, Change::Enable(Setting::Delay), at(3));
        change(&mut history, Queue::Routed, Change::Disable(Setting::Delay), at(6));
        assert_eq!(violations(&history), [Violation::Lost, Violation::Lost]);
        acknowledge(&mut history, Queue::Routed, 0, 10);
        acknowledge(&mut history, Queue::Routed, 2, 10);
        assert!(violations(&history).is_empty());
        acknowledge(&mut history, Queue::Routed, 1, 10);
        assert_eq!(violations(&history), [Violation::DeliveredEarly]);
    }
}
