//! Offsets that a mirror copies from its source. They never replace what a consumer has committed here.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidemill_types::{GroupName, PartitionId, TopicId};

use crate::{Committed, Coordinator, Effects, Now, log::Record};

/// Why a group is left before the source's offset in a partition. The order of the variants is a format between brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NotCopied {
    /// As far as the coordinator knows, the topic does not follow its source.
    NotMirroring,
    /// The group has members or an unfinished transaction here, or has committed its own offset.
    InUse,
    /// The name belongs to a queue here.
    IsQueue,
    /// The offset's metadata is too long, or the coordinator has too many groups.
    OverLimit,
}

impl Coordinator {
    /// Stores the source's offsets where the group has a copied offset or none, unless the group is in use. An offset that
    /// has not changed causes no record. Returns the partitions in which the group stays behind the source.
    pub fn copy_offsets(
        &mut self,
        name: &GroupName,
        offsets: Vec<(PartitionId, Committed)>,
        now: Now,
    ) -> (Effects, Vec<(PartitionId, NotCopied)>) {
        let state = self.group(name);
        let is_in_use = state.is_some_and(|g| !g.members.is_empty() || !g.staged.is_empty());
        let has_room = self.check_room(name).is_ok();
        let (mut changed, mut behind) = (Vec::new(), Vec::new());
        for (p, source) in offsets {
            let old = state.and_then(|g| g.offsets.get(&p));
            let refusal = if !self.topics.is_mirroring(p.topic) {
                Some(NotCopied::NotMirroring)
            } else if self.check_mode(name).is_err() {
                Some(NotCopied::IsQueue)
            } else if is_in_use || old.is_some_and(|old| !old.copied) {
                Some(NotCopied::InUse)
            } else if !has_room || source.metadata.len() > self.settings.max_metadata {
                Some(NotCopied::OverLimit)
            } else {
                None
            };
            match refusal {
                Some(_) if old.is_some_and(|old| old.offset >= source.offset) => {}
                Some(why) => behind.push((p, why)),
                None if old
                    .is_some_and(|old| old.offset == source.offset && old.metadata == source.metadata) => {}
                // The epoch stays unknown: a client would wait for one that this cluster may never reach.
                None => {
                    changed.push((p, Committed { epoch: 0, commit_ms: now.wall_ms, copied: true, ..source }));
                }
            }
        }
        let mut effects = Effects::default();
        if changed.is_empty() {
            return (effects, behind);
        }
        let (g, _) = self.group_to_write(name, &changed, now, &mut effects.records);
        for (p, c) in changed {
            effects.records.push(Record::offset(name, p, Some(&c)));
            g.state.offsets.insert(p, c);
        }
        (effects, behind)
    }

    /// Flags every group's offsets in these topics as copies, after a mirror has adopted them. Returns `None`, and changes
    /// nothing, until the coordinator knows that they are mirror topics.
    pub fn flag_offsets(&mut self, topics: &BTreeSet<TopicId>) -> Option<Effects> {
        if !topics.iter().all(|topic| self.topics.is_mirrored(*topic)) {
            return None;
        }
        let mut effects = Effects::default();
        for (name, g) in &mut self.groups {
            for (p, c) in g.state.offsets.iter_mut().filter(|(p, c)| !c.copied && topics.contains(&p.topic)) {
                *c = Committed { epoch: 0, order: crate::CommitOrder::default(), copied: true, ..c.clone() };
                effects.records.push(Record::offset(name, *p, Some(&*c)));
            }
        }
        Some(effects)
    }

    /// The offsets that the group has committed here in topics that follow their source.
    #[must_use]
    pub fn own_mirror_offsets(&self, name: &GroupName) -> Vec<(PartitionId, i64)> {
        let offsets = self.group(name).into_iter().flat_map(|g| &g.offsets);
        let own = offsets.filter(|(p, c)| !c.copied && self.topics.is_mirroring(p.topic));
        own.map(|(p, c)| (*p, c.offset)).collect()
    }
}
