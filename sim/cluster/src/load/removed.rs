//! Gives the [oracle](crate::oracle) what the producers and readers of a topic did, and reports its verdict.

use std::{ops::Range, time::Duration};

use anyhow::{Result, bail};
use tidemill_history::{Id, Outcome, View};

use super::{Topic, Views, Written, record};
use crate::{
    oracle::{Account, Observation, Record, Removal, Span, Verdict},
    trace::Trace,
};

/// Bytes of a batch with one record, besides the value.
const AROUND: u64 = 200;

/// The records of one partition that may be stored. `written` is in the order of the producers' numbers.
pub(crate) fn records(topic: &Topic, partition: u32, written: &[Written]) -> Vec<Record> {
    let mut records = Vec::new();
    for (producer, written) in (0..).zip(written) {
        for (sequence, sent) in (0..).zip(written.lock().iter()).filter(|(_, s)| s.partition == partition) {
            let (id, began) = (Id { producer, sequence }, Duration::from_nanos(sent.sent_ns));
            let update = (topic.keys > 0).then(|| record::update(id, topic.keys));
            let unknown = Record {
                key: update.map(|update| update.key),
                is_tombstone: update.is_some_and(|update| update.removes),
                // Twice its size, because a size limit also counts the ledgers' snapshots and indexes.
                bytes: 2 * (AROUND + (record::value(id).len() + topic.padding) as u64),
                ..Record::sent_at(began)
            };
            match sent.outcome {
                Outcome::Acked { offset, at_ns, .. } => {
                    let sent = Span { began, ended: Duration::from_nanos(at_ns), is_final: true };
                    records.push(Record { sent, offset, ..unknown });
                }
                Outcome::Unknown => records.push(unknown),
                Outcome::NotWritten => {}
            }
        }
    }
    records
}

/// What a read from offset 0 has found.
pub(crate) fn observation(view: &View, during: Range<Duration>) -> Observation {
    let end = if view.stuck.is_some() { view.end } else { i64::MAX };
    Observation { during, present: view.seen.iter().map(|seen| seen.offset).collect(), end }
}

/// Traces the violations of a topic or queue, and fails with the first.
pub(crate) fn ensure_allowed(name: &str, verdict: &Verdict, trace: &Trace) -> Result<()> {
    for violation in &verdict.violations {
        trace.line(format_args!("violation: {name}: {violation}"));
    }
    if let Some(first) = verdict.violations.first() {
        bail!("the oracle found {} violations in {name}, first: {first}", verdict.violations.len());
    }
    Ok(())
}

/// Checks what the last read of a run has missed, in a topic whose settings never changed. Users asked to delete the offsets before
/// `truncated`.
pub(crate) fn check_last_read(
    topic: &Topic,
    written: &[Written],
    truncated: i64,
    last: &Views,
    during: &Range<Duration>,
    trace: &Trace,
) -> Result<()> {
    for (partition, view) in last {
        let account = Account {
            records: records(topic, *partition, written),
            removals: vec![Removal { offsets: 0..truncated, span: Span::since(Duration::ZERO) }],
            observations: vec![observation(view, during.clone())],
            ..Account::created_with(&topic.limits())
        };
        ensure_allowed(topic.name, &account.verdict(Duration::ZERO), trace)?;
    }
    Ok(())
}
