//! A member leaves: what it had is free at once, or waits for its instance.

use super::join::TIMEOUTS;
use crate::{Coordinator, Group, GroupError, Leave, MemberId, Now, Outcome, coordinator::Dirty, settle};

impl Coordinator {
    /// Removes a member, or marks a static one as away until its session is over. With a hold, that happens only if it is not resumed.
    ///
    /// # Errors
    /// In the outcome: `UnknownGroup`, `UnknownMember`, `Fenced`, `Invalid`.
    pub fn leave(&mut self, leave: &Leave, now: Now) -> Outcome<()> {
        let id = &leave.member;
        let g = match self.known_mut(&leave.group, id, leave.epoch) {
            Ok(g) => g,
            Err(e) => return Outcome::refused(e),
        };
        let is_static = g.state.members.get(id).is_some_and(|m| m.instance.is_some());
        if leave.comes_back && !is_static {
            return Outcome::refused(GroupError::invalid(
                "comes_back",
                "only for members with an instance id",
            ));
        }
        if let Some(hold) = &leave.hold {
            if !TIMEOUTS.contains(&hold.ms) {
                let (least, most) = TIMEOUTS.into_inner();
                return Outcome::refused(GroupError::invalid(
                    "hold_ms",
                    format!("0, or {least} to {most} ms"),
                ));
            }
            return Outcome { effects: self.hold(&leave.group, id, hold, now), answer: Ok(()) };
        }
        let effects = self.edit(&leave.group, now, |g, dirty| {
            if leave.comes_back {
                reserve(g, id, dirty);
            } else {
                settle::remove(g, id, dirty);
            }
        });
        Outcome { effects, answer: Ok(()) }
    }
}

/// A static member has stopped, and its partitions wait for its instance.
pub(super) fn reserve(g: &mut Group, id: &MemberId, dirty: &mut Dirty) {
    if let Some(m) = g.state.members.get_mut(id) {
        m.away = true;
        dirty.member(id);
        for p in std::mem::take(&mut m.revoking).into_keys() {
            g.owners.remove(&p);
        }
    }
}
