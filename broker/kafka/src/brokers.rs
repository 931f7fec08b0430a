//! The brokers of a Kafka listener, and the lists of replicas that a partition gets from them. Pure.
//!
//! Consumers with a rack rebalance whenever the racks of a partition's replicas change, and some assignors fail unless all
//! partitions have the same racks (KIP-881). A list therefore covers as many zones as it can, and keeps them through a restart.

use std::collections::BTreeMap;

use tidemill_broker_core::{ListenerAddress, ListenerBrokers};

/// What decides the lists of one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Partition<'a> {
    pub(crate) index: u32,
    /// A live broker.
    pub(crate) leader: Option<i32>,
    /// The length of the list of replicas.
    pub(crate) factor: usize,
    /// A list of that length that a client has chosen.
    pub(crate) assigned: Option<&'a [i32]>,
    /// The writable bookies, if the topic lacks some.
    pub(crate) max_in_sync: Option<usize>,
}

/// A partition's replicas as Kafka's responses have them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ReplicaLists {
    pub(crate) replicas: Vec<i32>,
    pub(crate) in_sync: Vec<i32>,
    pub(crate) offline: Vec<i32>,
}

/// The brokers that a list can name.
pub(crate) struct Brokers {
    listed: ListenerBrokers,
    /// For each zone in order of name, its live brokers, or else the one that went offline last.
    zones: Vec<Vec<i32>>,
}

fn id(broker: &ListenerAddress) -> i32 {
    broker.id.cast_signed()
}

/// All items, beginning with the one at `start` and wrapping around.
fn ring<T>(items: &[T], start: usize) -> impl Iterator<Item = &T> {
    let (before, after) = items.split_at(start.checked_rem(items.len()).unwrap_or(0));
    after.iter().chain(before)
}

impl Brokers {
    pub(crate) fn new(listed: ListenerBrokers) -> Self {
        let mut zones: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for broker in &listed.live {
            zones.entry(&broker.zone).or_default().push(id(broker));
        }
        for broker in &listed.offline {
            zones.entry(&broker.zone).or_insert_with(|| vec![id(broker)]);
        }
        zones.remove("");
        let zones = zones.into_values().collect();
        Self { listed, zones }
    }

    /// In order of id.
    pub(crate) fn live(&self) -> &[ListenerAddress] {
        &self.listed.live
    }

    fn position(&self, broker: i32) -> Option<usize> {
        self.live().binary_search_by_key(&broker, id).ok()
    }

    pub(crate) fn find_live(&self, broker: i32) -> Option<&ListenerAddress> {
        self.live().get(self.position(broker)?)
    }

    /// The id of a live or offline broker.
    pub(crate) fn id_of(&self, name: &str) -> Option<i32> {
        self.live().iter().chain(&self.listed.offline).find(|broker| broker.name == name).map(id)
    }

    fn is_offline(&self, broker: i32) -> bool {
        self.listed.offline.iter().any(|offline| id(offline) == broker)
    }

    /// The lists of a partition, for every request that returns them.
    pub(crate) fn lists(&self, partition: Partition<'_>) -> ReplicaLists {
        let is_known = |broker: &i32| self.position(*broker).is_some() || self.is_offline(*broker);
        let replicas = match partition.assigned.filter(|list| list.iter().all(is_known)) {
            Some(list) => led_by(list, partition.leader),
            None => self.spread(partition),
        };
        let (mut in_sync, mut offline) = (Vec::new(), Vec::new());
        for broker in &replicas {
            if !self.is_offline(*broker) {
                in_sync.push(*broker);
            } else if !offline.contains(broker) {
                offline.push(*broker);
            }
        }
        if partition.leader.is_none() {
            in_sync.clear();
        } else if let Some(max) = partition.max_in_sync {
            in_sync.truncate(max);
        }
        ReplicaLists { replicas, in_sync, offline }
    }

    /// The leader, one broker of each other zone, the other live brokers, and the offline ones. It repeats them if they are too
    /// few, because tools take the list's length for the replication factor.
    fn spread(&self, Partition { index, leader, factor, .. }: Partition<'_>) -> Vec<i32> {
        let index = index as usize;
        // The order of the zones does not depend on the leader, so that a move changes at most one of them.
        let other_zones =
            ring(&self.zones, index).filter(|zone| leader.is_none_or(|leader| !zone.contains(&leader)));
        let one_of_each = other_zones.filter_map(|zone| ring(zone, index / self.zones.len()).next()).copied();
        let live = ring(self.live(), leader.and_then(|leader| self.position(leader)).unwrap_or(index));
        let mut list = Vec::with_capacity(factor);
        for broker in leader.into_iter().chain(one_of_each).chain(live.chain(&self.listed.offline).map(id)) {
            if list.len() == factor {
                return list;
            }
            if !list.contains(&broker) {
                list.push(broker);
            }
        }
        list.into_iter().cycle().take(factor).collect()
    }
}

/// The list with the leader moved to its start. A leader that it lacks replaces the last broker.
fn led_by(list: &[i32], leader: Option<i32>) -> Vec<i32> {
    let mut list = list.to_vec();
    if let Some(leader) = leader
        && let Some(last) = list.len().checked_sub(1)
    {
        list.remove(list.iter().position(|broker| *broker == leader).unwrap_or(last));
        list.insert(0, leader);
    }
    list
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use tidemill_types::Endpoint;

    use super::*;

    /// Broker N is named `bN` and is in `zones[N]`. The broker that went offline last comes first in `offline`.
    pub(crate) fn brokers(zones: &[&str], offline: &[usize]) -> Brokers {
        let broker = |n: usize| ListenerAddress {
            id: u32::try_from(n).unwrap(),
            name: format!("b{n}"),
            zone: zones[n].to_owned(),
            endpoint: Endpoint { host: String::new(), port: 0 },
        };
        Brokers::new(ListenerBrokers {
            live: (0..zones.len()).filter(|n| !offline.contains(n)).map(broker).collect(),
            offline: offline.iter().copied().map(broker).collect(),
        })
    }

    fn partition(index: u32, leader: Option<i32>, factor: usize) -> Partition<'static> {
        Partition { index, leader, factor, assigned: None, max_in_sync: None }
    }

    /// The zones of up to nine brokers, and those that are offline. At least one is live.
    fn clusters() -> impl Strategy<Value = (Vec<&'static str>, Vec<usize>)> {
        let zone = prop::sample::select(vec!["", "a", "b", "c", "d", "e"]);
        prop::collection::vec(zone, 1..10).prop_flat_map(|zones| {
            let count = zones.len();
            let offline = prop::sample::subsequence((0..count).collect::<Vec<_>>(), 0..count).prop_shuffle();
            (Just(zones), offline)
        })
    }

    fn at(broker: i32) -> usize {
        usize::try_from(broker).unwrap()
    }

    fn racks<'a>(zones: &[&'a str], list: &[i32]) -> BTreeSet<&'a str> {
        list.iter().map(|broker| zones[at(*broker)]).filter(|zone| !zone.is_empty()).collect()
    }

    proptest! {
        #[test]
        fn every_list_follows_the_rules_of_kafka(
            (zones, offline) in clusters(),
            index in 0_u32..100,
            leader in prop::option::of(any::<prop::sample::Index>()),
            factor in 1_usize..8,
            assigned in prop::option::of(prop::collection::vec(0_i32..10, 7)),
            max_in_sync in prop::option::of(0_usize..7),
        ) {
            let brokers = brokers(&zones, &offline);
            let leader = leader.map(|pick| id(pick.get(brokers.live())));
            let assigned = assigned.as_ref().map(|list| &list[..factor]);
            let lists = brokers.lists(Partition { index, leader, factor, assigned, max_in_sync });

            prop_assert_eq!(lists.replicas.len(), factor);
            prop_assert!(leader.is_none_or(|leader| lists.replicas[0] == leader));
            prop_assert!(lists.replicas.iter().all(|broker| at(*broker) < zones.len()));
            let (down, up): (Vec<i32>, Vec<i32>) =
                lists.replicas.iter().copied().partition(|broker| offline.contains(&at(*broker)));
            let down = BTreeSet::from_iter(down);
            prop_assert_eq!(lists.offline.len(), down.len());
            prop_assert!(lists.offline.iter().all(|broker| down.contains(broker)));
            let allowed = if leader.is_some() { max_in_sync.unwrap_or(factor) } else { 0 };
            prop_assert_eq!(&lists.in_sync[..], &up[..up.len().min(allowed)]);
        }

        #[test]
        fn an_automatic_list_has_different_brokers_and_other_zones_first(
            (zones, offline) in clusters(),
            index in 0_u32..100,
            leader in any::<prop::sample::Index>(),
            factor in 1_usize..8,
        ) {
            let brokers = brokers(&zones, &offline);
            let leader = leader.get(brokers.live());
            let lists = brokers.lists(partition(index, Some(id(leader)), factor));

            prop_assert_eq!(BTreeSet::from_iter(&lists.replicas).len(), factor.min(zones.len()));
            let others: BTreeSet<&str> =
                zones.iter().copied().filter(|zone| !zone.is_empty() && *zone != leader.zone).collect();
            let next = &lists.replicas[1..=others.len().min(factor - 1)];
            prop_assert_eq!(racks(&zones, next).intersection(&others).count(), next.len());
            for broker in next.iter().map(|broker| at(*broker)).filter(|broker| offline.contains(broker)) {
                prop_assert!(brokers.live().iter().all(|live| live.zone != zones[broker]));
                prop_assert_eq!(offline.iter().find(|last| zones[**last] == zones[broker]), Some(&broker));
            }
            if lists.offline.iter().any(|broker| !next.contains(broker)) {
                prop_assert!(brokers.live().iter().all(|live| lists.replicas.contains(&id(live))));
            }
        }

        #[test]
        fn a_restart_changes_no_racks_unless_the_new_leader_is_in_another(
            (zones, offline) in clusters(),
            index in 0_u32..100,
            leader in prop::option::of(any::<prop::sample::Index>()),
            factor in 1_usize..8,
        ) {
            let zones: Vec<&str> = zones.into_iter().map(|zone| if zone.is_empty() { "a" } else { zone }).collect();
            let before = racks(&zones, &brokers(&zones, &[]).lists(partition(index, None, factor)).replicas);
            let brokers = brokers(&zones, &offline);
            let leader = leader.map(|pick| pick.get(brokers.live()));
            let after = racks(&zones, &brokers.lists(partition(index, leader.map(id), factor)).replicas);
            let is_elsewhere = leader.is_some_and(|leader| !before.contains(leader.zone.as_str()));
            prop_assert_eq!(after.len(), before.len());
            prop_assert_eq!(after.difference(&before).count(), usize::from(is_elsewhere));
        }
    }

    #[test]
    fn too_few_brokers_are_repeated_and_all_in_sync() {
        for (zones, list) in [(&[""][..], [0, 0, 0]), (&["a", "b"][..], [0, 1, 0])] {
            let lists = brokers(zones, &[]).lists(partition(0, Some(0), 3));
            assert_eq!(lists, ReplicaLists { replicas: list.into(), in_sync: list.into(), offline: vec![] });
        }
    }
}
