//! Tells a bad record from an outage of what the handler needs. A pure state machine.
//!
//! When two different records fail with no success between them, the cause is probably in neither. A record's failures then stop
//! counting as attempts until the next success. So that a run of bad records cannot stop a consumer for ever, the outage lapses from
//! time to time, and each record that is failing then is given up.
//!
//! A consumer that has caught up can use a record's attempts before a second record arrives. If records have been arriving steadily,
//! the first therefore waits for one of those to succeed or fail.

use std::{collections::VecDeque, time::Duration};

use serde::{Deserialize, Serialize};
use tidemill_types::{Offset, PartitionId};
use tokio::time::Instant;

use crate::api::FailedRecord;

/// The failures outside an outage after which a record is given up. The libraries ask from this attempt on.
const MAX_ATTEMPTS: u32 = 5;
/// The time until the first lapse. It doubles with each.
const FIRST_WAIT: Duration = Duration::from_mins(2);
/// So the longest wait is about an hour.
const MAX_DOUBLINGS: u8 = 5;

/// The successes from which the pace of the traffic is estimated, and the least time between them, so that a burst counts as one.
const PACE_SAMPLES: usize = 4;
const SAMPLE_GAP: Duration = Duration::from_millis(250);
/// A lone failing record waits for this many times the span of those successes.
const PATIENCE_SPANS: u32 = 5;
/// The longest that a lone failing record waits for another, in seconds.
const MAX_PATIENCE_S: u64 = 15;

/// What goes from one stream to the next in the resume token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Evidence {
    failing: Failing,
    /// How long a lone failing record waits for another.
    patience_s: u64,
}

/// What has failed since the last success.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Failing {
    #[default]
    Nothing,
    Record(PartitionId, Offset),
    /// An outage, with the number of its lapses.
    Several(u8),
}

#[derive(Debug, Default)]
pub(super) struct Outage {
    evidence: Evidence,
    /// The number of reported successes, and the times of the latest.
    successes: u64,
    succeeded_at: VecDeque<Instant>,
    /// When the outage lapses next, and when it last did.
    lapse_at: Option<Instant>,
    lapsed_at: Option<Instant>,
}

/// The failures of one record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempts {
    offset: Offset,
    /// Those that count against it.
    count: u32,
    /// [`Outage::successes`] at the first and at the latest.
    first_successes: u64,
    successes: u64,
    first_at: Instant,
}

impl Outage {
    pub(super) fn new(evidence: Evidence) -> Self {
        Self { evidence, ..Self::default() }
    }

    pub(super) fn evidence(&self) -> Evidence {
        self.evidence
    }

    pub(super) fn succeeded(&mut self, now: Instant) {
        (self.evidence.failing, self.lapse_at, self.lapsed_at) = (Failing::Nothing, None, None);
        self.successes += 1;
        if self.succeeded_at.back().is_none_or(|latest| now - *latest >= SAMPLE_GAP) {
            self.succeeded_at.push_back(now);
        }
        if self.succeeded_at.len() == PACE_SAMPLES
            && let Some(oldest) = self.succeeded_at.pop_front()
        {
            self.evidence.patience_s = (PATIENCE_SPANS * (now - oldest)).as_secs().min(MAX_PATIENCE_S);
        }
    }

    /// Counts a report about a record of `partition`, whose earlier ones are in `known`. Returns whether to give the record up.
    /// `has_others` says whether the member has another partition, whose records could show an outage.
    pub(super) fn failed(
        &mut self,
        (partition, has_others): (PartitionId, bool),
        known: &mut Option<Attempts>,
        record: FailedRecord,
        now: Instant,
    ) -> bool {
        self.evidence.failing = match self.evidence.failing {
            Failing::Nothing => Failing::Record(partition, record.offset),
            Failing::Record(p, offset) if (p, offset) != (partition, record.offset) => Failing::Several(0),
            same => same,
        };
        let is_outage = self.lapse(now);
        let earlier = known.filter(|earlier| earlier.offset == record.offset);
        let count = match earlier {
            None if is_outage => record.calls.min(1),
            None => record.calls,
            // Nothing has succeeded during a whole attempt, so the earlier ones prove nothing either.
            Some(earlier) if is_outage && record.calls > 0 && earlier.successes == self.successes => 0,
            Some(earlier) => earlier.count.saturating_add(record.calls),
        };
        let (first_at, first_successes) =
            earlier.map_or((now, self.successes), |e| (e.first_at, e.first_successes));
        *known = Some(Attempts {
            offset: record.offset,
            count,
            first_successes,
            successes: self.successes,
            first_at,
        });
        let awaits_others = has_others
            && first_successes == self.successes
            && (now - first_at).as_secs() < self.evidence.patience_s;
        (count >= MAX_ATTEMPTS && !awaits_others) || self.lapsed_at.is_some_and(|at| first_at <= at)
    }

    /// Lets the outage lapse if that is due. Returns whether there is one.
    fn lapse(&mut self, now: Instant) -> bool {
        let Failing::Several(lapses) = &mut self.evidence.failing else { return false };
        if self.lapse_at.take_if(|at| *at <= now).is_some() {
            (*lapses, self.lapsed_at) = (lapses.saturating_add(1), Some(now));
        }
        self.lapse_at.get_or_insert(now + FIRST_WAIT * (1 << (*lapses).min(MAX_DOUBLINGS)));
        true
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    struct Consumer {
        outage: Outage,
        known: [Option<Attempts>; 2],
        now: Instant,
    }

    impl Consumer {
        fn new(evidence: Evidence) -> Self {
            Self { outage: Outage::new(evidence), known: [None; 2], now: Instant::now() }
        }

        /// One call fails, a second after the last. Returns whether the record is given up.
        fn fail(&mut self, index: u32, offset: i64) -> bool {
            self.now += Duration::from_secs(1);
            let record = FailedRecord { offset: Offset(offset), calls: 1, exhausted: true };
            let partition = PartitionId { topic: TopicId(1), index };
            self.outage.failed((partition, true), &mut self.known[index as usize], record, self.now)
        }

        /// The calls that it takes to give a record up, if nothing else happens.
        fn calls_to_give_up(&mut self, offset: i64) -> usize {
            (1..10_000).find(|_| self.fail(0, offset)).unwrap()
        }
    }

    #[test]
    fn bad_records_among_successes_are_given_up_at_their_fifth_failure() {
        let mut c = Consumer::new(Evidence::default());
        for attempt in 1..=5 {
            assert_eq!([c.fail(0, 7), c.fail(1, 9)], [attempt == 5; 2]);
            c.outage.succeeded(c.now);
        }
    }

    #[test]
    fn an_outage_gives_nothing_up_and_its_failures_do_not_count_afterwards() {
        let mut c = Consumer::new(Evidence::default());
        assert!((0..55).all(|_| !c.fail(0, 7) && !c.fail(1, 9)));
        c.outage.succeeded(c.now);
        assert_eq!(c.calls_to_give_up(7), 5);
    }

    #[test]
    fn a_run_of_bad_records_loses_one_at_each_lapse_and_the_waits_double() {
        let mut c = Consumer::new(Evidence::default());
        let calls: Vec<usize> = (0..9).map(|offset| c.calls_to_give_up(offset)).collect();
        assert_eq!(calls, [5, 121, 240, 480, 960, 1_920, 3_840, 3_840, 3_840]);
        c.outage.succeeded(c.now);
        assert_eq!([c.calls_to_give_up(20), c.calls_to_give_up(21)], [5, 121]);
    }

    #[test]
    fn a_lapse_gives_up_one_record_of_each_partition() {
        let mut c = Consumer::new(Evidence::default());
        assert!(!c.fail(0, 7) && !c.fail(1, 9));
        c.now += FIRST_WAIT;
        assert_eq!([c.fail(0, 7), c.fail(0, 8), c.fail(1, 9), c.fail(1, 10)], [true, false, true, false]);
    }

    #[test]
    fn with_steady_traffic_a_lone_record_waits_for_the_next_one() {
        let after_successes = |every_ms| {
            let mut c = Consumer::new(Evidence::default());
            for _ in 0..20 {
                c.now += Duration::from_millis(every_ms);
                c.outage.succeeded(c.now);
            }
            Consumer::new(c.outage.evidence())
        };
        assert_eq!([10, 700, 60_000].map(|ms| after_successes(ms).calls_to_give_up(7)), [5, 11, 16]);
        let mut c = after_successes(1_000);
        assert!((0..8).all(|_| !c.fail(0, 7)));
        c.outage.succeeded(c.now);
        assert!(c.fail(0, 7));
    }

    #[test]
    fn the_next_stream_knows_of_the_outage() {
        let mut c = Consumer::new(Evidence::default());
        assert_eq!(c.calls_to_give_up(7), 5);
        assert_eq!(Consumer::new(c.outage.evidence()).calls_to_give_up(8), 121);
    }
}
