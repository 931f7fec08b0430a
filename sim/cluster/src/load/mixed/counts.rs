//! Checks the accounting rule against the broker's counts.

use std::collections::BTreeSet;

use tidemill_client::v1::QueueCounts;

use super::{
    history::{Change, Delivery, History, Violation},
    queue::Queue,
    workers::End,
};
use crate::trace::Trace;

/// What must hold, and whether it does.
type Rule = (&'static str, bool);

/// Compares the counts of the drained queues with the history.
pub(super) fn check(history: &History, end: &End, trace: &Trace) -> Vec<(Violation, String)> {
    let mut violations = Vec::new();
    for (&queue, counts) in &end.counts {
        trace.line(format_args!("mixed: {} ends with {counts:?}", queue.name()));
        violations.extend(broken(queue, counts, &against_history(history, end, queue, counts)));
    }
    violations
}

fn broken(queue: Queue, counts: &QueueCounts, rules: &[Rule]) -> Option<(Violation, String)> {
    let (rule, _) = rules.iter().find(|(_, holds)| !holds)?;
    Some((Violation::Miscounted, format!("{} breaks the rule that {rule}: {counts:?}", queue.name())))
}

/// Retries store messages twice, and outcomes are unknown, so the history gives only bounds.
fn against_history(history: &History, end: &End, queue: Queue, counts: &QueueCounts) -> Vec<Rule> {
    // Records that are deleted with their topic before the queue has read them are not counted.
    if queue == Queue::MailDead || history.has_requested(queue, Change::DeleteTopic) {
        return Vec::new();
    }
    let deliveries: Vec<&Delivery> = history.deliveries.iter().filter(|d| d.queue == queue).collect();
    let possible = || deliveries.iter().filter(|d| d.may_be_acknowledged());
    let at_most = possible().map(|d| d.position).collect::<BTreeSet<_>>().len() as u64;
    let mut rules =
        vec![("only what workers acknowledged counts as acknowledged", counts.acknowledged <= at_most)];
    // The same holds for compacted records.
    if queue == Queue::Quotes {
        return rules;
    }
    let is_purged = history.has_requested(queue, Change::Purge);
    // A purge or a truncation can remove a leased message, whose acknowledgement then succeeds without effect.
    if !is_purged && queue != Queue::Alerts {
        let certain = deliveries.iter().filter(|d| d.is_acknowledged() && d.settled.ended < end.counted);
        let at_least = certain.map(|d| d.position).collect::<BTreeSet<_>>().len() as u64;
        rules.push(("every acknowledgement is counted", counts.acknowledged >= at_least));
    }
    if !is_purged {
        let stored = history.stored(queue.topic());
        let unacknowledged =
            stored.iter().filter(|(index, _)| possible().all(|d| d.message != *index)).count();
        let others = counts.dead_lettered + counts.dropped + counts.delayed;
        rules.push(("every stored message is counted", counts.acknowledged + others >= stored.len() as u64));
        rules.push(("every unacknowledged message is counted as such", others >= unacknowledged as u64));
    }
    rules
}
