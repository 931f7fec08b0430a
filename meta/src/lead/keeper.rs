//! Deadlines of sessions on the leader's monotonic clock. Pure: times come in as values.
//!
//! Being late is always safe here: a session that expires late only delays a failover. Being early is not.

use std::{collections::BTreeMap, time::Duration};

use tidemill_types::{MemberId, SessionId};

/// An expiry is proposed again when it did not happen within this time.
const PROPOSE_AGAIN: Duration = Duration::from_secs(1);
/// Sessions that fall silent together get this many more TTLs.
const GRACE_TTLS: u32 = 2;

/// What became of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// The full TTL begins anew.
    Renewed(Duration),
    /// Its expiry was proposed: whether it is live, only the log will tell (M26).
    Expiring,
    /// Not for this term: another check is needed.
    OtherTerm,
    /// The state does not have it: it ended.
    Gone,
}

/// The keeper.
#[derive(Clone, Debug)]
pub(crate) struct Keeper {
    ttl: Duration,
    /// The term that it counts for: the last one in which this member led. What it knows of a term that is over harms
    /// nobody: no check of leadership proves that term any more, and nothing is proposed in it.
    term: Option<u64>,
    sessions: BTreeMap<SessionId, Kept>,
    polled: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Kept {
    member: MemberId,
    deadline: Duration,
    /// When its expiry was proposed last.
    proposed: Option<Duration>,
    /// Since its last renewal, it got a full TTL again after a stall of the leader.
    restarted: bool,
    /// It is in the grace period of sessions that fell silent together.
    spared: bool,
    /// Since its last renewal there was a sign that its process has ended, which explains its silence.
    presumed_dead: bool,
}

impl Kept {
    fn new(member: MemberId, deadline: Duration) -> Self {
        Self { member, deadline, proposed: None, restarted: false, spared: false, presumed_dead: false }
    }
}

impl Keeper {
    pub(crate) fn new(ttl: Duration) -> Self {
        Self { ttl, term: None, sessions: BTreeMap::new(), polled: Duration::ZERO }
    }

    /// Begins a term, unless it has begun: all sessions get a full TTL. The caller has applied all entries up to the first
    /// of this term. False for a term that is over.
    pub(crate) fn lead(
        &mut self,
        term: u64,
        live: impl IntoIterator<Item = (SessionId, MemberId)>,
        now: Duration,
    ) -> bool {
        if self.term == Some(term) {
            return true;
        }
        if self.term.is_some_and(|begun| term < begun) {
            return false;
        }
        self.term = Some(term);
        self.polled = now;
        self.sessions.clear();
        self.adopt(live, now);
        true
    }

    /// A live session asks for a new TTL. The caller has proved its leadership of `term` after the request came.
    pub(crate) fn renew(
        &mut self,
        term: u64,
        session: SessionId,
        member: MemberId,
        now: Duration,
    ) -> Renewal {
        if self.term != Some(term) {
            return Renewal::OtherTerm;
        }
        let deadline = now + self.ttl;
        let kept = self.sessions.entry(session).or_insert(Kept::new(member, deadline));
        if kept.proposed.is_some() {
            return Renewal::Expiring;
        }
        *kept = Kept::new(member, if kept.spared { deadline } else { kept.deadline.max(deadline) });
        Renewal::Renewed(self.ttl)
    }

    /// The sessions whose expiry is to be proposed now; from here on they are renewed no more. `live` is what the state has.
    ///
    /// If [`Self::is_any_overdue`], the caller has just proved its leadership. A long gap between two polls is therefore a time in which
    /// renewals could not be accepted, whether this process was paused or had no majority.
    pub(crate) fn poll(
        &mut self,
        live: impl IntoIterator<Item = (SessionId, MemberId)>,
        is_broker: impl Fn(MemberId) -> bool,
        now: Duration,
    ) -> Vec<(SessionId, MemberId)> {
        if self.term.is_none() {
            return Vec::new();
        }
        let gap = now.saturating_sub(self.polled);
        self.polled = now;
        if gap > self.ttl / 4 {
            self.discount_stall(gap, now);
        }
        self.adopt(live, now);
        self.spare_if_most_are_silent(is_broker, now);
        let mut due = Vec::new();
        for (session, kept) in &mut self.sessions {
            let again = kept.proposed.is_none_or(|at| now.saturating_sub(at) >= PROPOSE_AGAIN);
            if kept.deadline <= now && again {
                kept.proposed = Some(now);
                due.push((*session, kept.member));
            }
        }
        due
    }

    /// Whether a session has missed a renewal, so that the next poll needs proof of leadership.
    pub(crate) fn is_any_overdue(&self, now: Duration) -> bool {
        self.sessions.values().any(|kept| kept.spared || kept.deadline <= now + self.ttl * 2 / 3)
    }

    /// Denies the member's session the grace period, unless it is renewed again.
    pub(crate) fn presume_dead(&mut self, member: MemberId, now: Duration) {
        for kept in self.sessions.values_mut().filter(|kept| kept.member == member) {
            kept.presumed_dead = true;
            if std::mem::take(&mut kept.spared) {
                // It was silent for at least half a TTL when it was spared, so this is a full TTL after its last renewal.
                kept.deadline = kept.deadline.min(now + self.ttl / 2);
            }
        }
    }

    /// Number of sessions in the grace period.
    pub(crate) fn spared(&self) -> usize {
        self.sessions.values().filter(|kept| kept.spared).count()
    }

    /// E1: members need time to find the leader again, so the first stall in a silence restarts the TTL. Each further stall counts as a
    /// fifth of a TTL at most, so that a leader that is always slow still expires a dead member.
    fn discount_stall(&mut self, gap: Duration, now: Duration) {
        for kept in self.sessions.values_mut().filter(|kept| kept.proposed.is_none()) {
            let postponed = kept.deadline + gap - self.ttl / 5;
            kept.deadline = match (kept.spared, kept.restarted) {
                (true, _) => postponed,
                (false, true) => postponed.min(now + self.ttl),
                (false, false) => now + self.ttl,
            };
            kept.restarted = true;
        }
    }

    /// E2: when a session is about to expire and most sessions, or most brokers, are silent too, the fault is probably the leader's.
    fn spare_if_most_are_silent(&mut self, is_broker: impl Fn(MemberId) -> bool, now: Duration) {
        let ttl = self.ttl;
        let is_silent = |kept: &Kept| !kept.presumed_dead && (kept.spared || kept.deadline <= now + ttl / 2);
        let may_be_spared = |kept: &Kept| is_silent(kept) && !kept.spared && kept.proposed.is_none();
        if !self.sessions.values().any(|kept| may_be_spared(kept) && kept.deadline <= now) {
            return;
        }
        let most_are_silent = |only_brokers: bool| {
            let group = self.sessions.values().filter(|kept| !only_brokers || is_broker(kept.member));
            let silent = group.clone().filter(|kept| is_silent(kept)).count();
            silent >= 2 && silent * 2 > group.count()
        };
        if most_are_silent(false) || most_are_silent(true) {
            for kept in self.sessions.values_mut().filter(|kept| may_be_spared(kept)) {
                kept.spared = true;
                kept.deadline += ttl * GRACE_TTLS;
            }
        }
    }

    /// Number of sessions.
    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Follows the state: new sessions get a full TTL, ended ones go.
    fn adopt(&mut self, live: impl IntoIterator<Item = (SessionId, MemberId)>, now: Duration) {
        let mut old = std::mem::take(&mut self.sessions);
        for (session, member) in live {
            let kept = old.remove(&session).unwrap_or(Kept::new(member, now + self.ttl));
            self.sessions.insert(session, kept);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(3);

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn live(n: u64) -> Vec<(SessionId, MemberId)> {
        (1..=n).map(|i| (SessionId(i), MemberId(uuid::Uuid::from_u128(u128::from(i))))).collect()
    }

    fn member(i: u64) -> MemberId {
        MemberId(uuid::Uuid::from_u128(u128::from(i)))
    }

    fn is_broker(id: MemberId) -> bool {
        id.0.as_u128() <= 3
    }

    /// Runs `n` sessions for 12 seconds, of which all but `silent` are renewed. Returns when each one was first due.
    fn expiries(k: &mut Keeper, n: u64, silent: impl Fn(u64, u64) -> bool) -> Vec<(u64, u64)> {
        let mut out: Vec<(u64, u64)> = Vec::new();
        for t in (0..12_000).step_by(500) {
            for i in (1..=n).filter(|i| !silent(*i, t)) {
                k.renew(1, SessionId(i), member(i), ms(t));
            }
            for (at, session) in poll_until(k, t, t + 400, n) {
                if out.iter().all(|(_, known)| *known != session) {
                    out.push((at, session));
                }
            }
        }
        out
    }

    fn leading(n: u64) -> Keeper {
        let mut k = Keeper::new(TTL);
        k.lead(1, live(n), ms(0));
        k
    }

    /// Polls every 100 ms up to `to` and returns when which session was due.
    fn poll_until(k: &mut Keeper, from: u64, to: u64, n: u64) -> Vec<(u64, u64)> {
        let mut out = Vec::new();
        for t in (from..=to).step_by(100) {
            out.extend(k.poll(live(n), is_broker, ms(t)).into_iter().map(|(s, _)| (t, s.0)));
        }
        out
    }

    #[test]
    fn expires_after_the_ttl_and_not_before() {
        let mut k = Keeper::new(TTL);
        assert!(k.lead(5, live(2), ms(0)));
        assert_eq!(poll_until(&mut k, 0, 2_000, 2), []);
        assert_eq!(k.renew(5, SessionId(1), member(1), ms(2_000)), Renewal::Renewed(TTL));
        assert_eq!(poll_until(&mut k, 2_100, 3_900, 2), [(3_000, 2)]);
        assert_eq!(poll_until(&mut k, 4_000, 4_000, 2), [(4_000, 2)], "2 once more, after a second");
        assert_eq!(poll_until(&mut k, 4_100, 5_000, 1), [(5_000, 1)]);
    }

    #[test]
    fn e1_a_stall_restarts_the_timeout_once_and_a_slow_leader_still_expires_the_dead() {
        let mut k = leading(1);
        assert!(!k.is_any_overdue(ms(900)) && k.is_any_overdue(ms(1_000)));
        assert_eq!(poll_until(&mut k, 0, 2_900, 1), []);
        assert_eq!(poll_until(&mut k, 8_000, 11_000, 1), [(11_000, 1)]);

        let mut k = leading(1);
        let first_due = (1..20).find(|n| !k.poll(live(1), is_broker, ms(n * 5_000)).is_empty());
        assert_eq!(first_due, Some(6));
    }

    #[test]
    fn e2_a_minority_expires_after_one_ttl_and_a_majority_after_three() {
        assert_eq!(expiries(&mut leading(7), 7, |i, _| i == 1 || i == 7), [(3_000, 1), (3_000, 7)]);
        let most_brokers = expiries(&mut leading(7), 7, |i, _| i <= 2);
        assert_eq!(most_brokers, [(9_000, 1), (9_000, 2)]);
        let most_sessions = expiries(&mut leading(7), 7, |i, _| i >= 4);
        assert_eq!(most_sessions, [(9_000, 4), (9_000, 5), (9_000, 6), (9_000, 7)]);
    }

    #[test]
    fn e2_sessions_that_return_within_the_grace_period_stay_even_if_they_are_the_last() {
        let mut k = leading(7);
        assert_eq!(expiries(&mut k, 7, |i, t| t < 4_000 + i * 500), []);
        assert_eq!(k.spared(), 0);
    }

    #[test]
    fn e2_members_that_are_known_to_have_stopped_get_no_grace_period() {
        let mut k = leading(2);
        k.presume_dead(member(1), ms(0));
        k.presume_dead(member(2), ms(0));
        assert_eq!(poll_until(&mut k, 0, 3_000, 2), [(3_000, 1), (3_000, 2)]);

        let mut k = leading(2);
        assert_eq!(poll_until(&mut k, 0, 4_000, 2), []);
        k.presume_dead(member(2), ms(4_000));
        assert_eq!(poll_until(&mut k, 4_100, 5_500, 2), [(5_500, 2)]);
    }

    #[test]
    fn a_proposed_expiry_is_answered_no_more_and_a_new_term_starts_anew() {
        let mut k = Keeper::new(TTL);
        k.lead(5, live(1), ms(0));
        assert_eq!(poll_until(&mut k, 0, 3_000, 1), [(3_000, 1)]);
        assert_eq!(k.renew(5, SessionId(1), member(1), ms(3_001)), Renewal::Expiring);
        assert_eq!(k.renew(4, SessionId(1), member(1), ms(3_001)), Renewal::OtherTerm);
        assert!(k.lead(5, live(1), ms(3_050)), "it has begun");
        assert_eq!(k.renew(5, SessionId(1), member(1), ms(3_060)), Renewal::Expiring, "and forgets nothing");
        assert!(k.lead(7, live(1), ms(3_100)));
        assert!(!k.lead(5, live(1), ms(3_100)), "a term that is over does not begin again");
        assert_eq!(k.renew(7, SessionId(1), member(1), ms(3_200)), Renewal::Renewed(TTL));
        assert_eq!(poll_until(&mut k, 3_200, 6_100, 1), []);
    }

    #[test]
    fn a_pause_of_the_leader_expires_nobody() {
        let mut k = Keeper::new(TTL);
        k.lead(1, live(1), ms(0));
        assert_eq!(k.poll(live(1), is_broker, ms(100)), []);
        assert_eq!(k.poll(live(1), is_broker, ms(60_000)), []);
        assert_eq!(k.renew(1, SessionId(1), member(1), ms(60_010)), Renewal::Renewed(TTL));
        assert_eq!(k.poll(live(1), is_broker, ms(60_100)), []);
        assert_eq!(poll_until(&mut k, 60_200, 64_000, 0), [], "what the state no longer has is forgotten");
        assert_eq!(k.len(), 0);
    }
}
