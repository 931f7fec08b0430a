//! The lag and the progress of all groups that this broker coordinates, for lists.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tidemill_broker_base::deadline::Deadline;
use tidemill_types::{GroupName, OFFSETS_TOPIC, PartitionId, TopicId};

use super::{Groups, lag::partition_lag, machine::GroupMachine};

/// Timeout for the coordinators, and then again for the end offsets of their groups' partitions.
const TIMEOUT: Duration = Duration::from_millis(1_250);

/// Brokers send it to each other, so the order of the fields is the format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupFigures {
    /// The group's name.
    pub name: GroupName,
    /// The number of its members.
    pub members: usize,
    /// Whether no rebalance is under way.
    pub settled: bool,
    /// `None` for a topic with a partition whose owner did not respond.
    pub lags: BTreeMap<TopicId, Option<u64>>,
}

/// For each group and topic, the number of committed offsets and their sum.
pub type CommittedSums = BTreeMap<(GroupName, TopicId), (usize, i64)>;

/// A group without its lags, and the committed offset of each partition that it reads.
type Tracked = (GroupFigures, Vec<(PartitionId, Option<i64>)>);

fn tracked(machine: &GroupMachine) -> Vec<Tracked> {
    let mut all = Vec::new();
    for (summary, (name, state)) in machine.groups.list().zip(machine.groups.states()) {
        let partitions = machine.tracked_partitions(name, state).into_iter();
        let offsets = partitions.map(|id| (id, state.offsets.get(&id).map(|c| c.offset))).collect();
        let (members, settled) = (summary.members, summary.settled);
        all.push((GroupFigures { name: summary.name, members, settled, lags: BTreeMap::new() }, offsets));
    }
    all
}

fn committed_sums(machine: &GroupMachine) -> CommittedSums {
    let mut sums = CommittedSums::new();
    for (name, state) in machine.groups.states() {
        for (id, committed) in &state.offsets {
            let (count, sum) = sums.entry((name.clone(), id.topic)).or_default();
            *count += 1;
            *sum = sum.wrapping_add(committed.offset);
        }
    }
    sums
}

impl Groups {
    /// The indexes of the coordinators here that responded, and their groups.
    pub fn figures(&self) -> BoxFuture<'_, (Vec<u32>, Vec<GroupFigures>)> {
        Box::pin(async move {
            let mut handles = self.coordinators.all();
            handles.retain(|(_, handle)| handle.is_serving());
            let (deadline, mut queries) = (Deadline::within(TIMEOUT), Vec::new());
            for (_, handle) in &handles {
                queries.push(handle.query(deadline, tracked));
            }
            let responses = join_all(queries).await;
            let (mut responded, mut groups) = (Vec::new(), Vec::<Tracked>::new());
            for ((index, _), response) in handles.iter().zip(responses) {
                if let Ok(own) = response {
                    responded.push(*index);
                    groups.extend(own);
                }
            }
            let mut ids = BTreeSet::new();
            for (_, offsets) in &groups {
                ids.extend(offsets.iter().map(|(id, _)| *id));
            }
            let ranges = self.log_ranges(ids, TIMEOUT).await;
            let mut figures = Vec::new();
            for (mut group, offsets) in groups {
                let start_at = self.start_of(&group.name);
                for (id, committed) in offsets {
                    let lag = ranges.get(&id).map(|range| partition_lag(committed, start_at, *range));
                    let sum = group.lags.entry(id.topic).or_insert(Some(0));
                    *sum = sum.zip(lag).map(|(sum, lag)| sum + lag.unsigned_abs());
                }
                figures.push(group);
            }
            (responded, figures)
        })
    }

    /// A number that changes whenever a coordinator here stores something, such as a commit.
    pub fn stored_records(&self) -> i64 {
        let Some(topic) = self.metadata.topic_id_of(OFFSETS_TOPIC) else { return 0 };
        let serving = self.coordinators.all().into_iter().filter(|(_, handle)| handle.is_serving());
        let logs = serving.filter_map(|(index, _)| self.ownership.owned().log(PartitionId { topic, index }));
        logs.map(|log| log.high_watermark().0).sum()
    }

    /// The commits of the groups here. Those of a coordinator that does not respond are left out.
    pub fn committed_sums(&self) -> BoxFuture<'_, CommittedSums> {
        Box::pin(async move {
            let (deadline, mut sums) = (Deadline::within(TIMEOUT), CommittedSums::new());
            for (_, handle) in self.coordinators.all() {
                if handle.is_serving()
                    && let Ok(own) = handle.query(deadline, committed_sums).await
                {
                    sums.extend(own);
                }
            }
            sums
        })
    }
}
