//! The message groups of a FIFO queue.

use std::collections::{BTreeMap, VecDeque};

use roaring::RoaringTreemap;

/// Each group's offsets in order. Only a group's first message, its head, can be mapped back to the group, which keeps the
/// cost at eight bytes for each message. Other messages that leave stay listed until they reach the front.
#[derive(Clone, Debug, Default)]
pub(crate) struct Groups {
    groups: BTreeMap<u64, Group>,
    heads: BTreeMap<u64, u64>,
}

#[derive(Clone, Debug, Default)]
struct Group {
    offsets: VecDeque<u64>,
    leases: u32,
}

impl Groups {
    /// Appends a message, and returns whether it is the head.
    pub(crate) fn push(&mut self, id: u64, offset: u64) -> bool {
        let offsets = &mut self.groups.entry(id).or_default().offsets;
        if offsets.len() == offsets.capacity() {
            // Doubling could waste as much memory as a large backlog needs.
            offsets.reserve_exact(offsets.len() / 4 + 4);
        }
        offsets.push_back(offset);
        let is_head = offsets.len() == 1;
        if is_head {
            self.heads.insert(offset, id);
        }
        is_head
    }

    /// Call after `offset` has left `live`. Returns the group's new head if it was the old one.
    pub(crate) fn removed(&mut self, offset: u64, live: &RoaringTreemap) -> Option<u64> {
        let id = self.heads.remove(&offset)?;
        let offsets = &mut self.groups.get_mut(&id)?.offsets;
        while offsets.front().is_some_and(|first| !live.contains(*first)) {
            offsets.pop_front();
        }
        if offsets.len() < offsets.capacity() / 4 {
            offsets.shrink_to(2 * offsets.len());
        }
        let head = offsets.front().copied();
        match head {
            Some(head) => drop(self.heads.insert(head, id)),
            None => drop(self.groups.remove(&id)),
        }
        head
    }

    /// Counts a lease that begins or ends, and returns the group's head.
    pub(crate) fn count_lease(&mut self, id: u64, begins: bool) -> Option<u64> {
        let group = self.groups.get_mut(&id)?;
        group.leases = if begins { group.leases + 1 } else { group.leases.saturating_sub(1) };
        group.offsets.front().copied()
    }

    /// The number of leases in the group that `offset` is the head of.
    pub(crate) fn leases_of_head(&self, offset: u64) -> Option<u32> {
        Some(self.groups.get(self.heads.get(&offset)?)?.leases)
    }

    /// The ID and the listed offsets of the group that `offset` is the head of.
    pub(crate) fn of_head(&self, offset: u64) -> Option<(u64, &VecDeque<u64>)> {
        let id = *self.heads.get(&offset)?;
        Some((id, &self.groups.get(&id)?.offsets))
    }

    pub(crate) fn heads_before(&self, before: u64) -> Vec<u64> {
        self.heads.range(..before).map(|(offset, _)| *offset).collect()
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (u64, &VecDeque<u64>)> {
        self.groups.iter().map(|(id, group)| (*id, &group.offsets))
    }
}
