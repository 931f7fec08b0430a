//! Which bookies are given up (metadata, Members). Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidemill_metadata::State;
use tidemill_placement::{Domain, Location};
use tidemill_types::{BookieId, BookieState, Member, MemberRole};

/// Since when bookies are unusable, as this leader saw it in its term: later than in truth, which is safe.
#[derive(Debug, Default)]
pub(super) struct Away {
    without_session: BTreeMap<BookieId, Duration>,
    /// Without a session or stalled, so that killing a stalled bookie does not restart its time.
    unusable: BTreeMap<BookieId, Duration>,
}

impl Away {
    /// Notes who is away now.
    pub(super) fn see(&mut self, state: &State, now: Duration) {
        note(&mut self.without_session, state, is_away, now);
        note(&mut self.unusable, state, is_unusable, now);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unusable.is_empty()
    }

    /// The bookies that have been away for less than this time.
    pub(super) fn within(&self, time: Duration, now: Duration) -> Vec<BookieId> {
        self.without_session.keys().copied().filter(|bookie| !self.longer(*bookie, time, now)).collect()
    }

    /// Whether a bookie has been away for so long.
    pub(super) fn longer(&self, bookie: BookieId, than: Duration, now: Duration) -> bool {
        self.without_session.get(&bookie).is_some_and(|since| now.saturating_sub(*since) >= than)
    }

    /// Bookies to be declared lost: away or stalled for `after`, and nothing else is missing outside of one bookie, node or zone.
    /// More than that looks like something that a person should judge: a cut network, a power failure.
    pub(super) fn lost<'a>(&self, state: &'a State, after: Duration, now: Duration) -> Vec<&'a Member> {
        // A stalled bookie is no sign of a cut network, so it does not hold back the repair of one that is away.
        let missing = confined(state, is_unusable).or_else(|| confined(state, is_away)).unwrap_or_default();
        let is_due =
            |m: &&Member| self.unusable.get(&m.id).is_some_and(|since| now.saturating_sub(*since) >= after);
        missing.into_iter().filter(is_due).collect()
    }
}

/// Keeps the time since which each bookie has been missing without a break.
fn note(
    since: &mut BTreeMap<BookieId, Duration>,
    state: &State,
    is_missing: fn(&Member) -> bool,
    now: Duration,
) {
    let missing: BTreeSet<BookieId> = state.members().filter(|m| is_missing(m)).map(|m| m.id).collect();
    since.retain(|bookie, _| missing.contains(bookie));
    for bookie in missing {
        since.entry(bookie).or_insert(now);
    }
}

/// The missing bookies and the lost ones that are not repaired yet, or `None` if they are more than one bookie, node or zone.
fn confined(state: &State, is_missing: fn(&Member) -> bool) -> Option<Vec<&Member>> {
    let missing: Vec<&Member> =
        state.members().filter(|m| is_missing(m) || (is_lost(m) && state.named_count(m.id) > 0)).collect();
    let locations: Vec<Location<'_>> = missing.iter().map(|m| Location::from(*m)).collect();
    let holds_all = |domain: Domain| {
        locations.first().is_some_and(|first| domain.shared(*first, &locations) == locations.len())
    };
    // If no bookie runs on another node, there is nothing to repair from.
    let is_one_node = holds_all(Domain::Node)
        && state.members().any(|m| {
            m.role == MemberRole::Bookie && m.is_working() && Domain::Node.shared(m.into(), &locations) == 0
        });
    let is_confined = missing.len() <= 1 || is_one_node || holds_all(Domain::Zone);
    is_confined.then_some(missing)
}

fn is_lost(m: &Member) -> bool {
    m.role == MemberRole::Bookie && m.state == BookieState::Lost
}

fn is_unusable(m: &Member) -> bool {
    m.role == MemberRole::Bookie
        && !m.is_working()
        && !matches!(m.state, BookieState::Lost | BookieState::Retired)
}

fn is_away(m: &Member) -> bool {
    is_unusable(m) && m.session.is_none()
}
