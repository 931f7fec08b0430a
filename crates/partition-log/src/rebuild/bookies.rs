//! B1: which bookies a rebuild needs.

use std::collections::BTreeSet;

use tidemill_metadata::State;
use tidemill_types::{
    BookieId, BookieState, Incarnation, Member, MemberRole,
    rebuild::{MissingBookie, RebuildProgress, RebuildRecord},
};

/// The bookies that can be surveyed.
pub fn live_bookies<'a>(members: impl Iterator<Item = &'a Member>) -> impl Iterator<Item = &'a Member> {
    members.filter(|m| m.role == MemberRole::Bookie && m.session.is_some() && m.state != BookieState::Retired)
}

/// Who has joined, and who has not.
pub(super) struct Attendance {
    /// In order of ID.
    pub(super) live: Vec<BookieId>,
    /// The live bookies that did not join with empty disks.
    pub(super) former: BTreeSet<BookieId>,
    /// The live bookies that may have lost entries.
    pub(super) in_limbo: BTreeSet<BookieId>,
    /// The most bookies that may hold ledgers and are not live.
    pub(super) absent: usize,
    /// The needed bookies that are not live, as far as their IDs are known, and the number of others.
    pub(super) missing: (Vec<MissingBookie>, u32),
    /// The members that are not live, including those that are not needed.
    pub(super) away: Vec<BookieId>,
    joined: u32,
}

impl Attendance {
    /// `named` are the bookies in the headers of the newest ledgers that were created after the backup.
    pub(super) fn of(state: &State, record: &RebuildRecord, named: BTreeSet<BookieId>) -> Self {
        let is_former = |id: &BookieId| !record.empty_bookies.contains(id);
        let live: Vec<&Member> = live_bookies(state.members()).collect();
        let former: Vec<&Member> = live.iter().copied().filter(|m| is_former(&m.id)).collect();
        let joined = u32::try_from(former.len()).unwrap_or(u32::MAX);
        let in_use = state.members().filter(|m| {
            m.role == MemberRole::Bookie && !matches!(m.state, BookieState::Lost | BookieState::Retired)
        });
        let mut away = named;
        away.extend(in_use.map(|m| m.id));
        away.retain(|id| is_former(id) && !live.iter().any(|m| m.id == *id));

        let short = record.expected_bookies.map(|expected| expected.saturating_sub(joined));
        // The restore cleared the incarnations, so such a bookie has joined and stopped again.
        let has_booted = |id: BookieId| {
            state
                .member(id)
                .is_some_and(|m| m.incarnation != Incarnation::NEVER && m.state != BookieState::Lost)
        };
        let describe = |id: &BookieId| MissingBookie {
            id: *id,
            name: state.member(*id).map(|m| m.name.clone()).unwrap_or_default(),
        };
        let was_removed = |b: &MissingBookie| {
            short == Some(0) || former.iter().any(|m| !m.name.is_empty() && m.name == b.name)
        };
        let missing: Vec<MissingBookie> =
            away.iter().map(describe).filter(|b| has_booted(b.id) || !was_removed(b)).collect();
        let booted = missing.iter().filter(|b| has_booted(b.id)).count();
        let unnamed = short.unwrap_or(0).saturating_sub(u32::try_from(missing.len()).unwrap_or(u32::MAX));
        Self {
            in_limbo: live.iter().filter(|m| m.state == BookieState::Limbo).map(|m| m.id).collect(),
            live: live.iter().map(|m| m.id).collect(),
            former: former.iter().map(|m| m.id).collect(),
            absent: short.map_or(missing.len(), |short| booted.max(short as usize)),
            missing: (missing, unnamed),
            away: away.into_iter().filter(|id| state.member(*id).is_some()).collect(),
            joined,
        }
    }

    /// The bookies that the administrator has not agreed to continue without.
    pub(super) fn progress(&self, record: &RebuildRecord) -> RebuildProgress {
        let (waived, (missing, unnamed)) = (&record.waived, &self.missing);
        // A header that was read after the waiver may name one of the unnamed bookies.
        let mut spare = waived.unnamed.saturating_sub(*unnamed);
        let mut is_waived = |bookie: &MissingBookie| {
            if waived.bookies.contains(&bookie.id) {
                return true;
            }
            let was_unnamed = bookie.name.is_empty() && spare > 0;
            spare -= u32::from(was_unnamed);
            was_unnamed
        };
        RebuildProgress {
            joined: self.joined,
            missing: missing.iter().filter(|bookie| !is_waived(bookie)).cloned().collect(),
            unnamed: unnamed.saturating_sub(waived.unnamed),
            ..RebuildProgress::default()
        }
    }
}
