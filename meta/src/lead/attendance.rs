//! Which brokers keep a stream open to this leader, and who of them is gone. Pure.
//!
//! A broken stream alone proves nothing: connections break under living processes, most of all under a leader that was itself slow. What
//! counts is that nobody listens at the broker's address any more, and the caller finds that out.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::SessionId;

/// Live sessions whose brokers get no partitions.
#[derive(Debug, Default)]
pub(crate) struct Away {
    /// Their processes are gone.
    pub(crate) gone: BTreeSet<SessionId>,
    /// They hand over what they own, and end.
    pub(crate) leaving: BTreeSet<SessionId>,
}

/// The streams of this term.
#[derive(Debug, Default)]
pub(crate) struct Attendance {
    /// Number of the last stream.
    last: u64,
    streams: BTreeMap<SessionId, u64>,
    /// Sessions whose process is gone, with the term in which that was found out. None of them has a stream.
    gone: BTreeMap<SessionId, u64>,
    /// Sessions that said that they leave. There is no way back for them, whoever leads.
    leaving: BTreeSet<SessionId>,
    /// Sessions whose last renewal came through a follower. A refused connection says nothing about them: a firewall refuses too.
    forwarded: BTreeSet<SessionId>,
}

impl Attendance {
    /// A stream begins; its number, and whether its broker was taken for gone. It takes the place of an earlier one of the same session.
    pub(crate) fn begin(&mut self, session: SessionId) -> (u64, bool) {
        self.last += 1;
        self.streams.insert(session, self.last);
        (self.last, self.gone.remove(&session).is_some())
    }

    /// A stream ended, however: true when it was the session's last one.
    pub(crate) fn end(&mut self, session: SessionId, stream: u64) -> bool {
        let last = self.streams.get(&session) == Some(&stream);
        if last {
            self.streams.remove(&session);
        }
        last
    }

    /// Whether the session has a stream.
    pub(crate) fn attends(&self, session: SessionId) -> bool {
        self.streams.contains_key(&session)
    }

    /// How many sessions have one.
    pub(crate) fn len(&self) -> usize {
        self.streams.len()
    }

    /// Nobody listens at the broker's address. False when it attends again, which it can have begun while the address was asked.
    pub(crate) fn is_gone(&mut self, term: u64, session: SessionId) -> bool {
        let gone = !self.attends(session) && !self.forwarded.contains(&session);
        if gone {
            self.gone.insert(session, term);
        }
        gone
    }

    /// Records how a renewal arrived. Returns true if that shows that a broker was wrongly taken for gone.
    pub(crate) fn renewed(&mut self, session: SessionId, forwarded: bool) -> bool {
        if forwarded {
            self.forwarded.insert(session);
        } else {
            self.forwarded.remove(&session);
        }
        forwarded && self.gone.remove(&session).is_some()
    }

    /// A broker begins to stop; true when that is news.
    pub(crate) fn leaves(&mut self, session: SessionId) -> bool {
        self.leaving.insert(session)
    }

    /// The live sessions that are not to be counted on in this term.
    pub(crate) fn away(&mut self, term: u64, is_live: impl Fn(SessionId) -> bool) -> Away {
        self.gone.retain(|session, found| *found == term && is_live(*session));
        self.leaving.retain(|session| is_live(*session));
        self.forwarded.retain(|session| is_live(*session));
        Away { gone: self.gone.keys().copied().collect(), leaving: self.leaving.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_was_replaced_ends_without_meaning() {
        let (mut a, s) = (Attendance::default(), SessionId(7));
        let (first, _) = a.begin(s);
        let (second, _) = a.begin(s);
        assert!(!a.end(s, first), "the broker connected again before the old connection was given up");
        assert!(a.attends(s));
        assert!(a.end(s, second));
        assert!(!a.attends(s) && !a.end(s, second));
    }

    #[test]
    fn whoever_attends_is_not_gone() {
        let (mut a, s) = (Attendance::default(), SessionId(7));
        assert!(a.is_gone(1, s));
        assert_eq!(a.away(1, |_| true).gone, BTreeSet::from([s]));
        assert!(a.begin(s).1, "it is back");
        // The address was asked before it came back, and the answer comes now.
        assert!(!a.is_gone(1, s));
        assert_eq!(a.away(1, |_| true).gone, BTreeSet::new());
    }

    #[test]
    fn a_broker_that_renews_through_a_follower_is_not_gone() {
        let (mut a, s) = (Attendance::default(), SessionId(7));
        assert!(a.is_gone(1, s));
        assert!(!a.renewed(s, false), "a direct renewal may have been sent before the process ended");
        assert!(a.renewed(s, true));
        assert!(!a.is_gone(1, s));
        assert_eq!(a.away(1, |_| true).gone, BTreeSet::new());
        a.renewed(s, false);
        assert!(a.is_gone(1, s));
    }

    #[test]
    fn whoever_leaves_is_away_until_the_session_ends() {
        let (mut a, s) = (Attendance::default(), SessionId(7));
        assert!(a.leaves(s) && !a.leaves(s));
        assert_eq!(a.away(1, |_| true).leaving, BTreeSet::from([s]));
        assert_eq!(a.away(1, |_| false).leaving, BTreeSet::new());
    }

    #[test]
    fn the_next_leader_and_the_end_of_a_session_begin_anew() {
        let (mut a, s) = (Attendance::default(), SessionId(7));
        for (term, live) in [(2, true), (1, false)] {
            assert!(a.is_gone(1, s));
            assert_eq!(a.away(term, |_| live).gone, BTreeSet::new());
            assert_eq!(a.away(1, |_| true).gone, BTreeSet::new());
        }
    }
}
