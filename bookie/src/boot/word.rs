//! What a booting bookie tells the quorum about its disks (R15, R16). Pure.

use tidemill_storage::BootReport;
use tidemill_types::{BookieId, BookieState, Incarnation, Member, meta::BookieSpec};

tidemill_types::safety_rules! {
    /// Switches for negative tests.
    pub struct BootRules {
        /// Limbo is on the disks too: the quorum forgets it with a uuid that is declared lost.
        pub limbo_outlives_lost: bool = true,
        /// A boot that was cut off may have been told of a loss that only the positions showed, and has replaced those since.
        pub cut_off_may_be_loss: bool = true,
        /// The bookie compares its disks with what the quorum knows of them before it tells of its boot. It may have to tell twice, and the
        /// uuid may be declared lost in between: the quorum knows only the new positions by then.
        pub compares_first: bool = true,
    }
}

/// What the quorum is told in step 3. `known`: the bookie as the quorum knew it before, without a session.
#[must_use]
pub fn spec(
    report: &BootReport,
    name: &str,
    incarnation: Incarnation,
    known: Option<&Member>,
    rules: BootRules,
) -> BookieSpec {
    let mut spec = BookieSpec {
        // A uuid whose first boot never came to its fourth step has served nothing: it is as good as fresh.
        cluster: report.incarnation.and(report.cluster),
        id: report.bookie,
        name: name.to_owned(),
        last_incarnation: report.incarnation,
        incarnation,
        lanes: report.positions.clone(),
        found_loss: report.found_loss() || (rules.limbo_outlives_lost && report.limbo),
    };
    if let Some(m) = known {
        // A quorum that was restored from a backup has no incarnation to compare with.
        if m.incarnation == Incarnation::NEVER
            && m.pending_incarnation.is_none()
            && m.state != BookieState::Lost
        {
            spec.last_incarnation = None;
        }
        let cut_off = m.state == BookieState::Lost && report.pending.is_some();
        let differs = m.state == BookieState::Limbo || m.lost_something(&spec);
        spec.found_loss |= (rules.cut_off_may_be_loss && cut_off) || (rules.compares_first && differs);
    }
    spec
}

/// Whether the quorum will never let this boot open a session: the uuid was declared lost since it was announced.
#[must_use]
pub fn forgotten(members: &[Member], bookie: BookieId, incarnation: Incarnation) -> bool {
    let known = members.iter().find(|m| m.id == bookie);
    known.is_some_and(|m| m.state == BookieState::Lost && m.pending_incarnation != Some(incarnation))
}
