//! Warns about changes that destroy nothing, but keep clients from working. What the base already has is not repeated.

use tidemill_client::v1;
use tidemill_crd::{Cluster, Topic};
use tidemill_types::{Replication, TopicConfig, mirror::READ_ONLY};

use super::{
    clusters::Clusters,
    finding::{Effect, Findings},
    objects::Item,
    topics::is_on,
};

/// The bookies of a Cluster, and what a topic needs of them.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Demand {
    bookies: i64,
    copies: i64,
    ack_quorum: i64,
}

impl Demand {
    fn new(cluster: &Cluster, asked: Replication) -> Self {
        let bookies = cluster.spec.bookie_pools.iter().map(|pool| i64::from(pool.replicas)).sum();
        let limit = match cluster.spec.config.get("broker.max-copies") {
            Some(text) => text.parse::<u8>().ok(),
            // The operator sets it.
            None => (bookies == 1).then_some(1),
        };
        let copies = asked.copies.min(limit.unwrap_or(Replication::MAX_COPIES));
        Self { bookies, copies: i64::from(copies), ack_quorum: i64::from(asked.ack_quorum.min(copies)) }
    }

    /// `None` if the Cluster is not among the manifests, or the topic is invalid.
    fn of_topic(cluster: Option<&Cluster>, topic: &v1::TopicState) -> Option<Self> {
        let config = tidemill_topic_config::apply(TopicConfig::default(), &topic.config).ok()?;
        Some(Self::new(cluster?, config.replication))
    }
}

pub(super) fn of_cluster(old: Option<&Item<Cluster>>, new: &Item<Cluster>, findings: &mut Findings) {
    let has_brokers = |item: &Item<Cluster>| item.object.spec.brokers.replicas > 0;
    if !has_brokers(new) && old.is_none_or(has_brokers) {
        findings.add(&new.origin, Effect::ClientsStop, "it has no brokers, so no client can connect");
    }
    let lacks_bookies = |item: &Item<Cluster>| {
        let demand = Demand::new(&item.object, Replication::default());
        demand.bookies < demand.ack_quorum
    };
    if lacks_bookies(new) && !old.is_some_and(lacks_bookies) {
        let message = format!(
            "topics with the default replication cannot be written with fewer than {} bookies; add bookies, or remove \
             broker.max-copies from spec.config",
            Replication::default().ack_quorum
        );
        findings.add(&new.origin, Effect::ClientsStop, message);
    }
}

pub(super) fn of_topic(
    new: &Item<Topic>,
    before: Option<&v1::TopicState>,
    after: &v1::TopicState,
    clusters: &Clusters,
    findings: &mut Findings,
) {
    let name = &after.name;
    if is_on(&after.config, READ_ONLY) && before.is_some_and(|before| !is_on(&before.config, READ_ONLY)) {
        let message = format!("topic {name} becomes read-only, so its producers are refused");
        findings.add(&new.origin, Effect::ClientsStop, message);
    }
    let Some(demand) = Demand::of_topic(clusters.after(&new.object), after) else { return };
    let earlier = before.and_then(|before| Demand::of_topic(clusters.before(&new.object), before));
    let Demand { bookies, copies, ack_quorum } = demand;
    if bookies >= copies || earlier == Some(demand) {
        return;
    }
    let (effect, consequence) = if earlier.is_some_and(|earlier| earlier.bookies > bookies) {
        (Effect::Waits, "the operator does not remove the bookies that it needs (NotSafeYet)")
    } else if bookies < ack_quorum {
        (Effect::ClientsStop, "it cannot be written")
    } else {
        (Effect::Advice, "its records get too few replicas")
    };
    let message = format!(
        "topic {name} has a replication factor of {copies} and an ack quorum of {ack_quorum}, but its Cluster's \
         number of bookies is {bookies}, so {consequence}"
    );
    findings.add(&new.origin, effect, message);
}
