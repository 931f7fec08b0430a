//! Connects the pure group coordinator to the runner.

use std::{collections::BTreeSet, num::NonZeroU32, sync::Arc, time::Duration};

use tidemill_broker_base::{
    coordinator::{
        group_records,
        machine::{Pieces, StateMachine},
    },
    limits::MAX_GROUP_PARTITIONS,
    metadata::KnownLevel,
    metrics::BrokerMetrics,
};
use tidemill_group::{Coordinator, Effects, GroupState, Now, Settings, log::Key};
use tidemill_meta_client::{Changed, MetaMirror};
use tidemill_partition_log::{LogContext, StoredBatch};
use tidemill_record::partition_for_key;
use tidemill_runtime::defaults;
use tidemill_types::{GroupName, Offset, PartitionId, Revision, TopicId, TopicName, give_up::GIVE_UP_LEVEL};
use tokio::sync::watch;

use super::{
    memory::{Accounts, GroupMemory},
    owner_zones::Published,
    view::View,
};

/// How often committed offsets are checked for expiry. They are kept for days.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// How often idle groups are evicted while memory is short.
const EVICTION_INTERVAL: Duration = Duration::from_secs(2);

/// The index of a group's partition in an offsets topic with `partitions` partitions.
pub(super) fn partition_index(group: &GroupName, partitions: NonZeroU32) -> u32 {
    partition_for_key(group.as_str().as_bytes(), partitions)
}

/// What all group coordinators of a broker use.
#[derive(Clone)]
pub(super) struct Environment {
    pub(super) view: watch::Receiver<View>,
    pub(super) owner_zones: watch::Receiver<Published>,
    pub(super) zone_settle: Duration,
    pub(super) mirror: MetaMirror,
    pub(super) level: KnownLevel,
    pub(super) logs: Arc<LogContext>,
    pub(super) metrics: BrokerMetrics,
    pub(super) memory: Arc<GroupMemory>,
    /// For groups that are not declared and configure no retention.
    pub(super) offsets_retention: Duration,
}

/// The groups of one partition of the offsets topic.
pub(crate) struct GroupMachine {
    pub(super) groups: Coordinator,
    pub(super) accounts: Accounts,
    partition: PartitionId,
    partitions: NonZeroU32,
    env: Environment,
    /// The revision of the view that was applied last.
    applied: Option<Revision>,
    next_expiry: Duration,
    next_eviction: Duration,
    /// The gauges and the sizes of changed groups are updated at each whole second, when an idle coordinator has its tick.
    next_gauges: Duration,
    /// [`Coordinator::member_changes`] when the groups were last visited, and what that found. No member expires before the deadline.
    visited: u64,
    members: usize,
    deadline: Option<Duration>,
}

impl GroupMachine {
    pub(super) fn new(env: Environment, partition: PartitionId, partitions: NonZeroU32) -> Self {
        let groups = Coordinator::new(Settings {
            session: defaults::GROUP_SESSION,
            rebalance: defaults::GROUP_REBALANCE,
            offsets_retention: env.offsets_retention,
            zone_settle: env.zone_settle,
            ..Settings::default()
        });
        let accounts = Accounts::new(env.memory.clone(), partition.index);
        Self {
            groups,
            accounts,
            partition,
            partitions,
            env,
            applied: None,
            next_expiry: Duration::ZERO,
            next_eviction: Duration::ZERO,
            next_gauges: Duration::ZERO,
            visited: 0,
            members: 0,
            deadline: None,
        }
    }

    /// Offsets expire only once both the quorum's clock and this broker's say so.
    fn passed_ms(&self, now: Now) -> Option<i64> {
        Some(self.env.logs.meta.quorum_time_ms()?.min(now.wall_ms))
    }

    fn apply_level(&mut self) {
        if self.env.level.is_at_least(GIVE_UP_LEVEL) {
            self.groups.allow_notes();
        }
    }

    fn apply_owner_zones(&mut self, now: Now) {
        let owners = self.env.owner_zones.borrow_and_update().clone();
        if let Some(owners) = owners {
            self.groups.set_owner_zones(owners, now);
        }
    }

    /// The groups of this partition whose configurations may have changed since the last view, and the topics that have
    /// changed. The latter are `None` if any may have.
    fn changes(&self) -> (BTreeSet<GroupName>, Option<BTreeSet<TopicName>>) {
        let table = self.env.mirror.table();
        let is_own = |name: &GroupName| partition_index(name, self.partitions) == self.partition.index;
        let Some(changes) = self.applied.and_then(|applied| table.changed_since(applied)) else {
            let stored = table.groups().map(|group| &group.name).filter(|name| is_own(name));
            return (stored.chain(self.groups.configured()).cloned().collect(), None);
        };
        let (mut groups, mut topics) = (BTreeSet::new(), BTreeSet::new());
        for changed in changes {
            match changed {
                Changed::Group(name) => groups.extend(is_own(name).then(|| name.clone())),
                Changed::Topic(_, name) => {
                    topics.insert(name.clone());
                }
            }
        }
        (groups, Some(topics))
    }

    /// The partitions that count towards a group's lag: all partitions of every topic that it has a commit or an assignment
    /// in, or declares. Those without a commit are left out beyond [`MAX_GROUP_PARTITIONS`].
    pub(super) fn tracked_partitions(&self, name: &GroupName, state: &GroupState) -> BTreeSet<PartitionId> {
        // A queue commits no offsets, so its lag would only grow.
        if self.groups.config_of(name).is_some_and(|config| config.mode != tidemill_types::GroupMode::Stream)
        {
            return BTreeSet::new();
        }
        let held = state.members.values().flat_map(|m| m.assigned.keys().chain(m.revoking.keys()));
        let mut all: BTreeSet<PartitionId> = state.offsets.keys().chain(held).copied().collect();
        let table = self.env.mirror.table();
        let declared = state.declared.topics.iter().filter_map(|name| Some(table.topic_by_name(name)?.id));
        let topics: BTreeSet<TopicId> = all.iter().map(|p| p.topic).chain(declared).collect();
        for topic in topics.into_iter().filter(|id| !table.is_tombstone(*id)).filter_map(|id| table.topic(id))
        {
            let mut partitions = (0..topic.partitions).map(|index| PartitionId { topic: topic.id, index });
            while all.len() < MAX_GROUP_PARTITIONS
                && let Some(id) = partitions.next()
            {
                all.insert(id);
            }
        }
        all
    }
}

impl StateMachine for GroupMachine {
    type Effects = Effects;
    type Cursor = Key;

    fn replay(&mut self, batch: &StoredBatch, from: Offset) -> Result<(), String> {
        for record in &group_records::read(batch, from.0)? {
            self.groups.replay(record);
        }
        Ok(())
    }

    fn start(&mut self, now: Now) -> Effects {
        self.groups.loaded(now);
        for (name, _) in self.groups.states() {
            self.accounts.touch(name);
        }
        self.accounts.refresh(&self.groups);
        self.next_expiry = now.mono + EXPIRY_INTERVAL;
        self.groups.init_topics(self.env.view.borrow().topics.clone());
        self.apply_level();
        self.apply_owner_zones(now);
        self.apply_input(now)
    }

    async fn input_changed(&mut self) -> bool {
        self.env.view.changed().await.is_ok()
    }

    fn apply_input(&mut self, now: Now) -> Effects {
        let view = self.env.view.borrow_and_update().clone();
        // The mirror may be ahead of the view. Its later changes are then listed again with the next view.
        let (groups, topics) = self.changes();
        self.applied = Some(view.revision);
        let mut effects = Effects::default();
        for name in groups {
            let config = self.env.mirror.table().group(&name).map(|group| Arc::new(group.config.clone()));
            if self.groups.config_of(&name) != config.as_ref() {
                effects.merge(self.groups.set_config(&name, config, now));
            }
        }
        effects.merge(match topics {
            Some(changed) => self.groups.update_topics(view.topics, &changed, now),
            None => self.groups.set_topics(view.topics, now),
        });
        effects
    }

    fn tick(&mut self, now: Now, stalled: bool) -> Effects {
        if stalled {
            self.groups.loaded(now);
        }
        self.apply_level();
        if self.env.owner_zones.has_changed().is_ok_and(|changed| changed) {
            self.apply_owner_zones(now);
        }
        let metrics = &self.env.metrics;
        let mut effects = Effects::default();
        if self.visited != self.groups.member_changes() || self.deadline.is_some_and(|at| at <= now.mono) {
            self.visited = self.groups.member_changes();
            self.members = self.groups.states().map(|(_, state)| state.members.len()).sum();
            self.deadline = self.groups.next_deadline();
        }
        if self.deadline.is_some_and(|at| at <= now.mono) {
            effects = self.groups.expire_members(now);
            metrics.group_members_removed.inc_by(effects.changed.len() as u64);
            effects.merge(self.groups.repair_zones(now));
        }
        if now.mono >= self.next_gauges {
            self.next_gauges = Duration::from_secs(now.mono.as_secs() + 1);
            self.accounts.refresh(&self.groups);
            metrics.groups_of(self.partition.index, self.groups.len(), self.members);
        }
        if now.mono >= self.next_expiry {
            self.next_expiry = now.mono + EXPIRY_INTERVAL;
            if let Some(passed_ms) = self.passed_ms(now) {
                effects.merge(self.groups.expire_offsets(passed_ms));
            }
        }
        if now.mono >= self.next_eviction {
            self.next_eviction = now.mono + EVICTION_INTERVAL;
            if let Some(passed_ms) = self.passed_ms(now) {
                effects.merge(self.accounts.evict(&mut self.groups, passed_ms));
            }
        }
        effects
    }

    fn is_idle(&self) -> bool {
        // A rest ends at the next whole second, which may be a later one than it was at the tick.
        let rest_end = self.next_gauges + Duration::from_secs(1);
        self.visited == self.groups.member_changes() && self.deadline.is_none_or(|at| at >= rest_end)
    }

    fn durable(&mut self, effects: &Effects) {
        for record in &effects.records {
            self.accounts.touch(record.key.group());
        }
        for record in effects.records.iter().filter(|r| r.value.is_some()) {
            if matches!(record.key, Key::Group(_)) {
                self.env.metrics.group_rebalances.inc();
            } else if matches!(record.key, Key::Offset(..)) {
                self.env.metrics.group_commits.inc();
            }
        }
    }

    fn snapshot_size(&self) -> Option<u64> {
        let table = self.env.mirror.table();
        let compacted = table.topic(self.partition.topic).is_some_and(|t| t.config.cleanup.policy.compacts());
        drop(table);
        (!compacted)
            .then(|| self.groups.list().map(|g| (200 + g.offsets * 96 + g.members * 512) as u64).sum())
    }

    fn snapshot_part(&self, after: Option<&Key>, max_bytes: usize) -> (Pieces<'_, Effects>, Option<Key>) {
        let (records, next) = self.groups.snapshot(after, max_bytes);
        (Box::new(std::iter::once(Effects { records, ..Effects::default() })), next)
    }
}

impl Drop for GroupMachine {
    fn drop(&mut self) {
        self.env.metrics.groups_of(self.partition.index, 0, 0);
    }
}
