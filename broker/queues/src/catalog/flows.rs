//! Finds the routes that lead to and from an exchange or a topic in the metadata.

use std::{cell::OnceCell, collections::BTreeSet, ops::Bound, sync::Arc};

use tidemill_broker_base::{
    access::{Flows, Place, Side},
    metadata::Metadata,
};
use tidemill_meta_client::MetaTable;
use tidemill_queue::{Options, keys};
use tidemill_routing::{Exchange, Hop};
use tidemill_types::{
    GroupName, GroupRecord, Revision, TopicName,
    exchange::{Destination, ExchangeName},
};

use super::{
    definition::is_queue,
    reach::covers,
    route::{OwnedRoute, first_topic},
};

type Visit<'a> = &'a mut dyn FnMut(Place, Option<&str>);

/// The stored queues, and the temporary ones that have a record.
pub fn all_queues(table: &MetaTable) -> impl Iterator<Item = &Arc<GroupRecord>> {
    table.groups().filter(|group| is_queue(group)).chain(table.temporary_queues())
}

/// The topics to which the queues of `topic` send dead letters, directly or through exchanges and other queues. A route on which
/// each message chooses its own queue is left out, because it could lead anywhere.
pub fn dead_letter_topics(metadata: &Metadata, topic: &str) -> Vec<String> {
    /// It limits the work of one request.
    const MAX_PLACES: usize = 1_000;
    let table = metadata.mirror().table();
    let flows = StoredFlows::new(metadata, &table);
    let (mut pending, mut seen) = (vec![Place::Topic(topic.to_owned())], BTreeSet::new());
    while let Some(place) = pending.pop() {
        flows.downstream(&place, &mut |next, _| {
            let is_open = matches!(&next, Place::Queues(pattern) if pattern.ends_with('*'));
            if !is_open && seen.len() < MAX_PLACES && seen.insert(next.clone()) {
                pending.push(next);
            }
        });
    }
    seen.into_iter()
        .filter_map(|place| if let Place::Topic(name) = place { Some(name) } else { None })
        .collect()
}

/// Whether the queue or its policy names a destination. It is much cheaper than parsing the options.
fn may_have_dead_letters(queue: &GroupRecord) -> bool {
    let mut settings = queue.config.settings.iter();
    settings
        .any(|(key, _)| key.ends_with(keys::DEAD_LETTER_TOPIC) || key.ends_with(keys::DEAD_LETTER_EXCHANGE))
}

/// The routes in a broker's mirror.
pub(super) struct StoredFlows<'a> {
    metadata: &'a Metadata,
    table: &'a MetaTable,
    /// The queues that may have dead letters, from the first upstream step on.
    with_dead_letters: OnceCell<Vec<(&'a GroupRecord, Options)>>,
}

impl<'a> StoredFlows<'a> {
    /// `table` is the mirror's.
    pub(super) fn new(metadata: &'a Metadata, table: &'a MetaTable) -> Self {
        Self { metadata, table, with_dead_letters: OnceCell::new() }
    }

    fn follow(&self, route: OwnedRoute<'_>, side: Side, visit: Visit<'_>) {
        for end in route.ends(self.table, side) {
            visit(end, route.owner());
        }
    }

    fn alternate(&self, exchange: &'a Exchange) -> OwnedRoute<'a> {
        Hop::Alternate(self.table.routing().effective(exchange)).into()
    }

    /// The names that a queue which reads the topic can have.
    fn readers(&self, topic: &str) -> Vec<GroupName> {
        let mut names = self.metadata.all_readers(self.table, topic);
        names.extend(GroupName::new(topic).ok().filter(|name| self.table.temporary_queue(name).is_some()));
        names
    }

    fn downstream(&self, place: &Place, visit: Visit<'_>) {
        match place {
            Place::Exchange(name) => {
                let Some(exchange) = self.table.routing().exchange(name) else { return };
                self.follow(self.alternate(exchange), Side::Downstream, visit);
                for record in exchange.bindings(None, None) {
                    self.follow(OwnedRoute::Binding(&record.binding), Side::Downstream, visit);
                }
            }
            Place::Topic(topic) => {
                for name in self.readers(topic) {
                    let Some(queue) = self.table.group(&name).or_else(|| self.table.temporary_queue(&name))
                    else {
                        continue;
                    };
                    let settings = &queue.config.settings;
                    let options = Options::stored(settings);
                    self.follow(OwnedRoute::DeadLetters(&name, settings, &options), Side::Downstream, visit);
                }
            }
            Place::Queues(pattern) if pattern.ends_with('*') => {
                for queue in all_queues(self.table).filter(|queue| covers(pattern, queue.name.as_str())) {
                    visit(Place::Topic(first_topic(self.table, &queue.name).to_owned()), None);
                }
            }
            Place::Queues(name) => {
                if let Ok(name) = GroupName::new(name) {
                    visit(Place::Topic(first_topic(self.table, &name).to_owned()), None);
                }
            }
        }
    }

    /// The destinations whose messages arrive at `place`.
    fn entrances(&self, place: &Place) -> Vec<Destination> {
        match place {
            Place::Exchange(name) => ExchangeName::new(name).map(Destination::Exchange).into_iter().collect(),
            Place::Topic(topic) => {
                let queues = self
                    .readers(topic)
                    .into_iter()
                    .filter(|name| first_topic(self.table, name) == topic.as_str());
                queues.map(Destination::Queue).chain(TopicName::new(topic).map(Destination::Topic)).collect()
            }
            Place::Queues(_) => Vec::new(),
        }
    }

    fn upstream(&self, place: &Place, visit: Visit<'_>) {
        let entrances = self.entrances(place);
        for exchange in self.table.routing().exchanges(Bound::Unbounded) {
            let alternate = self.alternate(exchange);
            if alternate.ends(self.table, Side::Downstream).contains(place) {
                self.follow(alternate, Side::Upstream, visit);
            }
            for record in entrances.iter().flat_map(|entrance| exchange.bindings(Some(entrance), None)) {
                self.follow(OwnedRoute::Binding(&record.binding), Side::Upstream, visit);
            }
        }
        let queues = self.with_dead_letters.get_or_init(|| {
            let queues = all_queues(self.table).filter(|queue| may_have_dead_letters(queue));
            queues.map(|queue| (&**queue, Options::stored(&queue.config.settings))).collect()
        });
        let names_entrance = |pattern: &str| {
            entrances
                .iter()
                .any(|to| matches!(to, Destination::Queue(name) if covers(pattern, name.as_str())))
        };
        for (queue, options) in queues {
            let route = OwnedRoute::DeadLetters(&queue.name, &queue.config.settings, options);
            match route.ends(self.table, Side::Downstream).first() {
                Some(end) if end == place => self.follow(route, Side::Upstream, visit),
                // The owner's grant is for a queue's name, so losing it on this topic does not stop the route.
                Some(Place::Queues(pattern)) if names_entrance(pattern) => {
                    self.follow(route, Side::Upstream, &mut |end, _| visit(end, None));
                }
                _ => {}
            }
        }
    }
}

impl Flows for StoredFlows<'_> {
    fn revision(&self) -> Revision {
        self.table.last_change()
    }

    fn neighbours(&self, place: &Place, side: Side, visit: Visit<'_>) {
        match side {
            Side::Downstream => self.downstream(place, visit),
            Side::Upstream => self.upstream(place, visit),
        }
    }
}
