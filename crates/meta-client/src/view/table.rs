//! The mirror's table. Pure.

use std::{collections::BTreeMap, sync::Arc};

use tidemill_routing::{Exchange, RoutingTable};
use tidemill_types::{
    ClusterId, GroupName, GroupRecord, Member, MemberId, MemberRole, PartitionId, PartitionRecord, Revision,
    SessionId, TopicControl, TopicId, TopicName, TopicRecord,
    meta::{Change, MetaView, Watched},
};

use super::{
    departures::Departures,
    recent::{Changed, Recent},
};

/// Members, topics and partitions as of one revision.
#[derive(Clone, Debug, Default)]
pub struct MetaTable {
    revision: Revision,
    last_change: Revision,
    cluster: Option<ClusterId>,
    wall_ms: i64,
    members: BTreeMap<MemberId, Arc<Member>>,
    departures: Departures,
    topics: BTreeMap<TopicId, Arc<TopicRecord>>,
    names: BTreeMap<TopicName, TopicId>,
    partitions: BTreeMap<PartitionId, Arc<PartitionRecord>>,
    /// How many partitions each session owns.
    owned: BTreeMap<SessionId, usize>,
    groups: BTreeMap<GroupName, Arc<GroupRecord>>,
    /// The records of temporary queues, which are not among `groups`.
    temporary: BTreeMap<GroupName, Arc<GroupRecord>>,
    recent: Recent,
    controls: BTreeMap<TopicId, Arc<TopicControl>>,
    /// Those of `controls` that have marks.
    marked: BTreeMap<TopicId, Arc<TopicControl>>,
    routing: RoutingTable,
    routing_revision: Revision,
    removed_exchanges: Vec<Exchange>,
    tenants_revision: Revision,
}

impl MetaTable {
    /// As of this revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The revision of its last event or view. Another mirror that has it lacks nothing of this one, and does not need a
    /// keep-alive to reach it after an event.
    #[must_use]
    pub fn last_change(&self) -> Revision {
        self.last_change
    }

    /// The cluster, when it has an id.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.cluster
    }

    /// Last tick, ms since the Unix epoch; 0 before the first.
    #[must_use]
    pub fn wall_ms(&self) -> i64 {
        self.wall_ms
    }

    /// A member.
    #[must_use]
    pub fn member(&self, id: MemberId) -> Option<&Arc<Member>> {
        self.members.get(&id)
    }

    /// All members in order of id.
    pub fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.members.values()
    }

    /// The members of one role.
    pub fn members_of(&self, role: MemberRole) -> impl Iterator<Item = &Arc<Member>> {
        self.members.values().filter(move |m| m.role == role)
    }

    /// A topic by id.
    #[must_use]
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicRecord>> {
        self.topics.get(&id)
    }

    /// Claim and tombstone of a topic; `None` when it never had one.
    #[must_use]
    pub fn topic_control(&self, id: TopicId) -> Option<&Arc<TopicControl>> {
        self.controls.get(&id)
    }

    /// The control records of the topics whose growths have marks.
    #[must_use]
    pub fn marked_topics(&self) -> &BTreeMap<TopicId, Arc<TopicControl>> {
        &self.marked
    }

    /// Whether the topic is a tombstone: deleted, its data still there.
    #[must_use]
    pub fn is_tombstone(&self, id: TopicId) -> bool {
        self.controls.get(&id).is_some_and(|c| c.tombstone.is_some())
    }

    /// A topic by name, tombstones included.
    #[must_use]
    pub fn topic_by_name(&self, name: &TopicName) -> Option<&Arc<TopicRecord>> {
        self.names.get(name).and_then(|id| self.topics.get(id))
    }

    /// All topics in order of id, those that are being deleted included.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicRecord>> {
        self.topics.values()
    }

    /// A partition.
    #[must_use]
    pub fn partition(&self, id: PartitionId) -> Option<&Arc<PartitionRecord>> {
        self.partitions.get(&id)
    }

    /// The partitions of a topic in order of index.
    pub fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = &Arc<PartitionRecord>> {
        let first = PartitionId { topic, index: 0 };
        let last = PartitionId { topic, index: u32::MAX };
        self.partitions.range(first..=last).map(|(_, p)| p)
    }

    /// All partitions in order of id.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<PartitionRecord>> {
        self.partitions.values()
    }

    /// Whether the owner of every partition has a live session. It does not visit the partitions.
    #[must_use]
    pub fn all_partitions_are_owned(&self) -> bool {
        let owned = self.members().filter_map(|member| self.owned.get(&member.session?));
        owned.sum::<usize>() == self.partitions.len()
    }

    /// The configuration of a consumer group.
    #[must_use]
    pub fn group(&self, name: &GroupName) -> Option<&Arc<GroupRecord>> {
        self.groups.get(name)
    }

    /// All configured consumer groups in order of name.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<GroupRecord>> {
        self.groups.values()
    }

    /// The record of a temporary queue. One with a generated name has none until it is bound.
    #[must_use]
    pub fn temporary_queue(&self, name: &GroupName) -> Option<&Arc<GroupRecord>> {
        self.temporary.get(name)
    }

    /// All records of temporary queues in order of name.
    pub fn temporary_queues(&self) -> impl Iterator<Item = &Arc<GroupRecord>> {
        self.temporary.values()
    }

    /// The topics and groups that have changed after `revision`, possibly with repetitions. `None` if that is no longer known.
    #[must_use]
    pub fn changed_since(&self, revision: Revision) -> Option<impl Iterator<Item = &Changed>> {
        self.recent.since(revision)
    }

    /// The exchanges and their bindings.
    #[must_use]
    pub fn routing(&self) -> &RoutingTable {
        &self.routing
    }

    /// A revision that includes every command about exchanges and bindings that the table has seen.
    #[must_use]
    pub fn routing_revision(&self) -> Revision {
        self.routing_revision
    }

    /// The tenants have not changed after this revision, except for what they use. The table does not hold them.
    #[must_use]
    pub fn tenants_revision(&self) -> Revision {
        self.tenants_revision
    }

    /// The brokers whose sessions ended in the last 10 minutes, and after the last start of another broker. The latest comes
    /// first, and may have a new session already.
    pub fn departed_brokers(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.departures.recent(self.wall_ms).filter_map(|broker| self.members.get(&broker))
    }

    /// Keeps what only events tell from the table that this one replaces.
    pub(super) fn continue_from(&mut self, old: &Self) {
        self.departures = old.departures.clone();
        for member in self.members.values() {
            self.departures.observe(old.member(member.id).map(Arc::as_ref), member, self.wall_ms);
        }
    }

    /// Adds the exchanges and bindings of the view that the table was built from.
    pub(super) fn with_routing(self, routing: RoutingTable) -> Self {
        Self { routing, routing_revision: self.revision, ..self }
    }

    /// The exchanges that events have removed since the last call.
    pub(super) fn take_removed_exchanges(&mut self) -> Vec<Exchange> {
        std::mem::take(&mut self.removed_exchanges)
    }

    /// Builds a table from the pieces of a view.
    pub(super) fn from_view(pieces: Vec<MetaView>, controls: Vec<TopicControl>) -> Self {
        let mut t = Self::default();
        for control in controls {
            t.put_control(control);
        }
        for piece in pieces {
            t.revision = t.revision.max(piece.revision);
            t.cluster = t.cluster.or(piece.cluster);
            t.wall_ms = t.wall_ms.max(piece.wall_ms);
            for m in piece.members {
                t.members.insert(m.id, Arc::new(m));
            }
            for topic in piece.topics {
                t.put_topic(topic);
            }
            for p in piece.partitions {
                t.put_partition(p.id, Some(p));
            }
            for g in piece.groups {
                let records = if g.is_temporary() { &mut t.temporary } else { &mut t.groups };
                records.insert(g.name.clone(), Arc::new(g));
            }
        }
        t.last_change = t.revision;
        t.tenants_revision = t.revision;
        t.recent = Recent::starting_at(t.revision);
        t
    }

    /// Applies one event; false when the table has it already.
    pub(super) fn apply(&mut self, event: &Watched) -> bool {
        if event.revision <= self.revision {
            return false;
        }
        self.revision = event.revision;
        self.last_change = event.revision;
        for change in &event.changes {
            if let Some(changed) = self.subject(change) {
                self.recent.push(event.revision, changed);
            }
            match change {
                Change::Topic(t) => self.put_topic(t.clone()),
                Change::TopicRemoved(id) => self.remove_topic(*id),
                Change::Partition(p) => self.put_partition(p.id, Some(p.clone())),
                Change::PartitionRemoved(id) => self.put_partition(*id, None),
                Change::Member(m) => {
                    let old = self.members.insert(m.id, Arc::new(m.clone()));
                    self.departures.observe(old.as_deref(), m, self.wall_ms);
                }
                Change::MemberRemoved(id) => {
                    self.members.remove(id);
                }
                Change::TopicControl(c) => self.put_control(c.clone()),
                Change::Routing(routing) => {
                    self.routing_revision = event.revision;
                    self.removed_exchanges.extend(self.routing.apply(routing));
                }
                Change::Tenants => self.tenants_revision = event.revision,
                Change::Time(ms) => self.wall_ms = *ms,
                Change::Group(g) => {
                    let records = if g.is_temporary() { &mut self.temporary } else { &mut self.groups };
                    records.insert(g.name.clone(), Arc::new(g.clone()));
                }
                Change::GroupRemoved(name) => {
                    self.groups.remove(name);
                    self.temporary.remove(name);
                }
            }
        }
        true
    }

    /// The topic or group that a change is about. Call it before the change is applied.
    fn subject(&self, change: &Change) -> Option<Changed> {
        let topic = |id: TopicId| self.topics.get(&id).map(|t| Changed::Topic(id, t.name.clone()));
        match change {
            Change::Topic(t) => Some(Changed::Topic(t.id, t.name.clone())),
            Change::TopicRemoved(id) => topic(*id),
            Change::TopicControl(c) => topic(c.topic),
            Change::Group(g) if !g.is_temporary() => Some(Changed::Group(g.name.clone())),
            Change::GroupRemoved(name) if self.groups.contains_key(name) => {
                Some(Changed::Group(name.clone()))
            }
            _ => None,
        }
    }

    /// Nothing that is followed changed up to this revision.
    pub(super) fn advance(&mut self, revision: Revision) -> bool {
        let news = revision > self.revision;
        self.revision = self.revision.max(revision);
        news
    }

    fn put_partition(&mut self, id: PartitionId, record: Option<PartitionRecord>) {
        if let Some(owner) = record.as_ref().and_then(|p| p.owner) {
            *self.owned.entry(owner.session).or_default() += 1;
        }
        let old = match record {
            Some(record) => self.partitions.insert(id, Arc::new(record)),
            None => self.partitions.remove(&id),
        };
        if let Some(owner) = old.and_then(|p| p.owner)
            && let Some(count) = self.owned.remove(&owner.session).filter(|count| *count > 1)
        {
            self.owned.insert(owner.session, count - 1);
        }
    }

    fn put_topic(&mut self, topic: TopicRecord) {
        // The name of a topic that is being deleted is free at once, and may belong to a new topic already.
        if topic.deleting {
            if self.names.get(&topic.name) == Some(&topic.id) {
                self.names.remove(&topic.name);
            }
        } else {
            self.names.insert(topic.name.clone(), topic.id);
        }
        self.topics.insert(topic.id, Arc::new(topic));
    }

    fn put_control(&mut self, control: TopicControl) {
        let control = Arc::new(control);
        if control.growths.marked().next().is_some() {
            self.marked.insert(control.topic, control.clone());
        } else {
            self.marked.remove(&control.topic);
        }
        self.controls.insert(control.topic, control);
    }

    fn remove_topic(&mut self, id: TopicId) {
        self.controls.remove(&id);
        self.marked.remove(&id);
        if let Some(old) = self.topics.remove(&id)
            && self.names.get(&old.name) == Some(&id)
        {
            self.names.remove(&old.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::{TopicConfig, Version};

    use super::*;

    fn topic(id: u64, name: &str, deleting: bool) -> TopicRecord {
        TopicRecord {
            id: TopicId(id),
            version: Version(1),
            name: TopicName::new(name).unwrap(),
            partitions: 1,
            config: TopicConfig::default(),
            created_ms: 0,
            deleting,
        }
    }

    fn event(revision: u64, changes: Vec<Change>) -> Watched {
        Watched { revision: Revision(revision), changes }
    }

    #[test]
    fn changes_are_listed_without_those_of_temporary_queues() {
        let name = |name: &str| GroupName::new(name).unwrap();
        let queue = |queue: &str, key: &str| {
            let (mode, settings) = (tidemill_types::GroupMode::Queue, [(key, "7")].into_iter().collect());
            let config =
                tidemill_types::GroupConfig { mode, settings, ..tidemill_types::GroupConfig::default() };
            Change::Group(GroupRecord { name: name(queue), version: Version(1), config })
        };
        let mut t = MetaTable::default();
        t.apply(&event(1, vec![Change::Topic(topic(1, "a", false))]));
        t.apply(&event(2, vec![queue("a", "internal.id"), queue("b", "internal.session")]));
        assert!(t.group(&name("b")).is_none() && t.temporary_queue(&name("b")).is_some());
        t.apply(&event(3, vec![Change::GroupRemoved(name("b")), Change::TopicRemoved(TopicId(1))]));
        assert_eq!(t.temporary_queues().count(), 0);
        let changed: Vec<Changed> = t.changed_since(Revision(1)).unwrap().cloned().collect();
        let removed = Changed::Topic(TopicId(1), TopicName::new("a").unwrap());
        assert_eq!(changed, [Changed::Group(name("a")), removed]);
    }

    #[test]
    fn partitions_without_a_live_owner_are_noticed_from_counts() {
        let broker = MemberId(uuid::Uuid::from_u128(1));
        let member = |session: Option<u64>| {
            Change::Member(Member {
                id: broker,
                role: MemberRole::Broker,
                name: "b".into(),
                incarnation: tidemill_types::Incarnation(1),
                pending_incarnation: None,
                endpoint: tidemill_types::Endpoint { host: "127.0.0.1".into(), port: 1 },
                zone: String::new(),
                node: String::new(),
                state: tidemill_types::BookieState::Rw,
                limbo_count: 0,
                session: session.map(SessionId),
                lanes: Vec::new(),
                free_bytes: 0,
                restarting: false,
                stalled: false,
            })
        };
        let id = |index| PartitionId { topic: TopicId(1), index };
        let partition = |index, session: Option<u64>| {
            Change::Partition(PartitionRecord {
                id: id(index),
                version: Version(1),
                owner: session.map(|session| tidemill_types::Owner { broker, session: SessionId(session) }),
                epoch: tidemill_types::Epoch(1),
                assigned: None,
                chain: Vec::new(),
                log_start: tidemill_types::Offset(0),
            })
        };
        let mut t = MetaTable::default();
        let steps = [
            (vec![member(Some(7)), partition(0, None), partition(1, Some(7))], false),
            (vec![partition(0, Some(7)), partition(1, Some(7))], true),
            (vec![member(None)], false),
            (vec![member(Some(8)), partition(0, Some(8))], false),
            (vec![Change::PartitionRemoved(id(1))], true),
        ];
        for (revision, (changes, expected)) in (1..).zip(steps) {
            t.apply(&event(revision, changes));
            assert_eq!(t.all_partitions_are_owned(), expected, "at revision {revision}");
        }
        assert_eq!(t.owned, BTreeMap::from([(SessionId(8), 1)]));
    }

    #[test]
    fn a_name_goes_to_the_topic_that_lives() {
        let mut t = MetaTable::from_view(
            vec![
                MetaView { revision: Revision(5), topics: vec![topic(1, "a", false)], ..Default::default() },
                MetaView { revision: Revision(5), topics: vec![topic(2, "b", false)], ..Default::default() },
            ],
            vec![],
        );
        let a = TopicName::new("a").unwrap();
        assert!(!t.apply(&event(5, vec![Change::TopicRemoved(TopicId(1))])), "an event that it has already");
        assert!(t.apply(&event(6, vec![Change::Topic(topic(1, "a", true))])));
        assert!(t.topic_by_name(&a).is_none());
        assert!(t.apply(&event(7, vec![Change::Topic(topic(3, "a", false))])));
        assert!(t.apply(&event(8, vec![Change::TopicRemoved(TopicId(1))])));
        assert_eq!(t.topic_by_name(&a).map(|t| t.id), Some(TopicId(3)));
        assert!(t.advance(Revision(11)));
        assert!(!t.advance(Revision(10)));
        assert_eq!(t.revision(), Revision(11));
    }
}
