//! A paused group keeps its members and assigns them nothing. The pause is part of its configuration.

use tidemill_types::{GroupConfig, GroupName};

use crate::{Coordinator, Group, GroupError, GroupState, Member, MemberId};

/// The setting of a paused group's configuration. A paused queue has the same one.
pub const PAUSED_SETTING: &str = "internal.paused";

/// Whether the group or queue with this configuration is paused.
#[must_use]
pub fn is_paused(config: &GroupConfig) -> bool {
    config.settings.get(PAUSED_SETTING).is_some()
}

impl Group {
    /// Whether its members are to have no partitions.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.config.as_deref().is_some_and(is_paused)
    }

    /// The members that have a partition, including those that they are to release.
    pub fn busy_members(&self) -> impl Iterator<Item = &MemberId> {
        let is_busy = |m: &Member| m.classic.is_some() || !m.assigned.is_empty() || !m.revoking.is_empty();
        self.state.members.iter().filter(move |(_, m)| is_busy(m)).map(|(id, _)| id)
    }

    /// Fails unless no member can commit, so that the offsets may be moved.
    ///
    /// # Errors
    /// `NotEmpty`, or `Releasing` if the group is paused.
    pub fn check_idle(&self) -> Result<(), GroupError> {
        match (self.is_paused(), self.state.members.len(), self.busy_members().count()) {
            (false, 0, _) | (true, _, 0) => Ok(()),
            (false, members, _) => Err(GroupError::NotEmpty { members }),
            (true, _, members) => Err(GroupError::Releasing { members }),
        }
    }
}

impl GroupState {
    /// Whether any member uses one of Kafka's protocols.
    #[must_use]
    pub fn has_kafka_members(&self) -> bool {
        // That is how a member of Kafka's consumer protocol joins. The Rust client counts its attempts, and a stream has an
        // incarnation or is named after its instance.
        let is_kafka = |(id, m): (&MemberId, &Member)| {
            m.classic.is_some()
                || (m.attempt == 0 && m.incarnation == 0 && m.instance.as_deref() != Some(&**id))
        };
        self.members.iter().any(is_kafka)
    }
}

impl Coordinator {
    /// Kafka's consumers keep their position through a rebalance, so a reset during the pause would not reach them.
    pub(crate) fn check_not_paused(&self, name: &GroupName) -> Result<(), GroupError> {
        if self.config_of(name).is_some_and(|config| is_paused(config)) {
            Err(GroupError::Paused)
        } else {
            Ok(())
        }
    }
}
