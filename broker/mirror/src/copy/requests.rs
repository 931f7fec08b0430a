//! The requests of a round, and their responses by partition.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use tidemill_kafka_wire::{Uuid, messages::*};
use tidemill_partition_log::MirrorPosition;

use super::{partition::Partition, routes::Route};

/// The first version of `Fetch` that names topics by id.
pub(super) const FETCH_BY_ID: i16 = 13;
const READ_COMMITTED: i8 = 1;
/// A partition's share of a fetch is at least Kafka's default for the largest batch, unless the whole fetch is smaller.
const MIN_PARTITION_BYTES: i32 = 1 << 20;

/// One partition of a request, as it was when the round began.
pub(super) struct Item {
    pub(super) partition: Arc<Partition>,
    pub(super) route: Route,
    pub(super) position: MirrorPosition,
}

impl Item {
    /// Its key in a response that names topics.
    pub(super) fn key(&self) -> (&str, i32) {
        (self.partition.topic.as_str(), self.partition.index)
    }

    /// Its key in a fetch response, which has either the name or the id.
    pub(super) fn fetch_key(&self, version: i16) -> (&str, u128, i32) {
        let (name, index) = self.key();
        match self.partition.source_id {
            Some(id) if version >= FETCH_BY_ID => ("", id.as_u128(), index),
            _ => (name, 0, index),
        }
    }
}

fn by_topic(items: &[Item]) -> BTreeMap<&str, Vec<&Item>> {
    let mut topics: BTreeMap<&str, Vec<&Item>> = BTreeMap::new();
    for item in items {
        topics.entry(item.key().0).or_default().push(item);
    }
    topics
}

/// The source fills a response in the order of the request, so that order is kept.
pub(super) fn fetch(items: &[Item], version: i16, max_bytes: i32, max_wait: Duration) -> FetchRequest {
    let share = max_bytes / i32::try_from(items.len().max(1)).unwrap_or(i32::MAX);
    let mut topics: Vec<FetchTopic> = Vec::new();
    for item in items {
        let (name, id, index) = item.fetch_key(version);
        let partition = FetchPartition {
            index,
            current_leader_epoch: item.route.epoch,
            offset: item.position.next_offset.0,
            max_bytes: share.max(MIN_PARTITION_BYTES).min(max_bytes),
            ..Default::default()
        };
        match topics.last_mut() {
            Some(last) if last.name == name && last.id.0 == id => last.partitions.push(partition),
            _ => topics.push(FetchTopic {
                name: name.to_owned(),
                id: Uuid(id),
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    FetchRequest {
        max_wait_ms: i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: 1,
        max_bytes,
        isolation_level: READ_COMMITTED,
        topics,
        ..Default::default()
    }
}

pub(super) fn fetched(response: &FetchResponse) -> HashMap<(&str, u128, i32), &FetchedPartition> {
    let all = response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
    all.map(|(topic, p)| ((topic.name.as_str(), topic.id.0, p.index), p)).collect()
}

pub(super) fn epoch_ends(items: &[Item]) -> OffsetForLeaderEpochRequest {
    let partition = |item: &Item| EpochPartition {
        index: item.partition.index,
        current_leader_epoch: item.route.epoch,
        leader_epoch: item.position.source_epoch.unwrap_or(-1),
    };
    let topics = by_topic(items).into_iter().map(|(name, items)| EpochTopic {
        name: name.to_owned(),
        partitions: items.into_iter().map(partition).collect(),
    });
    OffsetForLeaderEpochRequest { topics: topics.collect(), ..Default::default() }
}

pub(super) fn ended(response: &OffsetForLeaderEpochResponse) -> HashMap<(&str, i32), &EpochEnd> {
    let all = response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
    all.map(|(topic, p)| ((topic.name.as_str(), p.index), p)).collect()
}

/// The leader epoch of each partition, by topic, for [`crate::client::offsets_request`].
pub(super) fn leader_epochs(items: &[Item]) -> Vec<(&str, i32, i32)> {
    let sorted = by_topic(items).into_values().flatten();
    sorted.map(|item| (item.key().0, item.partition.index, item.route.epoch)).collect()
}
