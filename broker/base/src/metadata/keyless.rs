//! The partitions that take this broker's records without a key, for topics with `keyless.routing=zone`.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tidemill_meta_client::MetaTable;
use tidemill_types::{Revision, TopicId};

use super::{Metadata, Topic, live_owner};
use crate::topic_settings::{KEYLESS_ROUTING, KEYLESS_ZONE};

/// The partitions that are owned in this broker's zone, so that a request does not have to look at every owner.
#[derive(Default)]
pub(super) struct LocalPartitions(Mutex<Cached>);

#[derive(Default)]
struct Cached {
    /// The last change of the mirror that `topics` reflects.
    revision: Option<Revision>,
    /// Each list is in order of index.
    topics: HashMap<TopicId, Arc<[u32]>>,
}

impl LocalPartitions {
    fn of(&self, table: &MetaTable, topic: TopicId, zone: &str) -> Arc<[u32]> {
        let mut cached = self.0.lock();
        if cached.revision != Some(table.last_change()) {
            *cached = Cached { revision: Some(table.last_change()), topics: HashMap::new() };
        }
        let find = || -> Arc<[u32]> {
            let local =
                table.partitions_of(topic).filter(|p| live_owner(p, table).is_some_and(|m| m.zone == zone));
            local.map(|p| p.id.index).collect()
        };
        cached.topics.entry(topic).or_insert_with(find).clone()
    }
}

/// One of the sorted `partitions` that are below `count`. Consecutive turns visit them all.
fn take_turn(partitions: &[u32], count: u32, turn: u64) -> Option<u32> {
    let usable = partitions.partition_point(|index| *index < count);
    partitions.get(usize::try_from(turn.checked_rem(usable as u64)?).ok()?).copied()
}

impl Metadata {
    /// A partition of `topic` whose live owner is in this broker's zone. `None` if there is none, if the broker has no zone, or if
    /// the topic does not route by zone.
    ///
    /// The result differs between brokers and changes with the owners, so a retry that must be recognised cannot ask again.
    pub fn local_partition(&self, topic: &Topic, turn: u64) -> Option<u32> {
        let zone = self.node.config().zone.as_str();
        if zone.is_empty() {
            return None;
        }
        let table = self.mirror.table();
        if table.topic(topic.id)?.config.settings.get(KEYLESS_ROUTING) != Some(KEYLESS_ZONE) {
            return None;
        }
        take_turn(&self.local_partitions.of(&table, topic.id, zone), topic.count.get(), turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_visit_the_local_partitions_that_the_request_knows() {
        let turns = |count| [0, 1, 2, 3].map(|turn| take_turn(&[1, 4, 7], count, turn));
        assert_eq!(turns(9), [1, 4, 7, 1].map(Some));
        assert_eq!(turns(7), [1, 4, 1, 4].map(Some));
        assert_eq!(turns(1), [None; 4]);
        assert_eq!(take_turn(&[], 9, u64::MAX), None);
    }
}
