//! Members in different zones, owners that move between these, and the swaps with which the group follows them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_group::{Now, OwnerZones};
use tidemill_types::TopicId;

use super::{
    scope::GroupScope,
    world::{MEMBERS, NOW, World},
};

/// The zone of each member.
const ZONES: [&str; MEMBERS] = ["east", "west"];
/// Longer than a group waits for its members and owners to settle.
const SETTLED: Duration = Duration::from_hours(1);

/// What has happened so far in a world with zones.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Zones {
    pub(super) owner_moves: u8,
    pub(super) repairs: u8,
    /// Partition 0 is owned in the zone of this member, and the others follow in turn.
    first: usize,
}

impl Zones {
    /// The member in whose zone the partition is owned.
    fn local_member(self, partition: u32) -> usize {
        (self.first + partition as usize) % MEMBERS
    }
}

impl World {
    /// Both members read in their own zones, and then the owners change places.
    pub(super) fn begin_with_zones(&mut self, scope: &GroupScope) {
        self.zones = Some(Zones::default());
        self.announce_owners(scope);
        self.settle();
        self.zones = Some(Zones { first: 1, ..Zones::default() });
        self.announce_owners(scope);
    }

    pub(super) fn zone_of(&self, m: usize) -> Option<String> {
        self.zones.map(|_| ZONES[m].to_owned())
    }

    /// Tells the coordinator where the owners are.
    pub(super) fn announce_owners(&mut self, scope: &GroupScope) {
        let Some(zones) = self.zones else { return };
        let owners = (0..scope.partitions).map(|p| Some(ZONES[zones.local_member(p)].into())).collect();
        self.coordinator.set_owner_zones(Arc::new(OwnerZones(BTreeMap::from([(TopicId(1), owners)]))), NOW);
    }

    pub(super) fn move_owners(&mut self, scope: &GroupScope) {
        if let Some(zones) = &mut self.zones {
            zones.owner_moves += 1;
            zones.first = (zones.first + 1) % MEMBERS;
        }
        self.announce_owners(scope);
    }

    pub(super) fn repair(&mut self) {
        if let Some(zones) = &mut self.zones {
            zones.repairs += 1;
            self.coordinator.repair_zones(Now { mono: SETTLED * u32::from(zones.repairs), ..NOW });
        }
    }

    /// Invariant Z, for a group that is at rest.
    pub(super) fn becomes_local(mut self, scope: &GroupScope) -> Result<(), String> {
        let Some(zones) = self.zones else { return Ok(()) };
        self.repair();
        self.settle();
        for (m, member) in self.members.iter().enumerate() {
            let held: Vec<u32> = member.holding.keys().map(|p| p.index).collect();
            if !(0..scope.partitions).filter(|p| zones.local_member(*p) == m).eq(held.iter().copied()) {
                return Err(format!("Z: in the end m{m} holds {held:?}, with the owners of {zones:?}"));
            }
        }
        Ok(())
    }
}
