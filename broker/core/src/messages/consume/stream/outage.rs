//! Tells a bad record from an outage of what the handler needs. A pure state machine.
//!
//! When two different records fail with no success between them, the cause is probably in neither. A record's failures then stop
//! counting as attempts until the next success. So that a run of bad records cannot stop a consumer for ever, the outage lapses from
//! time to time, and each record that is failing then is given up.

use std::time::Duration;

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

/// What has failed since the last success. It goes from one stream to the next in the resume token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Failing {
    #[default]
    Nothing,
    Record(PartitionId, Offset),
    /// An outage, with the number of its lapses.
    Several(u8),
}

#[derive(Debug, Default)]
pub(super) struct Outage {
    failing: Failing,
    /// The number of reported successes.
    successes: u64,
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
    /// [`Outage::successes`] at the latest.
    successes: u64,
    first_at: Instant,
}

impl Outage {
    pub(super) fn new(failing: Failing) -> Self {
        Self { failing, ..Self::default() }
    }

    pub(super) fn failing(&self) -> Failing {
        self.failing
    }

    pub(super) fn succeeded(&mut self) {
        *self = Self { successes: self.successes + 1, ..Self::default() };
    }

    /// Counts a report about a record of `partition`, whose earlier ones are in `known`. Returns whether to give the record up.
    pub(super) fn failed(
        &mut self,
        partition: PartitionId,
        known: &mut Option<Attempts>,
        record: FailedRecord,
        now: Instant,
    ) -> bool {
        self.failing = match self.failing {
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
        let first_at = earlier.map_or(now, |earlier| earlier.first_at);
        *known = Some(Attempts { offset: record.offset, count, successes: self.successes, first_at });
        count >= MAX_ATTEMPTS || self.lapsed_at.is_some_and(|at| first_at <= at)
    }

    /// Lets the outage lapse if that is due. Returns whether there is one.
    fn lapse(&mut self, now: Instant) -> bool {
        let Failing::Several(lapses) = &mut self.failing else { return false };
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
        fn new(failing: Failing) -> Self {
            Self { outage: Outage::new(failing), known: [None; 2], now: Instant::now() }
        }

        /// One call fails, a second after the last. Returns whether the record is given up.
        fn fail(&mut self, index: u32, offset: i64) -> bool {
            self.now += Duration::from_secs(1);
            let record = FailedRecord { offset: Offset(offset), calls: 1, exhausted: true };
            let partition = PartitionId { topic: TopicId(1), index };
            self.outage.failed(partition, &mut self.known[index as usize], record, self.now)
        }

        /// The calls that it takes to give a record up, if nothing else happens.
        fn calls_to_give_up(&mut self, offset: i64) -> usize {
            (1..10_000).find(|_| self.fail(0, offset)).unwrap()
        }
    }

    #[test]
    fn bad_records_among_successes_are_given_up_at_their_fifth_failure() {
        let mut c = Consumer::new(Failing::Nothing);
        for attempt in 1..=5 {
            assert_eq!([c.fail(0, 7), c.fail(1, 9)], [attempt == 5; 2]);
            c.outage.succeeded();
        }
    }

    #[test]
    fn an_outage_gives_nothing_up_and_its_failures_do_not_count_afterwards() {
        let mut c = Consumer::new(Failing::Nothing);
        assert!((0..55).all(|_| !c.fail(0, 7) && !c.fail(1, 9)));
        c.outage.succeeded();
        assert_eq!(c.calls_to_give_up(7), 5);
    }

    #[test]
    fn a_run_of_bad_records_loses_one_at_each_lapse_and_the_waits_double() {
        let mut c = Consumer::new(Failing::Nothing);
        let calls: Vec<usize> = (0..9).map(|offset| c.calls_to_give_up(offset)).collect();
        assert_eq!(calls, [5, 121, 240, 480, 960, 1_920, 3_840, 3_840, 3_840]);
        c.outage.succeeded();
        assert_eq!([c.calls_to_give_up(20), c.calls_to_give_up(21)], [5, 121]);
    }

    #[test]
    fn a_lapse_gives_up_one_record_of_each_partition() {
        let mut c = Consumer::new(Failing::Nothing);
        assert!(!c.fail(0, 7) && !c.fail(1, 9));
        c.now += FIRST_WAIT;
        assert_eq!([c.fail(0, 7), c.fail(0, 8), c.fail(1, 9), c.fail(1, 10)], [true, false, true, false]);
    }

    #[test]
    fn the_next_stream_knows_of_the_outage() {
        let mut c = Consumer::new(Failing::Nothing);
        assert_eq!(c.calls_to_give_up(7), 5);
        assert_eq!(Consumer::new(c.outage.failing()).calls_to_give_up(8), 121);
    }
}
