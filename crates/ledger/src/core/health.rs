//! R28: the health of one bookie, judged once per (broker, bookie) and shared by all ledgers.
//!
//! `now` is the time since the client's start on a clock that never goes back.

use std::time::Duration;

use tidemill_types::{BookieId, BookieState, Incarnation};

/// What the limits are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthConfig {
    /// Away longer than this: change.
    pub change_delay: Duration,
    /// The same after an announced restart.
    pub restart_delay: Duration,
}

impl Default for HealthConfig {
    fn default() -> Self {
        Self { change_delay: Duration::from_secs(5), restart_delay: Duration::from_mins(1) }
    }
}

/// What is heard of the bookie.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// A stream was opened and the bookie named itself (R26).
    Connected(Incarnation),
    /// The connection is gone or could not be made.
    Disconnected,
    /// Another uuid or cluster answers at its address.
    WrongIdentity,
    /// `Overloaded`, with the delay that it asked for. Not a reason to change anything.
    Overloaded(Duration),
    /// It refused a plain add for want of room.
    ReadOnly,
    /// It took a plain add.
    Accepted,
    /// What the quorum says; `None`: it does not know the uuid any more.
    Member {
        /// State of the uuid.
        state: Option<BookieState>,
        /// A restart was announced.
        restarting: bool,
    },
    /// Whether [`too_far_behind`] names it.
    TooFarBehind(bool),
    /// Whether [`super::stalls::Stalls`] names it.
    Stalled(bool),
}

/// Why its ledgers should change their ensembles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Reason {
    /// Declared lost.
    Lost,
    /// Retired, or unknown to the quorum.
    Retired,
    /// Takes no plain adds.
    ReadOnly,
    /// Being emptied: its open ledgers roll.
    Draining,
    /// Another bookie answers in its place.
    OtherIdentity,
    /// Away longer than the delay.
    Away,
    /// See [`too_far_behind`].
    Backlog,
    /// It finishes no writes while its peers do.
    Stalled,
}

/// The judgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Reachable.
    Healthy,
    /// Reachable; asked for patience until then.
    Overloaded(Duration),
    /// Not reachable since then, not long enough for a change.
    Away(Duration),
    /// Replace it.
    Change(Reason),
}

/// Whether the open ledgers of a bookie in this state should be rolled. `degraded`: it should be replaced in them, and no spare is there.
///
/// What the bookie waits for comes only once they are closed: the end of a drain, and of limbo (R15), and new copies of what was lost
/// (R22). When their owner does not do it the auditor recovers them, under the owner's hands.
#[must_use]
pub fn wants_roll(state: BookieState, degraded: bool) -> bool {
    match state {
        BookieState::Draining | BookieState::Limbo => true,
        BookieState::Lost => degraded,
        BookieState::Rw | BookieState::Ro | BookieState::Retired => false,
    }
}

/// The bookie that is furthest behind, if the backlogs of all bookies together exceed `limit`.
///
/// A backlog has only entries that the ack quorum has confirmed. Bookies that are equally slow have none, and slow down the
/// producers instead.
#[must_use]
pub fn too_far_behind(backlogs: &[(BookieId, u64)], limit: u64) -> Option<BookieId> {
    let total: u64 = backlogs.iter().map(|(_, bytes)| bytes).sum();
    let furthest = backlogs.iter().max_by_key(|(bookie, bytes)| (*bytes, *bookie));
    furthest.filter(|_| total > limit).map(|(bookie, _)| *bookie)
}

/// How many bookies one broker cannot use, and why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// Bookies that have a session, but no connection from this broker.
    pub unreachable: usize,
    reachable: usize,
    down: usize,
    writable: usize,
    writable_and_reachable: usize,
}

impl Reach {
    /// A restarted bookie, or one whose connection broke, is connected again well within this time.
    pub(crate) const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);

    /// Counts a bookie. `away_for` is `None` if it has no session.
    pub fn count(&mut self, state: BookieState, away_for: Option<Duration>) {
        let Some(away_for) = away_for else {
            self.down += 1;
            return;
        };
        let (is_reachable, is_writable) = (away_for < Self::UNREACHABLE_AFTER, state == BookieState::Rw);
        self.reachable += usize::from(is_reachable);
        self.unreachable += usize::from(!is_reachable);
        self.writable += usize::from(is_writable);
        self.writable_and_reachable += usize::from(is_writable && is_reachable);
    }

    /// Whether this broker's own connections can keep it from serving a topic with one of these ack quorums. Full disks and
    /// stopped bookies alone never do, because they affect every broker alike.
    pub fn prevents_writes(&self, ack_quorums: impl IntoIterator<Item = u8>) -> bool {
        let prevents = |ack_quorum: u8| {
            let ack_quorum = usize::from(ack_quorum);
            // A takeover must fence so many bookies that fewer than an ack quorum are left.
            let cannot_fence = self.unreachable + self.down >= ack_quorum;
            cannot_fence || (self.writable_and_reachable < ack_quorum && ack_quorum <= self.writable)
        };
        self.unreachable > 0 && (self.reachable == 0 || ack_quorums.into_iter().any(prevents))
    }
}

/// The health of one bookie.
#[derive(Clone, Copy, Debug)]
pub struct Health {
    config: HealthConfig,
    connected: Option<Incarnation>,
    away_since: Option<Duration>,
    wrong_identity: bool,
    read_only: bool,
    overloaded_until: Option<Duration>,
    state: Option<BookieState>,
    restarting: bool,
    is_too_far_behind: bool,
    is_stalled: bool,
}

impl Health {
    /// A bookie that is not connected yet; it counts as away from now on.
    #[must_use]
    pub fn new(config: HealthConfig, now: Duration) -> Self {
        Self {
            config,
            connected: None,
            away_since: Some(now),
            wrong_identity: false,
            read_only: false,
            overloaded_until: None,
            state: Some(BookieState::Rw),
            restarting: false,
            is_too_far_behind: false,
            is_stalled: false,
        }
    }

    /// One step.
    pub fn step(&mut self, input: Input, now: Duration) {
        match input {
            Input::Connected(incarnation) => {
                self.connected = Some(incarnation);
                self.away_since = None;
                self.wrong_identity = false;
                self.read_only = false;
            }
            Input::Disconnected => {
                self.connected = None;
                self.away_since.get_or_insert(now);
            }
            Input::WrongIdentity => {
                self.connected = None;
                self.away_since.get_or_insert(now);
                self.wrong_identity = true;
            }
            Input::Overloaded(delay) => self.overloaded_until = Some(now + delay),
            Input::ReadOnly => self.read_only = true,
            Input::Accepted => self.read_only = false,
            Input::Member { state, restarting } => {
                if state == Some(BookieState::Rw) && self.state == Some(BookieState::Ro) {
                    self.read_only = false;
                }
                self.state = state;
                self.restarting = restarting;
            }
            Input::TooFarBehind(is_behind) => self.is_too_far_behind = is_behind,
            Input::Stalled(is_stalled) => self.is_stalled = is_stalled,
        }
    }

    /// The judgement as of now.
    #[must_use]
    pub fn verdict(&self, now: Duration) -> Verdict {
        match self.state {
            Some(BookieState::Lost) => return Verdict::Change(Reason::Lost),
            Some(BookieState::Retired) | None => return Verdict::Change(Reason::Retired),
            Some(BookieState::Ro) => return Verdict::Change(Reason::ReadOnly),
            // A roll is no way around a stall, because a ledger without a confirmed record is not rolled.
            Some(BookieState::Draining) if !self.is_stalled => return Verdict::Change(Reason::Draining),
            Some(BookieState::Rw | BookieState::Limbo | BookieState::Draining) => {}
        }
        if self.is_too_far_behind {
            return Verdict::Change(Reason::Backlog);
        }
        if self.read_only {
            return Verdict::Change(Reason::ReadOnly);
        }
        if self.is_stalled {
            return Verdict::Change(Reason::Stalled);
        }
        if let Some(since) = self.away_since {
            let delay = if self.restarting { self.config.restart_delay } else { self.config.change_delay };
            if now.saturating_sub(since) >= delay {
                let other = self.wrong_identity;
                return Verdict::Change(if other { Reason::OtherIdentity } else { Reason::Away });
            }
            return Verdict::Away(since);
        }
        match self.overloaded_until {
            Some(until) if until > now => Verdict::Overloaded(until),
            _ => Verdict::Healthy,
        }
    }

    /// How long there has been no connection.
    #[must_use]
    pub fn away_for(&self, now: Duration) -> Duration {
        self.away_since.map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    /// The process that the live connection reaches.
    #[must_use]
    pub fn connected(&self) -> Option<Incarnation> {
        self.connected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn connected() -> Health {
        let mut h = Health::new(HealthConfig::default(), at(0));
        h.step(Input::Connected(Incarnation(1)), at(10));
        h
    }

    #[test]
    fn only_a_brokers_own_connections_prevent_its_writes() {
        use BookieState::{Ro, Rw};
        let (up, cut, down) = ((Rw, Some(at(2_999))), (Rw, Some(at(3_000))), (Rw, None));
        let full = (Ro, Some(at(0)));
        let prevents = |bookies: [(BookieState, Option<Duration>); 3], ack_quorums: &[u8]| {
            let mut reach = Reach::default();
            for (state, away_for) in bookies {
                reach.count(state, away_for);
            }
            reach.prevents_writes(ack_quorums.iter().copied())
        };
        for bookies in [[up; 3], [down; 3], [full; 3], [up, up, cut]] {
            assert!(!prevents(bookies, &[2]), "{bookies:?}");
        }
        for bookies in [[cut; 3], [up, cut, cut], [up, cut, down], [up, cut, full]] {
            assert!(prevents(bookies, &[2]), "{bookies:?}");
        }
        assert!(prevents([up, up, cut], &[2, 1]) && prevents([up, up, cut], &[2, 3]));
        assert!(!prevents([up, up, cut], &[4]), "no broker can write this topic");
        assert!(prevents([cut; 3], &[]) && !prevents([up, cut, cut], &[]));
    }

    #[test]
    fn overload_is_never_a_reason() {
        let mut h = connected();
        for i in 0..10_000 {
            h.step(Input::Overloaded(at(100)), at(10 * i));
            assert!(!matches!(h.verdict(at(10 * i)), Verdict::Change(_)));
        }
    }

    #[test]
    fn away_counts_from_the_first_loss_and_a_restart_gets_longer() {
        let mut h = connected();
        h.step(Input::Disconnected, at(1_000));
        h.step(Input::Disconnected, at(4_000));
        assert_eq!(h.verdict(at(5_999)), Verdict::Away(at(1_000)));
        assert_eq!(h.verdict(at(6_000)), Verdict::Change(Reason::Away));
        h.step(Input::Member { state: Some(BookieState::Rw), restarting: true }, at(6_000));
        assert_eq!(h.verdict(at(60_999)), Verdict::Away(at(1_000)));
        assert_eq!(h.verdict(at(61_000)), Verdict::Change(Reason::Away));
        h.step(Input::Connected(Incarnation(2)), at(61_000));
        assert_eq!(h.verdict(at(61_000)), Verdict::Healthy);
    }

    #[test]
    fn a_silent_disk_changes_nothing_before_the_cap() {
        let mut h = connected();
        h.step(Input::TooFarBehind(false), at(2_000));
        assert_eq!(h.verdict(at(2_000)), Verdict::Healthy);
        h.step(Input::TooFarBehind(true), at(2_000));
        assert_eq!(h.verdict(at(2_000)), Verdict::Change(Reason::Backlog));
    }

    #[test]
    fn a_stalled_bookie_is_replaced_even_while_it_drains_or_reconnects() {
        let mut h = connected();
        h.step(Input::Stalled(true), at(20));
        h.step(Input::Disconnected, at(20));
        assert_eq!(h.verdict(at(30)), Verdict::Change(Reason::Stalled));
        h.step(Input::Member { state: Some(BookieState::Draining), restarting: false }, at(30));
        assert_eq!(h.verdict(at(30)), Verdict::Change(Reason::Stalled));
        h.step(Input::Stalled(false), at(40));
        assert_eq!(h.verdict(at(40)), Verdict::Change(Reason::Draining));
    }

    #[test]
    fn the_bookie_that_is_furthest_behind_is_named_when_all_backlogs_exceed_the_limit() {
        let [a, b, c] = [1, 2, 3].map(|n| tidemill_types::MemberId(uuid::Uuid::from_u128(n)));
        let backlogs = [(a, 30), (b, 70), (c, 0)];
        assert_eq!([100, 99].map(|limit| too_far_behind(&backlogs, limit)), [None, Some(b)]);
    }

    #[test]
    fn states_of_the_quorum_count_at_once() {
        for (state, reason) in [
            (Some(BookieState::Lost), Reason::Lost),
            (Some(BookieState::Retired), Reason::Retired),
            (None, Reason::Retired),
            (Some(BookieState::Ro), Reason::ReadOnly),
            (Some(BookieState::Draining), Reason::Draining),
        ] {
            let mut h = connected();
            h.step(Input::Member { state, restarting: false }, at(20));
            assert_eq!(h.verdict(at(20)), Verdict::Change(reason));
        }
    }

    #[test]
    fn ledgers_roll_for_whoever_waits_for_their_end() {
        use BookieState::{Draining, Limbo, Lost, Retired, Ro, Rw};
        let rolled = |degraded| [Rw, Ro, Draining, Limbo, Lost, Retired].map(|s| wants_roll(s, degraded));
        assert_eq!(rolled(false), [false, false, true, true, false, false]);
        assert_eq!(rolled(true), [false, false, true, true, true, false]);
    }

    #[test]
    fn another_uuid_at_the_address_is_a_reason_after_the_delay() {
        let mut h = connected();
        h.step(Input::WrongIdentity, at(100));
        assert_eq!(h.verdict(at(200)), Verdict::Away(at(100)));
        assert_eq!(h.verdict(at(5_100)), Verdict::Change(Reason::OtherIdentity));
    }
}
