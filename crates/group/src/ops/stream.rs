//! Fast leave: a member whose stream breaks is removed after a short grace period instead of its session timeout.
//!
//! None of this is written to the log. A new coordinator therefore knows no stream and gives every member its full session,
//! which is why a failover causes no rebalance.

use tidemill_types::GroupName;

use crate::{Coordinator, MemberId, Now};

/// Identifies one stream of a member at one coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(u64);

impl Coordinator {
    /// Records that a member opened a stream, which replaces any earlier one. `None` if the member is not in the group.
    pub fn stream_opened(&mut self, group: &GroupName, member: &MemberId) -> Option<StreamId> {
        let alive = self.groups.get_mut(group)?.alive.get_mut(member)?;
        self.streams += 1;
        alive.stream = Some(StreamId(self.streams));
        alive.stream
    }

    /// Shortens the session of a member to [`crate::Settings::disconnect_grace`] because its stream broke. A heartbeat
    /// restores the full session. Static members, and streams that were already replaced, are not affected.
    pub fn stream_broke(&mut self, group: &GroupName, member: &MemberId, stream: StreamId, now: Now) {
        let Some(g) = self.groups.get_mut(group) else { return };
        let (Some(m), Some(alive)) = (g.state.members.get(member), g.alive.get_mut(member)) else { return };
        let current = alive.stream == Some(stream) || !self.settings.rules.only_the_current_stream_counts;
        if current && m.instance.is_none() {
            alive.expires = alive.expires.min(now.mono + self.settings.disconnect_grace);
            self.member_changes += 1;
        }
    }
}
