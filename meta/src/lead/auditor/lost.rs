//! Which bookies are given up (metadata, Members). Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_metadata::State;
use tidemill_placement::{Domain, Location};
use tidemill_types::{BookieId, BookieState, Member, MemberRole};

/// Since when bookies have no session, as this leader saw it in its term: later than in truth, which is safe.
#[derive(Debug, Default)]
pub(super) struct Away(BTreeMap<BookieId, Duration>);

impl Away {
    /// Notes who is away now.
    pub(super) fn see(&mut self, state: &State, now: Duration) {
        let away: BTreeSet<BookieId> = state.members().filter(|m| is_away(m)).map(|m| m.id).collect();
        self.0.retain(|b, _| away.contains(b));
        for b in away {
            self.0.entry(b).or_insert(now);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The bookies that have been away for less than this time.
    pub(super) fn within(&self, time: Duration, now: Duration) -> Vec<BookieId> {
        self.0.keys().copied().filter(|bookie| !self.longer(*bookie, time, now)).collect()
    }

    /// Whether a bookie has been away for so long.
    pub(super) fn longer(&self, bookie: BookieId, than: Duration, now: Duration) -> bool {
        self.0.get(&bookie).is_some_and(|since| now.saturating_sub(*since) >= than)
    }

    /// Bookies to be declared lost: away for `after`, and nothing else is missing outside of one bookie, node or zone. More
    /// than that looks like something that a person should judge: a cut network, a power failure.
    pub(super) fn lost(&self, state: &State, after: Duration, now: Duration) -> Vec<BookieId> {
        let missing: Vec<&Member> =
            state.members().filter(|m| is_away(m) || (is_lost(m) && state.named_count(m.id) > 0)).collect();
        let locations: Vec<Location<'_>> = missing.iter().map(|m| Location::from(*m)).collect();
        let holds_all = |domain: Domain| {
            locations.first().is_some_and(|first| domain.shared(*first, &locations) == locations.len())
        };
        // If no bookie runs on another node, there is nothing to repair from.
        let is_one_node = holds_all(Domain::Node)
            && state.members().any(|m| {
                m.role == MemberRole::Bookie
                    && m.session.is_some()
                    && Domain::Node.shared(m.into(), &locations) == 0
            });
        if missing.len() > 1 && !is_one_node && !holds_all(Domain::Zone) {
            return Vec::new();
        }
        missing.iter().filter(|m| is_away(m) && self.longer(m.id, after, now)).map(|m| m.id).collect()
    }
}

fn is_lost(m: &Member) -> bool {
    m.role == MemberRole::Bookie && m.state == BookieState::Lost
}

fn is_away(m: &Member) -> bool {
    m.role == MemberRole::Bookie
        && m.session.is_none()
        && !matches!(m.state, BookieState::Lost | BookieState::Retired)
}
