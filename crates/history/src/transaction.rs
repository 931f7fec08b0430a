//! Checks that transactions are atomic for `read_committed` readers.

use std::{collections::HashMap, ops::Range};

use super::{
    Fault, History, Id, Report, Violation,
    check::{common, intact, presence},
};

/// How a transaction ended, as its producer learned it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionOutcome {
    /// The commit was confirmed.
    Committed,
    /// The abort was confirmed, or no commit was ever requested.
    Aborted,
    /// A commit was requested and its result never arrived.
    Unknown,
}

/// Consecutive records of one producer that must appear together or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// Index into [`History::sent`].
    pub producer: u32,
    /// The sequence numbers of its records.
    pub records: Range<u32>,
    /// How it ended.
    pub outcome: TransactionOutcome,
}

/// Checks a history in which every record belongs to one of `transactions` and both reads used `read_committed`.
///
/// All rules of [`check()`](crate::check()) apply, except that the commit decides whether a record must be present, not its
/// acknowledgement.
#[must_use]
pub fn check_transactions(history: &History, transactions: &[Transaction]) -> Report {
    let (mut report, places) = common(history, false);
    presence(history, &places, false, &mut report);
    let live: HashMap<Id, (u32, i64)> = history
        .live
        .iter()
        .flat_map(|(partition, view)| intact(view).map(|(id, offset)| (id, (*partition, offset))))
        .collect();
    for transaction in transactions {
        let ids = transaction.records.clone().map(|sequence| Id { producer: transaction.producer, sequence });
        let mut read = ids.clone().filter_map(|id| Some((id, *places.get(&id).or(live.get(&id))?)));
        if transaction.outcome == TransactionOutcome::Aborted {
            report.violations.extend(read.map(|(id, (partition, offset))| Violation {
                partition,
                offset: Some(offset),
                fault: Fault::AbortedRead(id),
            }));
            continue;
        }
        // A read that stalled is reported by itself and proves nothing about what follows.
        let was_read = |partition: &u32| history.last.get(partition).is_none_or(|view| view.stuck.is_none());
        let missing = ids
            .filter(|id| !places.contains_key(id))
            .find_map(|id| Some((id, history.get(id).map(|sent| sent.partition).filter(was_read)?)));
        let Some((missing, partition)) = missing else { continue };
        let fault = match read.next() {
            Some((present, _)) => Fault::Torn { missing, present },
            None if transaction.outcome == TransactionOutcome::Committed => Fault::LostCommit(missing),
            None => continue,
        };
        report.violations.push(Violation { partition, offset: None, fault });
    }
    report
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{TransactionOutcome::*, *};
    use crate::{Body, Outcome, Seen, Sent, View};

    /// Record `n` is the only one in partition `n`.
    fn views(sequences: &[u32]) -> BTreeMap<u32, View> {
        let view = |partition| {
            let body = Body::Intact(Id { producer: 0, sequence: partition });
            let seen = sequences.contains(&partition).then_some(Seen { offset: 0, body, digest: 1 });
            (partition, View { seen: seen.into_iter().collect(), end: 2, ..View::default() })
        };
        (0..2).map(view).collect()
    }

    fn history(live: &[u32], last: &[u32]) -> History {
        let sent = |partition| Sent {
            partition,
            sent_ns: 0,
            outcome: Outcome::Acked { partition, offset: Some(0), at_ns: 1 },
        };
        History { sent: vec![vec![sent(0), sent(1)]], live: views(live), last: views(last) }
    }

    fn faults(history: &History, outcome: TransactionOutcome) -> Vec<&'static str> {
        let report = check_transactions(history, &[Transaction { producer: 0, records: 0..2, outcome }]);
        report.violations.iter().map(|v| v.fault.name()).collect()
    }

    #[test]
    fn every_combination_of_outcome_and_presence() {
        let cases: [(_, &[u32], &[&str]); 9] = [
            (Committed, &[0, 1], &[]),
            (Committed, &[1], &["torn"]),
            (Committed, &[], &["lost-commit"]),
            (Aborted, &[0, 1], &["aborted-read", "aborted-read"]),
            (Aborted, &[1], &["aborted-read"]),
            (Aborted, &[], &[]),
            (Unknown, &[0, 1], &[]),
            (Unknown, &[0], &["torn"]),
            (Unknown, &[], &[]),
        ];
        for (outcome, present, expected) in cases {
            assert_eq!(faults(&history(present, present), outcome), expected, "{outcome:?} {present:?}");
        }
    }

    #[test]
    fn an_aborted_record_that_only_the_live_reader_saw_is_found() {
        assert_eq!(faults(&history(&[0], &[]), Aborted), ["skipped", "aborted-read"]);
    }

    #[test]
    fn a_stalled_read_is_not_a_torn_transaction() {
        let mut history = history(&[0], &[0]);
        history.last.insert(1, View { stuck: Some(2), ..View::default() });
        assert_eq!(faults(&history, Committed), ["stuck"]);
    }
}
