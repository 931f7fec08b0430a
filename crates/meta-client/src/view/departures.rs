//! The brokers that have recently lost their sessions. Pure.
//!
//! The quorum does not store when a session ended, so each mirror learns it from the events. A broker that starts has missed the
//! earlier ones. Every mirror therefore forgets them at that event, and all brokers keep the same list.

use tidemill_types::{Member, MemberId, MemberRole};

/// How long a broker that is down is expected back, in ms. It covers the replacement of a node, and bounds the time for which a
/// cluster that was scaled in looks incomplete.
const EXPECTED_BACK_MS: i64 = 10 * 60 * 1_000;

/// Each broker at most once, with the quorum's time at the end of its session. The latest is last.
#[derive(Clone, Debug, Default)]
pub(super) struct Departures(Vec<(MemberId, i64)>);

impl Departures {
    /// Notes that a member's record has changed from `old` to `new`.
    pub(super) fn observe(&mut self, old: Option<&Member>, new: &Member, wall_ms: i64) {
        if new.role != MemberRole::Broker || new.session == old.and_then(|old| old.session) {
            return;
        }
        if new.session.is_some() {
            // Its own entry stays, because it serves no client until it has published its addresses.
            self.0.retain(|(broker, _)| *broker == new.id);
        } else {
            self.0.retain(|(broker, _)| *broker != new.id);
            self.0.push((new.id, wall_ms));
        }
    }

    /// The latest comes first.
    pub(super) fn recent(&self, wall_ms: i64) -> impl Iterator<Item = MemberId> {
        let recent =
            self.0.iter().rev().take_while(move |(_, at_ms)| (wall_ms - at_ms).abs() < EXPECTED_BACK_MS);
        recent.map(|(broker, _)| *broker)
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{
        BookieState, Endpoint, Incarnation, Revision, SessionId,
        meta::{Change, MetaView, Watched},
    };

    use super::*;
    use crate::MetaTable;

    fn broker(n: u128, session: Option<u64>) -> Change {
        Change::Member(Member {
            id: MemberId(uuid::Uuid::from_u128(n)),
            role: MemberRole::Broker,
            name: n.to_string(),
            incarnation: Incarnation(1),
            pending_incarnation: None,
            endpoint: Endpoint { host: "127.0.0.1".into(), port: 1 },
            zone: String::new(),
            node: String::new(),
            state: BookieState::Rw,
            limbo_count: 0,
            session: session.map(SessionId),
            lanes: Vec::new(),
            free_bytes: 0,
            restarting: false,
            stalled: false,
        })
    }

    fn apply(table: &mut MetaTable, changes: Vec<Change>) {
        assert!(table.apply(&Watched { revision: Revision(table.revision().0 + 1), changes }));
    }

    fn three_brokers() -> MetaTable {
        let mut table = MetaTable::default();
        apply(&mut table, vec![broker(1, Some(1)), broker(2, Some(2)), broker(3, Some(3))]);
        table
    }

    /// The table of a mirror that starts now.
    fn view_of(table: &MetaTable) -> MetaTable {
        let members = table.members().map(|member| Member::clone(member)).collect();
        let (revision, wall_ms) = (table.revision(), table.wall_ms());
        MetaTable::from_view(vec![MetaView { revision, wall_ms, members, ..Default::default() }], Vec::new())
    }

    fn departed(table: &MetaTable) -> Vec<&str> {
        table.departed_brokers().map(|member| member.name.as_str()).collect()
    }

    #[test]
    fn a_broker_is_expected_back_for_a_limited_time() {
        let mut table = three_brokers();
        apply(&mut table, vec![broker(1, None), Change::Time(1), broker(3, None), broker(1, None)]);
        assert_eq!(departed(&table), ["3", "1"]);
        apply(&mut table, vec![Change::Time(EXPECTED_BACK_MS)]);
        assert_eq!(departed(&table), ["3"]);
        apply(&mut table, vec![Change::Time(EXPECTED_BACK_MS + 1)]);
        assert_eq!(departed(&table), [""; 0]);
    }

    #[test]
    fn a_broker_that_starts_agrees_with_the_others() {
        let mut old = three_brokers();
        apply(&mut old, vec![broker(1, None)]);
        let mut new = view_of(&old);
        for table in [&mut old, &mut new] {
            apply(table, vec![broker(4, Some(4)), broker(2, None)]);
            assert_eq!(departed(table), ["2"]);
        }
    }

    #[test]
    fn a_new_view_keeps_departures_and_finds_those_that_were_missed() {
        let mut current = three_brokers();
        apply(&mut current, vec![broker(3, None)]);
        let behind = current.clone();
        apply(&mut current, vec![broker(1, None)]);
        let mut reloaded = view_of(&current);
        reloaded.continue_from(&behind);
        assert_eq!(departed(&reloaded), ["1", "3"]);
    }
}
