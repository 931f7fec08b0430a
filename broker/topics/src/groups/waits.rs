//! Finds the groups that wait at the marks of a growth, and the partitions that hold them there.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::{GroupName, Offset, PartitionId, TopicControl, TopicId};
use tokio::time::Instant;

use super::{Groups, stalls::Sample};

/// A partition of a group, with the start and the end of its log if its owner has responded.
pub(super) type Place = (Sample, Option<(Offset, Offset)>);

/// Why a group waits. Both collections are empty if it does not.
#[derive(Default)]
pub(super) struct Wait {
    /// The partitions that hold the group, each with its mark if that is stored.
    pub(super) unpassed: BTreeMap<PartitionId, Option<Offset>>,
    /// The partitions whose next records wait for those.
    held: BTreeSet<PartitionId>,
}

/// The topics of these partitions that have marks.
pub(super) fn marked_topics(
    groups: &Groups,
    partitions: impl Iterator<Item = PartitionId>,
) -> Vec<Arc<TopicControl>> {
    let topics: BTreeSet<TopicId> = partitions.map(|id| id.topic).collect();
    let table = groups.metadata.mirror().table();
    topics.iter().filter_map(|topic| table.marked_topics().get(topic).cloned()).collect()
}

impl Wait {
    pub(super) fn of(groups: &Groups, group: &GroupName, places: &BTreeMap<PartitionId, Place>) -> Self {
        let mut wait = Self::default();
        let read = places.iter().filter(|(_, (sample, _))| sample.obeys_marks).map(|(id, _)| *id);
        for control in marked_topics(groups, read) {
            let id = |index: u32| PartitionId { topic: control.topic, index };
            // Nothing is known of a partition that a limit has left out.
            let is_passed = |index: u32, mark: Offset| {
                places.get(&id(index)).is_none_or(|(sample, _)| {
                    groups.has_passed(group, id(index), sample.committed.map(Offset), mark)
                })
            };
            let Some(growth) = control.growths.blocking(Some(group), is_passed) else { continue };
            let mark_of = |index: u32| growth.marks.get(index as usize).copied().flatten();
            let held_before = wait.held.len();
            for (partition, (sample, log)) in places.range(id(0)..=id(u32::MAX)) {
                let limit = mark_of(partition.index).unwrap_or(Offset(0));
                let next = limit.max(Offset(sample.committed.unwrap_or(0)));
                if log.is_some_and(|(start, end)| end > next.max(start)) && is_passed(partition.index, limit)
                {
                    wait.held.insert(*partition);
                }
            }
            if wait.held.len() > held_before {
                wait.unpassed.extend(growth.unpassed(is_passed).map(|index| (id(index), mark_of(index))));
            }
        }
        wait
    }

    /// A member is not stuck in a partition that gives it no records.
    pub(super) fn excuse(&self, id: PartitionId, sample: Sample) -> Sample {
        Sample { is_read: sample.is_read && !self.held.contains(&id), ..sample }
    }
}

/// The groups that waited at the last update of the lag metric, each with the start of its wait and the partitions that held it.
#[derive(Default)]
pub struct Waits(Mutex<BTreeMap<GroupName, (Instant, Vec<PartitionId>)>>);

impl Waits {
    pub(super) fn replace(&self, current: &BTreeMap<GroupName, Wait>) {
        let mut known = self.0.lock();
        let earlier = std::mem::take(&mut *known);
        for (group, wait) in current.iter().filter(|(_, wait)| !wait.unpassed.is_empty()) {
            let since = earlier.get(group).map_or_else(Instant::now, |(since, _)| *since);
            known.insert(group.clone(), (since, wait.unpassed.keys().copied().collect()));
        }
    }

    /// Each group, how long it has waited, and for which partitions.
    pub fn all(&self) -> Vec<(GroupName, Duration, Vec<PartitionId>)> {
        let known = self.0.lock();
        known.iter().map(|(group, (since, ids))| (group.clone(), since.elapsed(), ids.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_lasts_while_every_update_finds_it() {
        let (waits, id) = (Waits::default(), PartitionId { topic: TopicId(1), index: 0 });
        for (is_waiting, seconds) in [(true, Some(1)), (true, Some(2)), (false, None), (true, Some(1))] {
            let mut wait = Wait::default();
            wait.unpassed.extend(is_waiting.then_some((id, None)));
            waits.replace(&BTreeMap::from([(GroupName::new("g").unwrap(), wait)]));
            tokio::time::advance(Duration::from_secs(1)).await;
            assert_eq!(waits.all().first().map(|(_, lasted, _)| lasted.as_secs()), seconds);
        }
    }
}
