//! Which brokers own a topic's partitions, and whether that matches its placement settings.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_base::metadata::live_owner;
use tidemill_meta_client::MetaTable;
use tidemill_placement::{Pins, Preference};
use tidemill_proto::v1::{BrokerPartitions, TopicOwnership};
use tidemill_types::{MemberRole, TopicRecord};

/// Returns `None` while a partition has no owner or is moving to another broker.
pub(super) fn settled_ownership(topic: &TopicRecord, table: &MetaTable) -> Option<TopicOwnership> {
    let preference = Preference::of(&topic.config.settings);
    let mut partitions: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    let (mut owned, mut elsewhere) = (0, false);
    let (pins, mut awaited) = (Pins::of(&topic.config.settings), BTreeSet::new());
    for partition in table.partitions_of(topic.id) {
        let owner = live_owner(partition, table).filter(|owner| partition.assigned == Some(owner.id))?;
        match pins.0.get(&partition.id.index) {
            Some(pinned) if *pinned == owner.name => {}
            Some(pinned) => {
                awaited.insert(*pinned);
            }
            None => elsewhere |= preference.has_owners() && !preference.prefers_owner(owner),
        }
        partitions.entry(owner.name.clone()).or_default().push(partition.id.index);
        owned += 1;
    }
    if owned != topic.partitions {
        return None;
    }
    let mut unmet = Vec::from_iter(pool_shortage(topic, &preference, table));
    if elsewhere {
        let listed = [preference.zones.as_slice(), &preference.brokers].concat().join(", ");
        unmet.push(format!("partitions are owned by other brokers until one is available in: {listed}"));
    }
    for broker in awaited {
        unmet.push(format!(
            "partitions that are pinned to {broker} are owned by other brokers until it is available"
        ));
    }
    let brokers = partitions.into_iter().map(|(broker, partitions)| BrokerPartitions { broker, partitions });
    Some(TopicOwnership { brokers: brokers.collect(), unmet_placement: unmet })
}

fn pool_shortage(topic: &TopicRecord, preference: &Preference<'_>, table: &MetaTable) -> Option<String> {
    if preference.pools.is_empty() {
        return None;
    }
    let writable = table
        .members_of(MemberRole::Bookie)
        .filter(|bookie| bookie.is_writable_bookie() && bookie.session.is_some())
        .filter(|bookie| preference.prefers_bookie(bookie))
        .count();
    let replicas = usize::from(topic.config.replication.copies);
    (writable < replicas).then(|| {
        format!(
            "the replication factor is {replicas}, but the number of writable bookies in {} is {writable}, so other pools are used too",
            preference.pools.join(", ")
        )
    })
}
