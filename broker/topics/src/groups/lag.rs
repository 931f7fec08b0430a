//! Consumer group lag, and the metrics that export it for each group, topic and partition, and the stall of each group.
//!
//! `group-lag-series` limits the number of series. Groups are taken in order of name, so that the choice is stable, and the
//! partitions that are left out are counted.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidemill_broker_base::{
    access::RequestContext, api::StuckApplication, deadline::Deadline, metrics::lag::LagLabels,
};
use tidemill_partition_log::OFFSETS_GIVEN_UP;
use tidemill_types::{GroupName, Offset, PartitionId, StartAt, TopicId};

use super::{
    Groups,
    machine::GroupMachine,
    readers::Readers,
    stalls::Sample,
    waits::{Place, Wait},
};

/// How often the metric is updated.
const INTERVAL: Duration = Duration::from_secs(15);
/// Timeout for one coordinator, and for the end offsets of all partitions.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A partition of a group.
type Key = (GroupName, PartitionId);

/// The lag of each group in each of its topics. The key has the form that the history of backlogs uses.
pub(crate) type TopicLags = BTreeMap<(GroupName, Option<TopicId>), u64>;

/// The lags of each group by partition.
pub(super) type PartitionLags = BTreeMap<GroupName, Vec<(PartitionId, u64)>>;

/// Updates the metric for the groups that this broker coordinates, until it stops.
pub async fn watch(groups: Arc<Groups>) {
    groups.node.background().task("lag of consumer groups").every(INTERVAL).run(|| update(&groups)).await;
}

async fn update(groups: &Groups) {
    groups.stalls.lock().prune();
    groups.dead_letters().prune_counts().await;
    let most = usize::try_from(groups.node.config().group_lag_series).unwrap_or(usize::MAX);
    groups.export_pauses(most);
    if most == 0 {
        return;
    }
    let mut committed: BTreeMap<Key, Sample> = BTreeMap::new();
    let mut omitted = 0;
    for (_, handle) in groups.coordinators.all().into_iter().filter(|(_, h)| h.is_serving()) {
        let found = handle.query(Deadline::within(TIMEOUT), move |m| first_offsets(m, most)).await;
        // The coordinator is moving. Its new owner exports these groups.
        let Ok((offsets, more)) = found else { continue };
        omitted += more;
        committed.extend(offsets);
        while committed.len() > most {
            committed.pop_last();
            omitted += 1;
        }
    }
    let ranges = groups.log_ranges(committed.keys().map(|(_, p)| *p).collect(), TIMEOUT).await;
    update_stalls(groups, &committed, &ranges);
    let mut sums = BTreeMap::<_, Option<u64>>::new();
    let mut by_partition = PartitionLags::new();
    // The limit may have cut off some partitions of the last group.
    let partial = committed.keys().next_back().filter(|_| omitted > 0).map(|(group, _)| group);
    for ((group, p), sample) in committed.iter().filter(|((group, _), _)| Some(group) != partial) {
        let lag = ranges.get(p).map(|range| partition_lag(sample.committed, groups.start_of(group), *range));
        let sum = sums.entry((group.clone(), Some(p.topic))).or_insert(Some(0));
        *sum = sum.zip(lag).map(|(sum, lag)| sum + lag.unsigned_abs());
        by_partition.entry(group.clone()).or_default().extend(lag.map(|lag| (*p, lag.unsigned_abs())));
    }
    {
        let [older, newer] = &mut *groups.partition_lags.lock();
        *older = std::mem::replace(newer, by_partition);
    }
    *groups.latest_lags.lock() = sums.into_iter().filter_map(|(key, sum)| Some((key, sum?))).collect();
    // A partition whose owner did not respond has no series: a wrong figure is worse than none.
    let series = committed.into_iter().filter_map(|((group, p), sample)| {
        let (range, topic) = (ranges.get(&p)?, groups.metadata.topic_name_of(p.topic)?);
        Some((
            LagLabels { group: group.to_string(), topic, partition: p.index },
            partition_lag(sample.committed, groups.start_of(&group), *range),
        ))
    });
    groups.node.metrics().lag.replace(series.collect(), omitted);
    Box::pin(super::retention::check(groups, ranges)).await;
}

fn find_waits(
    groups: &Groups,
    samples: &BTreeMap<Key, Sample>,
    ranges: &BTreeMap<PartitionId, (Offset, Offset)>,
) -> BTreeMap<GroupName, Wait> {
    let mut places = BTreeMap::<&GroupName, BTreeMap<PartitionId, Place>>::new();
    for ((group, p), sample) in samples {
        places.entry(group).or_default().insert(*p, (*sample, ranges.get(p).copied()));
    }
    places.into_iter().map(|(group, places)| (group.clone(), Wait::of(groups, group, &places))).collect()
}

fn update_stalls(
    groups: &Groups,
    samples: &BTreeMap<Key, Sample>,
    ranges: &BTreeMap<PartitionId, (Offset, Offset)>,
) {
    let waits = find_waits(groups, samples, ranges);
    groups.waits.replace(&waits);
    // The longest stall and the most failures among each group's partitions.
    let mut worst = BTreeMap::<&GroupName, (u64, u64)>::new();
    for ((group, p), sample) in samples {
        let Some(range) = ranges.get(p) else { continue };
        let lag = partition_lag(sample.committed, groups.start_of(group), *range);
        let sample = waits.get(group).map_or(*sample, |wait| wait.excuse(*p, *sample));
        let stalled = groups.stalls.lock().observe(group, *p, sample, lag);
        let (stuck_ms, failures) = worst.entry(group).or_default();
        *stuck_ms = stalled.stuck_ms.max(*stuck_ms);
        *failures = if sample.is_read { sample.failures.max(*failures) } else { *failures };
    }
    let (mut stuck, mut seconds) = (Vec::new(), BTreeMap::new());
    for (group, (stuck_ms, failures)) in worst {
        stuck.extend(StuckApplication::of(group.as_str(), false, stuck_ms, failures));
        seconds.insert(
            group.to_string(),
            ((stuck_ms / 1_000).cast_signed(), i64::try_from(failures).unwrap_or(i64::MAX)),
        );
    }
    *groups.stuck.lock() = stuck;
    groups.node.metrics().lag.replace_stalls(seconds);
}

impl Groups {
    /// The groups here that were stuck at the last update of the metric.
    pub fn stuck(&self) -> Vec<StuckApplication> {
        self.stuck.lock().clone()
    }

    /// The start and the end of each of these partitions whose owner responds in time.
    pub(super) async fn log_ranges(
        &self,
        ids: BTreeSet<PartitionId>,
        timeout: Duration,
    ) -> BTreeMap<PartitionId, (Offset, Offset)> {
        let ids = Vec::from_iter(ids);
        let found =
            self.reads.partition_ranges(&RequestContext::system(Deadline::within(timeout)), &ids).await;
        ids.into_iter().zip(found).filter_map(|(id, range)| Some((id, range.ok()?))).collect()
    }

    /// The lags that were known at the last update of the metric.
    pub fn latest_lags(&self) -> TopicLags {
        self.latest_lags.lock().clone()
    }

    /// A group's lags at the update before the last one, or at the last one if the group is newer.
    pub fn earlier_lags(&self, group: &GroupName) -> Vec<(PartitionId, u64)> {
        self.partition_lags.lock().iter().find_map(|lags| lags.get(group)).cloned().unwrap_or_default()
    }

    /// Where a group is configured to start in a partition without a commit.
    pub(super) fn start_of(&self, group: &GroupName) -> Option<StartAt> {
        self.metadata.mirror().table().group(group).and_then(|g| g.config.start_at)
    }
}

/// A group's unread records in a partition. Without a commit that is the whole log, unless the group starts at its end.
pub(super) fn partition_lag(
    committed: Option<i64>,
    start_at: Option<StartAt>,
    (start, end): (Offset, Offset),
) -> i64 {
    match committed {
        None if start_at == Some(StartAt::Latest) => 0,
        _ => lag(committed.unwrap_or(start.0), start.0, end.0),
    }
}

/// The number of records after a committed offset, in a log from `start` to `end`. Trimmed records do not count, and neither do
/// the offsets that a forced close skips. That gap always has the same size, larger than any partition, so it is recognised
/// without reading the chain. If the group had read some of the lost records, its lag is understated by that many.
pub(super) fn lag(committed: i64, start: i64, end: i64) -> i64 {
    let offsets = (end - committed.max(start)).max(0);
    let given_up = offsets.saturating_add(OFFSETS_GIVEN_UP / 2) / OFFSETS_GIVEN_UP;
    (offsets - given_up * OFFSETS_GIVEN_UP).max(0)
}

/// The first `most` tracked partitions in order of group, each with its state, and how many more there are.
fn first_offsets(machine: &GroupMachine, most: usize) -> (Vec<(Key, Sample)>, usize) {
    let (mut first, mut more) = (Vec::new(), 0);
    for (name, state) in machine.groups.states() {
        let (tracked, room) = (machine.tracked_partitions(name, state), most - first.len());
        more += tracked.len().saturating_sub(room);
        if room > 0 {
            let readers = Readers::of(state, machine.groups.reports(name));
            first.extend(tracked.into_iter().take(room).map(|p| ((name.clone(), p), readers.sample(p))));
        }
    }
    (first, more)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_trimmed_is_not_behind() {
        assert_eq!(lag(5, 0, 9), 4);
        assert_eq!(lag(5, 7, 9), 2);
        assert_eq!(lag(9, 0, 9), 0);
        assert_eq!(lag(12, 0, 9), 0);
    }

    #[test]
    fn what_was_given_up_is_not_behind() {
        let gap = OFFSETS_GIVEN_UP;
        assert_eq!(lag(5, 0, 9 + gap), 4);
        assert_eq!(lag(5, 0, 9 + 3 * gap), 4);
        assert_eq!(lag(9, 0, 9 + gap), 0, "at the gap");
        assert_eq!(lag(9 + gap, 0, 12 + gap), 3, "behind it");
        // It had read ten records that are lost, and thirty follow.
        assert_eq!(lag(19, 0, 9 + gap + 30), 20);
        assert_eq!(lag(19, 0, 9 + gap), 0);
    }
}
