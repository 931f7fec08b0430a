//! What the client knows of the cluster: servers, topics, who owns which partition. Learned from answers, corrected by
//! the hints in errors.

mod refresh;

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tidemill_proto::v1;
use tidemill_types::{
    Offset,
    growth::{Growth, Growths},
};
use tokio::time::Instant;

pub(crate) use self::refresh::REFRESH_EVERY;

/// Most topics in the cache; the rest is asked for each time.
const MAX_TOPICS: usize = 100_000;

/// The cache.
#[derive(Debug)]
pub(crate) struct Topology {
    state: Mutex<State>,
    /// Held by the one refresh that is on its way.
    flight: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    configured: Vec<Arc<str>>,
    /// Live brokers of the last answer.
    brokers: Vec<Arc<str>>,
    /// The server that answered last is asked first.
    preferred: Option<Arc<str>>,
    /// The client's zone: that of the broker behind a configured address. Empty if unknown.
    zone: String,
    /// Those of `brokers` that are in `zone`.
    local_brokers: Vec<Arc<str>>,
    topics: HashMap<Arc<str>, Entry>,
    /// Topics whose refresh somebody waits for.
    wanted: Vec<Arc<str>>,
    /// Goes up with every answer.
    generation: u64,
}

#[derive(Debug)]
struct Entry {
    id: u64,
    learned: Instant,
    generation: u64,
    max_message_bytes: usize,
    /// It has `keyless.routing=zone`.
    routes_by_zone: bool,
    partitions: Vec<Route>,
    growths: Arc<Growths>,
}

impl Entry {
    fn facts(&self) -> TopicFacts {
        TopicFacts {
            id: self.id,
            learned: self.learned,
            partitions: u32::try_from(self.partitions.len()).unwrap_or(u32::MAX),
            max_message_bytes: self.max_message_bytes,
            generation: self.generation,
        }
    }
}

/// Who serves a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Route {
    /// `None`: nobody, as far as is known.
    pub(crate) owner: Option<Arc<str>>,
    pub(crate) epoch: u64,
    /// The topic that `epoch` belongs to; a re-created topic has a higher id. 0 if unknown.
    pub(crate) topic_id: u64,
}

/// What a producer or consumer needs of a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicFacts {
    pub(crate) id: u64,
    /// When a broker last described it.
    pub(crate) learned: Instant,
    pub(crate) partitions: u32,
    pub(crate) max_message_bytes: usize,
    pub(crate) generation: u64,
}

impl Topology {
    pub(crate) fn new(servers: &[String]) -> Self {
        let configured = servers.iter().map(|s| Arc::from(s.as_str())).collect();
        Self {
            state: Mutex::new(State { configured, ..State::default() }),
            flight: tokio::sync::Mutex::new(()),
        }
    }

    /// Addresses to ask, the best first.
    pub(crate) fn servers(&self) -> Vec<Arc<str>> {
        let state = self.state.lock();
        let mut all: Vec<Arc<str>> = Vec::with_capacity(state.configured.len() + state.brokers.len() + 1);
        let order = state.preferred.iter().chain(&state.configured).chain(&state.brokers);
        for s in order {
            if !all.contains(s) {
                all.push(s.clone());
            }
        }
        all
    }

    /// This server answered.
    pub(crate) fn answered(&self, server: &Arc<str>) {
        let mut state = self.state.lock();
        if state.preferred.as_ref() != Some(server) {
            state.preferred = Some(server.clone());
        }
    }

    /// Takes over a description.
    pub(crate) fn learn(&self, answer: &v1::DescribeResponse) {
        let mut state = self.state.lock();
        let live = answer.brokers.iter().filter(|b| b.live && !b.address.is_empty());
        let live: Vec<Arc<str>> = live.take(1_000).map(|b| Arc::from(b.address.as_str())).collect();
        // When the last one says farewell, its address is still the best guess at where the next one will be.
        if !live.is_empty() {
            state.brokers = live;
        }
        state.learn_zone(answer);
        state.generation += 1;
        for topic in &answer.topics {
            state.learn_topic(topic);
        }
        for name in &answer.unknown {
            state.topics.remove(name.as_str());
        }
    }

    /// Takes over one topic.
    pub(crate) fn learn_topic(&self, topic: &v1::Topic) {
        let mut state = self.state.lock();
        state.generation += 1;
        state.learn_topic(topic);
    }

    /// The topic is gone.
    pub(crate) fn forget(&self, topic: &str) {
        self.state.lock().topics.remove(topic);
    }

    /// An error named the owner: used at once, unless something newer is known.
    pub(crate) fn hint(&self, topic: &str, partition: u32, owner: &str, epoch: u64) {
        let mut state = self.state.lock();
        let Some(route) = state.topics.get_mut(topic).and_then(|t| t.partitions.get_mut(partition as usize))
        else {
            return;
        };
        if epoch == 0 || epoch >= route.epoch {
            (route.owner, route.epoch) = (Some(Arc::from(owner)), epoch.max(route.epoch));
        }
    }

    /// The owner that the cache knows, with the generation of that knowledge.
    pub(crate) fn route(&self, topic: &str, partition: u32) -> Option<(Route, u64)> {
        let state = self.state.lock();
        let entry = state.topics.get(topic)?;
        Some((entry.partitions.get(partition as usize)?.clone(), entry.generation))
    }

    /// The client's zone. Empty if it is unknown.
    pub(crate) fn zone(&self) -> String {
        self.state.lock().zone.clone()
    }

    /// The partitions that should take a topic's records without a key, in order. Empty if any will do.
    pub(crate) fn keyless_partitions(&self, topic: &str) -> Vec<u32> {
        let state = self.state.lock();
        let Some(entry) = state.topics.get(topic).filter(|entry| entry.routes_by_zone) else {
            return Vec::new();
        };
        let is_local =
            |route: &Route| route.owner.as_ref().is_some_and(|owner| state.local_brokers.contains(owner));
        entry
            .partitions
            .iter()
            .zip(0..)
            .filter(|(route, _)| is_local(route))
            .map(|(_, index)| index)
            .collect()
    }

    pub(crate) fn facts(&self, topic: &str) -> Option<TopicFacts> {
        self.state.lock().topics.get(topic).map(Entry::facts)
    }

    /// A topic's facts and growths, both from the same description.
    pub(crate) fn growths(&self, topic: &str) -> Option<(TopicFacts, Arc<Growths>)> {
        self.state.lock().topics.get(topic).map(|entry| (entry.facts(), entry.growths.clone()))
    }
}

impl State {
    fn learn_zone(&mut self, answer: &v1::DescribeResponse) {
        // A broker that only stands in for a configured address can be anywhere.
        if self.preferred.as_ref().is_some_and(|server| self.configured.contains(server)) {
            self.zone.clone_from(&answer.zone);
        }
        let local = answer.brokers.iter().filter(|b| b.live && !b.zone.is_empty() && b.zone == self.zone);
        self.local_brokers = local.take(1_000).map(|b| Arc::from(b.address.as_str())).collect();
    }

    fn learn_topic(&mut self, topic: &v1::Topic) {
        if self.topics.len() >= MAX_TOPICS && !self.topics.contains_key(topic.name.as_str()) {
            return;
        }
        let mut partitions = vec![Route::default(); topic.partitions.len()];
        // Epochs start again in a re-created topic.
        let old = self.topics.get(topic.name.as_str()).filter(|old| old.id == topic.id);
        for p in &topic.partitions {
            let Some(slot) = partitions.get_mut(p.index as usize) else { continue };
            let owner = (!p.owner.is_empty()).then(|| Arc::from(p.owner.as_str()));
            *slot = Route { owner, epoch: p.epoch, topic_id: topic.id };
            // A broker that is behind must not undo a hint of a newer epoch.
            if let Some(newer) = old.and_then(|t| t.partitions.get(p.index as usize))
                && newer.epoch > p.epoch
            {
                *slot = newer.clone();
            }
        }
        let max_message_bytes = topic
            .config
            .get("max.message.bytes")
            .and_then(|v| v.parse().ok())
            .unwrap_or(tidemill_runtime::defaults::MAX_MESSAGE_BYTES as usize);
        let entry = Entry {
            id: topic.id,
            learned: Instant::now(),
            generation: self.generation,
            max_message_bytes,
            routes_by_zone: topic.config.get("keyless.routing").is_some_and(|value| value == "zone"),
            partitions,
            growths: Arc::new(growths_of(&topic.growths)),
        };
        self.topics.insert(Arc::from(topic.name.as_str()), entry);
    }
}

pub(crate) fn growths_of(described: &[v1::Growth]) -> Growths {
    let growth = |growth: &v1::Growth| Growth {
        from: growth.from,
        to: growth.to,
        marks: growth.marks.iter().map(|mark| (*mark >= 0).then_some(Offset(*mark))).collect(),
        missing: growth.marks.iter().map(|mark| u32::from(*mark < 0)).sum(),
        lifted: Vec::new(),
        at_ms: 0,
    };
    Growths(described.iter().map(growth).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(owner: &str, epoch: u64) -> v1::Topic {
        v1::Topic {
            name: "t".into(),
            partitions: vec![v1::Partition { index: 0, owner: owner.into(), epoch, owner_name: "b".into() }],
            ..v1::Topic::default()
        }
    }

    #[test]
    fn the_newest_epoch_wins() {
        let t = Topology::new(&["a:1".to_owned()]);
        t.learn_topic(&topic("a:1", 3));
        t.hint("t", 0, "b:1", 4);
        assert_eq!(t.route("t", 0).unwrap().0.owner.as_deref(), Some("b:1"));
        t.hint("t", 0, "c:1", 2);
        t.learn_topic(&topic("a:1", 3));
        assert_eq!(t.route("t", 0).unwrap().0, Route { owner: Some("b:1".into()), epoch: 4, topic_id: 0 });
        t.learn_topic(&topic("", 5));
        assert_eq!(t.route("t", 0).unwrap().0, Route { owner: None, epoch: 5, topic_id: 0 });
        t.learn_topic(&v1::Topic { id: 2, ..topic("a:1", 1) });
        let recreated = Route { owner: Some("a:1".into()), epoch: 1, topic_id: 2 };
        assert_eq!(t.route("t", 0).unwrap().0, recreated);
    }

    #[test]
    fn records_without_a_key_prefer_the_zone_of_the_configured_server() {
        let t = Topology::new(&["service:1".to_owned()]);
        let learn = |(server, zone): (&str, &str), routing: &str, owners: [&str; 3]| {
            let broker = |zone: &str| v1::Broker {
                address: format!("{zone}:1"),
                zone: zone.into(),
                live: true,
                ..v1::Broker::default()
            };
            let partitions = owners.into_iter().zip(0..).map(|(owner, index)| v1::Partition {
                index,
                owner: owner.into(),
                ..v1::Partition::default()
            });
            let config = [("keyless.routing".to_owned(), routing.to_owned())].into();
            let topics = vec![v1::Topic { partitions: partitions.collect(), config, ..topic("", 0) }];
            let brokers = vec![broker("a"), broker("b")];
            t.answered(&Arc::from(server));
            t.learn(&v1::DescribeResponse {
                topics,
                brokers,
                zone: zone.into(),
                ..v1::DescribeResponse::default()
            });
            t.keyless_partitions("t")
        };
        let spread = ["a:1", "b:1", "a:1"];
        assert_eq!(learn(("service:1", "a"), "zone", spread), [0, 2]);
        assert_eq!(learn(("b:1", "b"), "zone", spread), [0, 2]);
        assert_eq!(learn(("service:1", "b"), "zone", spread), [1]);
        assert!(learn(("service:1", "a"), "any", spread).is_empty());
        assert!(learn(("service:1", "a"), "zone", ["", "b:1", "b:1"]).is_empty());
        assert!(learn(("service:1", ""), "zone", spread).is_empty());
    }

    #[test]
    fn the_server_that_answered_is_asked_first() {
        let t = Topology::new(&["a:1".to_owned(), "b:1".to_owned()]);
        t.answered(&Arc::from("b:1"));
        let brokers = vec![v1::Broker { address: "c:1".into(), live: true, ..v1::Broker::default() }];
        t.learn(&v1::DescribeResponse { brokers, ..v1::DescribeResponse::default() });
        let order: Vec<_> = t.servers().iter().map(ToString::to_string).collect();
        assert_eq!(order, ["b:1", "a:1", "c:1"]);
        let gone = vec![v1::Broker { address: "c:1".into(), live: false, ..v1::Broker::default() }];
        t.learn(&v1::DescribeResponse { brokers: gone, ..v1::DescribeResponse::default() });
        assert_eq!(t.servers().len(), 3, "nobody serves now, and c:1 will come back");
    }
}
