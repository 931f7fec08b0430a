//! The message groups of a FIFO queue.

use std::collections::{BTreeMap, btree_map::Entry};

use roaring::RoaringTreemap;

use crate::offset_list::OffsetList;

/// The memory of one group in both trees, without its further offsets.
const GROUP_BYTES: u64 = 160;

/// Each group's offsets in order. Only a group's first message, its head, can be mapped back to the group, which keeps the
/// cost at a few bytes for each message. Other messages that leave stay listed until they reach the front.
#[derive(Clone, Debug, Default)]
pub(crate) struct Groups {
    groups: BTreeMap<u64, Group>,
    heads: BTreeMap<u64, u64>,
    /// The memory of all lists of offsets.
    list_bytes: u64,
}

#[derive(Clone, Debug)]
struct Group {
    offsets: OffsetList,
    leases: u32,
}

impl Groups {
    /// Appends a message, and returns whether it is the head.
    pub(crate) fn push(&mut self, id: u64, offset: u64) -> bool {
        match self.groups.entry(id) {
            Entry::Vacant(entry) => {
                entry.insert(Group { offsets: OffsetList::new(offset), leases: 0 });
                self.heads.insert(offset, id);
                true
            }
            Entry::Occupied(entry) => {
                let offsets = &mut entry.into_mut().offsets;
                self.list_bytes -= offsets.memory();
                offsets.push(offset);
                self.list_bytes += offsets.memory();
                false
            }
        }
    }

    /// Call after `offset` has left `live`. Returns the group's new head if it was the old one.
    pub(crate) fn removed(&mut self, offset: u64, live: &RoaringTreemap) -> Option<u64> {
        let id = self.heads.remove(&offset)?;
        let offsets = &mut self.groups.get_mut(&id)?.offsets;
        self.list_bytes -= offsets.memory();
        let head = std::iter::from_fn(|| offsets.advance()).find(|next| live.contains(*next));
        match head {
            Some(head) => {
                self.list_bytes += offsets.memory();
                self.heads.insert(head, id);
            }
            None => drop(self.groups.remove(&id)),
        }
        head
    }

    /// Counts a lease that begins or ends, and returns the group's head.
    pub(crate) fn count_lease(&mut self, id: u64, begins: bool) -> Option<u64> {
        let group = self.groups.get_mut(&id)?;
        group.leases = if begins { group.leases + 1 } else { group.leases.saturating_sub(1) };
        Some(group.offsets.first())
    }

    /// The number of leases in the group that `offset` is the head of.
    pub(crate) fn leases_of_head(&self, offset: u64) -> Option<u32> {
        Some(self.groups.get(self.heads.get(&offset)?)?.leases)
    }

    /// The ID and the listed offsets of the group that `offset` is the head of.
    pub(crate) fn of_head(&self, offset: u64) -> Option<(u64, &OffsetList)> {
        let id = *self.heads.get(&offset)?;
        Some((id, &self.groups.get(&id)?.offsets))
    }

    pub(crate) fn heads_before(&self, before: u64) -> Vec<u64> {
        self.heads.range(..before).map(|(offset, _)| *offset).collect()
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (u64, &OffsetList)> {
        self.groups.iter().map(|(id, group)| (*id, &group.offsets))
    }

    /// The approximate memory in bytes.
    pub(crate) fn memory(&self) -> u64 {
        GROUP_BYTES * self.groups.len() as u64 + self.list_bytes
    }

    /// The part of [`Self::memory`] for the messages after each head.
    pub(crate) fn list_memory(&self) -> u64 {
        self.list_bytes
    }
}
