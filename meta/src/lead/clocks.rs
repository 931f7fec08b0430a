//! Quorum time: the time on which most of the members' clocks agree (metadata, Time). Pure.

use std::{collections::BTreeMap, time::Duration};

use tidemill_runtime::defaults::CLOCK_TOLERANCE;
use tidemill_types::MemberId;

/// Clocks that were heard longer ago do not count.
const FRESH: Duration = Duration::from_secs(30);
/// How long a new leader waits for the members that it has not heard. By then the sessions of dead ones have expired.
const PATIENCE: Duration = Duration::from_secs(5);
/// A new leader does not wait for clocks that could move the time by no more than this. Brokers follow a step below
/// [`CLOCK_TOLERANCE`] at once, so whatever they stamped before the step expires that much too early.
const NEGLIGIBLE_MS: u64 = 100;
/// A delayed message makes its sender's clock seem to be behind, so the highest of this many readings counts.
const READINGS: usize = 3;

/// Whose clock it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    /// A broker or a bookie.
    Session(MemberId),
    /// A member of the quorum, by its address.
    Voter(String),
}

#[derive(Debug)]
struct Readings {
    /// The member's wall clock less the leader's boot time, newest first.
    offsets_ms: [i64; READINGS],
    heard: Duration,
}

/// The other members' clocks, and the last tick of this term.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    heard: BTreeMap<Source, Readings>,
    /// The latest term, and the boot time of its start.
    term: (u64, Duration),
    last: Option<(i64, Duration)>,
}

/// What the leader knows apart from the other members' clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Own {
    pub(crate) term: u64,
    pub(crate) boottime: Duration,
    pub(crate) wall_ms: i64,
    /// The last tick and the time since; 0 before the first.
    pub(crate) continued_ms: i64,
    /// The number of voters and sessions.
    pub(crate) members: usize,
}

/// A tick to be proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tick {
    pub(crate) wall_ms: i64,
    pub(crate) jump: bool,
}

impl Clocks {
    /// A member's wall clock, heard at this boot time.
    pub(crate) fn heard(&mut self, source: Source, wall_ms: i64, boottime: Duration) {
        let offset_ms = wall_ms.saturating_sub(millis(boottime));
        let is_voter = matches!(source, Source::Voter(_));
        let first = Readings { offsets_ms: [offset_ms; READINGS], heard: boottime };
        match self.heard.get_mut(&source) {
            // The leader asks voters itself, and discards their slow responses.
            Some(readings) if !is_voter => {
                readings.offsets_ms.rotate_right(1);
                (readings.offsets_ms[0], readings.heard) = (offset_ms, boottime);
            }
            _ => drop(self.heard.insert(source, first)),
        }
    }

    /// What the other members' clocks show at this boot time.
    pub(crate) fn others(&self, boottime: Duration) -> impl Iterator<Item = (&Source, i64)> {
        let fresh =
            self.heard.iter().filter(move |(_, readings)| boottime.saturating_sub(readings.heard) <= FRESH);
        fresh.filter_map(move |(source, readings)| {
            Some((source, readings.offsets_ms.iter().max()?.saturating_add(millis(boottime))))
        })
    }

    /// The current time, or `None` while clocks that could change the result are still expected.
    ///
    /// It is the time that continues from the last tick, unless most clocks are ahead of that or most are behind. With an odd number
    /// of clocks that is their median. One clock alone never moves it, which also holds for one of two.
    pub(crate) fn agreed_ms(&mut self, own: Own) -> Option<i64> {
        if self.term.0 < own.term {
            (self.term, self.last) = ((own.term, own.boottime), None);
        }
        let mut clocks: Vec<i64> = self.others(own.boottime).map(|(_, ms)| ms).chain([own.wall_ms]).collect();
        clocks.sort_unstable();
        let is_new = own.boottime.saturating_sub(self.term.1) < PATIENCE;
        let expected = if is_new { own.members.max(clocks.len()) } else { clocks.len() };
        let majority = expected / 2 + 1;
        // Most of the expected clocks have reached `low`, and most have not passed `high`.
        let (low, high) = (clocks[clocks.len().checked_sub(majority)?], clocks[majority - 1]);
        if clocks.len() < expected && low.abs_diff(high) > NEGLIGIBLE_MS {
            return None;
        }
        let is_alone = clocks.len() == 1 && own.continued_ms > 0 && disagree(own.wall_ms, own.continued_ms);
        Some(if is_alone { own.continued_ms } else { own.continued_ms.clamp(low, high).max(1) })
    }

    /// Whether the time has jumped ahead since the last tick was proposed. The time that the tick took to commit does not count, or a
    /// slow disk would get more ticks.
    pub(crate) fn has_jumped_ahead(&self, agreed_ms: i64, now: Duration) -> bool {
        let continued_ms = self.last.map(|(wall, at)| wall.saturating_add(millis(now.saturating_sub(at))));
        continued_ms.is_some_and(|ms| agreed_ms > ms && disagree(agreed_ms, ms))
    }

    /// The next tick. `now` is a monotonic clock that stops while the machine sleeps, so that waking up is a jump.
    pub(crate) fn tick(&mut self, own: Own, now: Duration) -> Option<Tick> {
        self.heard.retain(|_, readings| own.boottime.saturating_sub(readings.heard) <= FRESH);
        let wall_ms = self.agreed_ms(own)?;
        let jump = self.last.is_none_or(|(wall, at)| {
            wall_ms.saturating_sub(wall).saturating_abs() > 2 * millis(now.saturating_sub(at))
        });
        self.last = Some((wall_ms, now));
        Some(Tick { wall_ms, jump })
    }
}

/// Whether two times are further apart than synchronised clocks are.
pub(crate) fn disagree(a_ms: i64, b_ms: i64) -> bool {
    u128::from(a_ms.abs_diff(b_ms)) > CLOCK_TOLERANCE.as_millis()
}

fn millis(d: Duration) -> i64 {
    i64::try_from(d.as_millis()).unwrap_or(i64::MAX / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The true time at boot time 0.
    const TRUE: i64 = 1_800_000_000_000;
    const WEEK: i64 = 7 * 86_400_000;

    fn s(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    fn true_ms(second: u64) -> i64 {
        TRUE + millis(s(second))
    }

    /// The member's clock is off by `error`.
    fn hear(clocks: &mut Clocks, member: u128, second: u64, error: i64) {
        clocks.heard(
            Source::Session(MemberId(uuid::Uuid::from_u128(member))),
            true_ms(second) + error,
            s(second),
        );
    }

    fn leader(second: u64, error: i64, members: usize) -> Own {
        Own {
            term: 1,
            boottime: s(second),
            wall_ms: true_ms(second) + error,
            continued_ms: true_ms(second),
            members,
        }
    }

    #[test]
    fn one_wrong_clock_moves_nothing_whichever_members_a_new_leader_has_heard() {
        for (members, error) in (1..=6).flat_map(|members| [(members, WEEK), (members, -WEEK)]) {
            for wrong in 0..members {
                let (mut clocks, error_of) =
                    (Clocks::default(), |member| if member == wrong { error } else { 0 });
                for member in 0..members {
                    if member > 0 {
                        hear(&mut clocks, member as u128, 1, error_of(member));
                    }
                    let agreed = clocks.agreed_ms(leader(1, error_of(0), members));
                    assert!(agreed.is_none_or(|ms| ms == true_ms(1)), "{wrong} of {members}: {agreed:?}");
                    assert!(agreed.is_some() || member + 1 < members);
                }
            }
        }
    }

    #[test]
    fn the_wrong_clocks_of_one_machine_do_not_win_by_being_heard_first() {
        let mut clocks = Clocks::default();
        for (member, error) in [(1, WEEK), (2, WEEK), (3, 0), (4, 0)] {
            hear(&mut clocks, member, 1, error);
        }
        assert_eq!(clocks.agreed_ms(leader(1, WEEK, 9)), None);
        (5..9).for_each(|member| hear(&mut clocks, member, 2, 0));
        assert_eq!(clocks.agreed_ms(leader(2, WEEK, 9)), Some(true_ms(2)));
    }

    #[test]
    fn after_an_outage_two_clocks_set_the_time_and_silent_members_are_not_awaited_for_long() {
        let mut clocks = Clocks::default();
        let restarted = |second| Own { continued_ms: TRUE - WEEK, ..leader(second, 0, 5) };
        hear(&mut clocks, 1, 1, 0);
        assert_eq!(clocks.agreed_ms(restarted(1)), None);
        assert_eq!(clocks.agreed_ms(restarted(6)), Some(true_ms(6)));
        assert_eq!(clocks.agreed_ms(restarted(40)), Some(TRUE - WEEK), "the leader is alone again");
    }

    #[test]
    fn after_an_outage_a_clock_that_is_slightly_behind_does_not_set_the_time_by_being_heard_early() {
        let mut clocks = Clocks::default();
        let restarted = Own { continued_ms: TRUE - WEEK, ..leader(1, 0, 4) };
        hear(&mut clocks, 1, 1, -3_000);
        hear(&mut clocks, 2, 1, 0);
        assert_eq!(clocks.agreed_ms(restarted), None);
        hear(&mut clocks, 3, 1, 0);
        assert_eq!(clocks.agreed_ms(restarted), Some(true_ms(1)));
    }

    #[test]
    fn a_delayed_renewal_does_not_set_its_clock_back() {
        let mut clocks = Clocks::default();
        hear(&mut clocks, 1, 1, 0);
        hear(&mut clocks, 1, 20, -18_000);
        assert_eq!(clocks.others(s(20)).map(|(_, ms)| ms).collect::<Vec<_>>(), [true_ms(20)]);
    }

    #[test]
    fn the_first_tick_of_a_term_and_a_step_of_most_clocks_are_jumps() {
        let mut clocks = Clocks::default();
        let mut tick = |second, error, term| {
            hear(&mut clocks, 1, second, error);
            let tick = clocks.tick(Own { term, ..leader(second, error, 2) }, s(second)).unwrap();
            (tick.wall_ms - true_ms(second), tick.jump)
        };
        assert_eq!([tick(0, 0, 1), tick(10, 0, 1), tick(20, 0, 2)], [(0, true), (0, false), (0, true)]);
        assert_eq!([tick(30, WEEK, 2), tick(40, WEEK, 2)], [(WEEK, true), (WEEK, false)]);
    }
}
