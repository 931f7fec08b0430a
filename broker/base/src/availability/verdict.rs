//! Decides from rounds of evidence whether this broker can serve. Pure.

/// Whether a broker can serve its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It serves, or no other broker could do better.
    #[default]
    Serving,
    /// It cannot reach the bookies, and others have its partitions. It still forwards requests, but is not ready.
    WithoutBookies,
    /// Its writes to the bookies do not finish, and others have its partitions. It still forwards requests, but is not ready.
    Stalled,
    /// It cannot reach the quorum, and others have or will have its partitions. It refuses requests.
    WithoutQuorum,
    /// It cannot reach the other brokers, which have its partitions. It refuses requests.
    WithoutPeers,
}

impl State {
    /// Why the broker is not ready.
    pub fn problem(self) -> Option<&'static str> {
        match self {
            Self::Serving => None,
            Self::WithoutBookies => {
                Some("it cannot reach enough bookies, so other brokers serve its partitions")
            }
            Self::Stalled => {
                Some("its writes to the bookies do not finish, so other brokers serve its partitions")
            }
            Self::WithoutQuorum => {
                Some("it is cut off from the metadata quorum and no longer knows who owns which partition")
            }
            Self::WithoutPeers => Some("it is cut off from the other brokers, which serve its partitions"),
        }
    }

    /// Whether clients must use another broker.
    pub fn is_isolated(self) -> bool {
        matches!(self, Self::WithoutQuorum | Self::WithoutPeers)
    }
}

/// What another broker responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    /// No response arrived.
    Silent,
    /// Its metadata is at least as new as this broker's, and has no session for this broker.
    ReportsExpiry,
    /// It has no valid session.
    WithoutSession,
    /// It has a valid session.
    WithSession { can_write: bool },
}

/// The result of one round: a state, and in how many consecutive rounds it must be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    state: State,
    rounds: u32,
}

impl Verdict {
    pub(super) const SERVING: Self = Self { state: State::Serving, rounds: 1 };
    /// The quorum's leader has already waited before it moved the partitions.
    pub(super) const WITHOUT_PEERS: Self = Self { state: State::WithoutPeers, rounds: 1 };
    /// A stall has already lasted for several rounds of probes.
    pub(super) const STALLED: Self = Self { state: State::Stalled, rounds: 1 };
    /// A broker that reaches the quorum opens a new session before the second round.
    const EXPIRED: Self = Self { state: State::WithoutQuorum, rounds: 2 };

    /// Silence may also be overload, so it must last.
    const fn suspected(state: State) -> Self {
        Self { state, rounds: 3 }
    }

    /// For a broker without a valid session. `None` if the peers do not tell whether it is cut off or the whole quorum is down.
    pub(super) fn without_session(peers: &[Peer]) -> Option<Self> {
        if peers.contains(&Peer::ReportsExpiry) {
            return Some(Self::EXPIRED);
        }
        let is_still_live = peers.iter().any(|peer| matches!(peer, Peer::WithSession { .. }));
        (is_still_live || !peers.contains(&Peer::Silent)).then_some(Self::SERVING)
    }

    /// For such a broker if some peers are silent. `is_owner` says whether one of its open ledgers still takes writes, which
    /// the next owner's fence would prevent. Without an open ledger, it sides with the majority of the brokers.
    pub(super) fn among_silent_peers(peers: &[Peer], is_owner: Option<bool>) -> Self {
        let silent = peers.iter().filter(|peer| **peer == Peer::Silent).count();
        if is_owner.unwrap_or(2 * silent <= peers.len()) {
            Self::SERVING
        } else {
            Self::suspected(State::WithoutQuorum)
        }
    }

    /// For a broker that has a session and no partitions, and cannot reach enough bookies.
    pub(super) fn without_bookies(peers: &[Peer]) -> Self {
        if peers.contains(&Peer::WithSession { can_write: true }) {
            Self::suspected(State::WithoutBookies)
        } else if !peers.is_empty() && peers.iter().all(|peer| *peer == Peer::Silent) {
            Self::suspected(State::WithoutPeers)
        } else {
            Self::SERVING
        }
    }
}

/// Turns the verdicts of consecutive rounds into a state.
#[derive(Debug, Default)]
pub(super) struct Tracker {
    state: State,
    candidate: State,
    rounds: u32,
}

impl Tracker {
    pub(super) fn step(&mut self, verdict: Verdict) -> State {
        self.rounds = if verdict.state == self.candidate { self.rounds.saturating_add(1) } else { 1 };
        self.candidate = verdict.state;
        if self.rounds >= verdict.rounds {
            self.state = verdict.state;
        }
        self.state
    }
}

#[cfg(test)]
mod tests {
    use super::{Peer::*, *};

    const WRITES: Peer = WithSession { can_write: true };
    const BLOCKED: Peer = WithSession { can_write: false };

    fn without_session(peers: &[Peer], is_owner: Option<bool>) -> State {
        Verdict::without_session(peers).unwrap_or_else(|| Verdict::among_silent_peers(peers, is_owner)).state
    }

    #[test]
    fn brokers_keep_serving_while_the_whole_quorum_is_down() {
        for (peers, is_owner) in [
            (&[][..], None),
            (&[WithoutSession, WithoutSession], Some(false)),
            (&[WithoutSession, Silent], None),
            (&[Silent, Silent], Some(true)),
        ] {
            assert_eq!(without_session(peers, is_owner), State::Serving, "{peers:?} {is_owner:?}");
        }
    }

    #[test]
    fn a_broker_is_isolated_once_others_can_have_its_partitions() {
        assert_eq!(without_session(&[WRITES, Silent], None), State::Serving, "its session is still live");
        for (peers, is_owner) in [
            (&[WithoutSession, ReportsExpiry][..], Some(true)),
            (&[WithoutSession, Silent], Some(false)),
            (&[WithoutSession, Silent, Silent], None),
            (&[Silent], None),
        ] {
            assert_eq!(without_session(peers, is_owner), State::WithoutQuorum, "{peers:?} {is_owner:?}");
        }
    }

    #[test]
    fn a_broker_without_bookies_stays_ready_if_nobody_can_write() {
        let states = [&[][..], &[BLOCKED, Silent], &[BLOCKED, WRITES], &[Silent]]
            .map(|peers| Verdict::without_bookies(peers).state);
        assert_eq!(states, [State::Serving, State::Serving, State::WithoutBookies, State::WithoutPeers]);
    }

    #[test]
    fn a_failure_must_last_and_a_recovery_counts_at_once() {
        let (mut tracker, silence) = (Tracker::default(), Verdict::among_silent_peers(&[Silent], None));
        let rounds = [silence, silence, Verdict::SERVING, silence, silence, silence, Verdict::SERVING];
        let isolated = rounds.map(|verdict| tracker.step(verdict).is_isolated());
        assert_eq!(isolated, [false, false, false, false, false, true, false]);
    }
}
