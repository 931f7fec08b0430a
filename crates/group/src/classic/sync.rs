//! `SyncGroup`.

use super::{
    ClassicError, Identity, Phase, SyncRequest, Synced,
    members::MAX_GROUP_BYTES,
    rebalance::{self, WAITING, phase},
};
use crate::{Coordinator, GroupError, Now, Outcome};

/// What one partition of an assignment takes in a member's record, in bytes.
const PARTITION_BYTES: usize = 24;

impl Coordinator {
    /// Stores the assignments if the request is the leader's. The response is [`Self::synced`].
    ///
    /// # Errors
    /// In the outcome: `Classic`, `UnknownMember`, `TooMany`.
    pub fn classic_sync(&mut self, sync: SyncRequest, now: Now) -> Outcome<()> {
        let assigns = match self.check_sync(&sync) {
            Ok(assigns) => assigns,
            Err(e) => return Outcome::refused(e),
        };
        let SyncRequest { who, mut assignments, .. } = sync;
        let effects = self.edit(&who.group, now, |g, dirty| {
            if let (Some(m), Some(alive)) = (g.state.members.get(&who.member), g.alive.get_mut(&who.member)) {
                let waits = phase(&g.state) == Phase::Completing;
                alive.expires = if waits { WAITING } else { rebalance::session_end(m, now) };
            }
            if !assigns {
                return;
            }
            for (id, m) in &mut g.state.members {
                let assigned = assignments.remove(id).unwrap_or_default();
                m.assigned = assigned.partitions.iter().map(|p| (*p, m.epoch)).collect();
                m.target = assigned.partitions;
                if let Some(classic) = &mut m.classic {
                    classic.assignment = assigned.bytes;
                }
                dirty.member(id);
            }
            rebalance::enter(g, Phase::Stable, dirty);
        });
        Outcome { effects, answer: Ok(()) }
    }

    /// The response to a member's sync in `generation`, or `None` while the group waits for its leader.
    #[must_use]
    pub fn synced(&self, who: &Identity, generation: u64) -> Option<Result<Synced, GroupError>> {
        let (state, group, member) = match self.classic_member(who) {
            Ok(found) => found,
            Err(e) => return Some(Err(e)),
        };
        match (group.phase, state.epoch == generation) {
            (Phase::Completing, true) => None,
            (Phase::Stable, true) => {
                Some(Ok(Synced { group: group.clone(), assignment: member.assignment.clone() }))
            }
            _ => Some(Err(ClassicError::RebalanceInProgress.into())),
        }
    }

    /// Returns whether the request sets the assignments.
    fn check_sync(&self, sync: &SyncRequest) -> Result<bool, GroupError> {
        let group = self.in_generation(&sync.who, sync.generation)?;
        let differs = |given: &Option<String>, own: &String| given.as_ref().is_some_and(|given| given != own);
        if differs(&sync.protocol_type, &group.protocol_type) || differs(&sync.protocol, &group.protocol) {
            return Err(ClassicError::InconsistentProtocol.into());
        }
        if group.phase == Phase::Preparing {
            return Err(ClassicError::RebalanceInProgress.into());
        }
        let size: usize =
            sync.assignments.values().map(|a| a.bytes.len() + a.partitions.len() * PARTITION_BYTES).sum();
        if size > MAX_GROUP_BYTES {
            return Err(GroupError::TooMany {
                what: "bytes of assignments in a group",
                max: MAX_GROUP_BYTES,
            });
        }
        Ok(group.phase == Phase::Completing && *sync.who.member == *group.leader)
    }
}
