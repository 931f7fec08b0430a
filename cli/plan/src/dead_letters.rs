//! An exchange drops the dead letters that it cannot route. This follows them through the bindings of the manifests.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_cli_admin::manifest::unbound_keys::{add_binding, add_exchange, dropped};
use tidemill_crd::{ConsumerGroup, Exchange, Topic, plan::Declares};
use tidemill_routing::{DeadLetterRoute, RoutingTable};
use tidemill_types::exchange::Destination;

use super::{
    finding::{Effect, Findings},
    manifests::Manifests,
    objects::{Change, ClusterKey},
    protection,
    readers::topics_of,
};

/// The objects before or after the change. A removed one still counts, because its removal has a finding of its own.
fn side<K>(change: &Change<K>, is_new: bool) -> impl Iterator<Item = &K> {
    let kept = change.old.iter().filter(move |(id, _)| !is_new || !change.new.contains_key(*id));
    kept.chain(change.new.iter().filter(move |_| is_new)).map(|(_, item)| &item.object)
}

/// The routes of each Cluster before and after the change.
pub(super) struct Routes<'a> {
    tables: [BTreeMap<ClusterKey<'a>, RoutingTable>; 2],
    /// The table of a Cluster without Exchanges, which still has the default exchange.
    empty: RoutingTable,
}

impl<'a> Routes<'a> {
    pub(super) fn new(
        groups: &'a Change<ConsumerGroup>,
        topics: &'a Change<Topic>,
        exchanges: &'a Change<Exchange>,
    ) -> Self {
        let tables = [false, true].map(|is_new| {
            let mut tables = BTreeMap::<_, RoutingTable>::new();
            for exchange in side(exchanges, is_new) {
                add_exchange(tables.entry(exchange.cluster_key()).or_default(), exchange);
            }
            let all = (side(groups, is_new).map(|it| (it.cluster_key(), it.desired_bindings())))
                .chain(side(topics, is_new).map(|it| (it.cluster_key(), it.desired_bindings())))
                .chain(side(exchanges, is_new).map(|it| (it.cluster_key(), it.desired_bindings())));
            for (cluster, desired) in all {
                let Some((table, desired)) = tables.get_mut(&cluster).zip(desired) else { continue };
                for binding in desired.bindings {
                    add_binding(table, binding);
                }
            }
            tables
        });
        Self { tables, empty: RoutingTable::default() }
    }

    /// The way of a queue's dead letters, if the manifests declare its exchange, or if it has a key for the default exchange.
    fn of<'b>(
        &'b self,
        queue: &'a ConsumerGroup,
        is_new: bool,
        exists: &'b dyn Fn(&Destination) -> bool,
    ) -> Option<DeadLetterRoute<'b>> {
        let delivery = queue.spec.delivery.as_ref()?;
        let table = self.tables[usize::from(is_new)].get(&queue.cluster_key()).unwrap_or(&self.empty);
        let (exchange, key) =
            (delivery.dead_letter_exchange.as_deref()?, delivery.dead_letter_routing_key.as_deref());
        let is_known = if exchange.is_empty() { key.is_some() } else { table.exchange(exchange).is_some() };
        let namespace = delivery.dead_letter_virtual_host.as_deref().unwrap_or_default();
        is_known.then_some(DeadLetterRoute { table, exchange, key, namespace, exists })
    }
}

impl<'a> Manifests<'a> {
    /// A protected queue whose dead letters need a destination for which `is_removed` holds. Brokers refuse to delete that.
    fn protected_sender(
        &self,
        cluster: ClusterKey<'_>,
        is_removed: &dyn Fn(&Destination) -> bool,
        except: Option<&str>,
    ) -> Option<String> {
        let (Self { groups, routes, protected, .. }, remains) = (self, |to: &Destination| !is_removed(to));
        let needs_it = |queue: &'a ConsumerGroup, is_new| {
            let both = routes.of(queue, is_new, &|_| true).zip(routes.of(queue, is_new, &remains));
            both.is_some_and(|(with, without)| with.is_broken_by(&without))
        };
        // Only what holds on both sides is certain, because the objects of a commit are applied in any order.
        let sender = groups.old.iter().find(|(id, old)| {
            let new = groups.new.get(*id);
            old.object.cluster_key() == cluster
                && Some(old.object.group_name()) != except
                && needs_it(&old.object, false)
                && needs_it(&new.unwrap_or(*old).object, true)
                && new.map_or(old.object.spec.deletion_protection == Some(true), |new| {
                    protected.of_queue(old, new).is_some()
                })
        });
        sender.map(|(id, _)| format!("the dead letters of {id}, which has deletion protection, need it"))
    }

    /// Why a removed queue is kept for the dead letters of another.
    pub(super) fn keeps_queue(&self, queue: &ConsumerGroup) -> Option<String> {
        let name = queue.group_name();
        let is_removed = |to: &Destination| matches!(to, Destination::Queue(other) if other.as_str() == name);
        self.protected_sender(queue.cluster_key(), &is_removed, Some(name))
    }

    /// Why a removed topic is kept for the dead letters of a queue.
    pub(super) fn keeps_topic(&self, topic: &Topic) -> Option<String> {
        let (cluster, name) = (topic.cluster_key(), topic.topic_name());
        let is_removed = |to: &Destination| match to {
            Destination::Queue(queue) => side(self.groups, false).any(|group| {
                group.group_name() == queue.as_str()
                    && group.cluster_key() == cluster
                    && topics_of(group).first().is_some_and(|first| first == name)
            }),
            Destination::Topic(other) => other.as_str() == name,
            Destination::Exchange(_) => false,
        };
        self.protected_sender(cluster, &is_removed, None)
    }
}

pub(super) fn plan(all: &Manifests<'_>, findings: &mut Findings) {
    let Manifests { groups, routes, protected, .. } = all;
    let queues: BTreeSet<_> =
        side(groups, true).map(|group| (group.cluster_key(), group.group_name())).collect();
    for (id, item) in &groups.new {
        let cluster = item.object.cluster_key();
        let is_declared =
            |to: &Destination| !matches!(to, Destination::Queue(_)) || queues.contains(&(cluster, to.name()));
        let Some(new) = routes.of(&item.object, true, &is_declared) else { continue };
        let old =
            groups.old.get(id).and_then(|old| Some((old, routes.of(&old.object, false, &is_declared)?)));
        let cause = match new.exchange {
            "" => "no queue among the manifests has that name",
            _ => "no binding among the manifests routes them",
        };
        let message = format!("{}, because {cause}", dropped(&new));
        match old {
            Some((old_item, old)) if old.is_broken_by(&new) => {
                protection::report(&item.origin, protected.of_queue(old_item, item), message, findings);
            }
            Some((_, old)) if (old.exchange, old.key) == (new.exchange, new.key) => {}
            _ if new.works() => {}
            _ => {
                findings.add(&item.origin, Effect::UnknownReference, message);
            }
        }
    }
}
