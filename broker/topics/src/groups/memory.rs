//! Divides the memory for the offsets and members of groups among users.
//!
//! A user is charged for what its requests add, and may hold half of what the others leave. Charges are not stored, so what a
//! coordinator loads from its log counts as held by others.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, permits},
    memory::{Pool, Share},
};
use tidemill_group::{Coordinator, Effects, GroupError, GroupState, Outcome, log::Key};
use tidemill_types::GroupName;

use super::{
    eviction::{self, IdleGroup, Shortage, excess},
    footprint::{Growth, group_bytes},
};

/// What a user may hold however little is left, so that others cannot lock it out: about 6,000 offsets or 300 members.
const MIN_USER_BYTES: usize = 1 << 20;

/// The user that is charged for a request. Administrators, roles and callers without authentication are limited only by the pool.
#[derive(Clone)]
pub(super) struct Payer(Option<Arc<str>>);

impl Payer {
    pub(super) fn of(ctx: &RequestContext) -> Self {
        let is_limited = ctx.principal.is_user() && !permits(ctx, Permission::Manage, Resource::Cluster);
        Self(is_limited.then(|| ctx.principal.name().into()))
    }
}

#[derive(Default)]
struct Holder {
    bytes: usize,
    /// Whether a refusal has been logged.
    warned: bool,
}

struct Usage {
    total: Share,
    users: BTreeMap<Arc<str>, Holder>,
}

/// The memory of all group coordinators of a broker.
pub(super) struct GroupMemory {
    pool: Pool,
    usage: Mutex<Usage>,
    /// The idle groups of each coordinator, by the index of its partition. They are listed only while memory is short.
    idle: Mutex<BTreeMap<u32, Vec<IdleGroup>>>,
}

impl GroupMemory {
    pub(super) fn new(pool: Pool) -> Arc<Self> {
        let usage = Usage { total: Share::new(pool.clone()), users: BTreeMap::new() };
        Arc::new(Self { pool, usage: Mutex::new(usage), idle: Mutex::default() })
    }

    /// Refuses a new group if the pool is full. Groups that exist keep working.
    fn check_new_group(&self) -> Result<(), GroupError> {
        if self.pool.room() > 0 {
            return Ok(());
        }
        let what = "bytes of offsets and members on this broker: delete unused groups, or raise memory-bytes";
        Err(GroupError::TooMany { what, max: usize::try_from(self.pool.used()).unwrap_or(usize::MAX) })
    }

    /// What a user that holds `own` bytes may hold.
    fn user_limit(&self, usage: &Usage, own: usize) -> usize {
        let half_of_others = (usage.total.bytes() - own as u64) / 2;
        let max =
            self.pool.spec().per_holder.saturating_sub(half_of_others).min(own as u64 + self.pool.room());
        usize::try_from(max).unwrap_or(usize::MAX).max(MIN_USER_BYTES)
    }

    fn shortage(&self) -> Shortage {
        let usage = self.usage.lock();
        let [used, room] =
            [self.pool.used(), self.pool.room()].map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let mut shortage = Shortage { total: excess(used, used.saturating_add(room)), ..Shortage::default() };
        for (user, holder) in
            usage.users.iter().filter(|(_, holder)| excess(holder.bytes, MIN_USER_BYTES) > 0)
        {
            let bytes = excess(holder.bytes, self.user_limit(&usage, holder.bytes));
            if bytes > 0 {
                shortage.users.insert(user.clone(), bytes);
            }
        }
        shortage
    }

    fn check(&self, user: &str, growth: usize) -> Result<(), GroupError> {
        let mut usage = self.usage.lock();
        let own = usage.users.get(user).map_or(0, |holder| holder.bytes);
        let max = self.user_limit(&usage, own);
        if own + growth <= max {
            return Ok(());
        }
        // The errors of some protocols have no message.
        if let Some(holder) = usage.users.get_mut(user).filter(|holder| !holder.warned) {
            holder.warned = true;
            tracing::warn!(user, limit = max, "a user's groups have reached their memory limit");
        }
        let what = "bytes of offsets and members for this user on this broker: delete unused groups, commit less metadata, or raise memory-bytes";
        Err(GroupError::TooMany { what, max })
    }
}

/// The size of a group, and the part of it that each user has added.
#[derive(Default)]
struct Account {
    bytes: usize,
    charges: Vec<(Arc<str>, usize)>,
}

impl Account {
    /// Charges growth to `user`. A group that shrinks relieves its users in proportion.
    fn resize(&mut self, bytes: usize, user: Option<&Arc<str>>, usage: &mut Usage) {
        let old = std::mem::replace(&mut self.bytes, bytes);
        usage.total.set(usage.total.bytes() - old as u64 + bytes as u64);
        if bytes < old {
            self.charges.retain_mut(|(name, charge)| {
                let kept = usize::try_from(*charge as u128 * bytes as u128 / old as u128).unwrap_or(*charge);
                if let Some(holder) = usage.users.get_mut(&**name) {
                    holder.bytes -= *charge - kept;
                    if holder.bytes == 0 {
                        usage.users.remove(&**name);
                    }
                }
                *charge = kept;
                kept > 0
            });
        } else if let Some(user) = user.filter(|_| bytes > old) {
            usage.users.entry(user.clone()).or_default().bytes += bytes - old;
            match self.charges.iter_mut().find(|(name, _)| name == user) {
                Some((_, charge)) => *charge += bytes - old,
                None => self.charges.push((user.clone(), bytes - old)),
            }
        }
    }
}

/// What the groups of one coordinator hold of the [`GroupMemory`]. It is returned on drop.
pub(super) struct Accounts {
    memory: Arc<GroupMemory>,
    /// The index of the coordinator's partition.
    index: u32,
    groups: BTreeMap<GroupName, Account>,
    /// The groups that have changed since [`Self::refresh`].
    stale: BTreeSet<GroupName>,
}

impl Accounts {
    pub(super) fn new(memory: Arc<GroupMemory>, index: u32) -> Self {
        Self { memory, index, groups: BTreeMap::new(), stale: BTreeSet::new() }
    }

    /// Runs `operation` and charges `payer` for it, unless the request needs more memory than `payer` has left.
    pub(super) fn run<R: Growth, T>(
        &mut self,
        coordinator: &mut Coordinator,
        payer: &Payer,
        request: R,
        operation: impl FnOnce(&mut Coordinator, R) -> Outcome<T>,
    ) -> Outcome<T> {
        let Some(user) = &payer.0 else {
            if coordinator.group(request.group()).is_none()
                && let Err(refused) = self.memory.check_new_group()
            {
                return Outcome { effects: Effects::default(), answer: Err(refused) };
            }
            return operation(coordinator, request);
        };
        let name = request.group().clone();
        let growth = coordinator.group(&name).map_or_else(
            || {
                let empty = GroupState::default();
                group_bytes(&empty) + request.growth(&empty)
            },
            |group| request.growth(group),
        );
        if growth > 0
            && let Err(refused) = self.memory.check(user, growth)
        {
            return Outcome { effects: Effects::default(), answer: Err(refused) };
        }
        let outcome = operation(coordinator, request);
        // The size of an assignment is known only afterwards. Commits that replace offsets are too frequent to measure.
        if outcome.effects.records.iter().any(|r| growth > 0 || !matches!(r.key, Key::Offset(..))) {
            self.measure(coordinator, &name, Some(user));
        }
        outcome
    }

    /// Deletes this coordinator's part of the broker's oldest idle groups, if memory is short. Call it regularly: the first call
    /// of a shortage only lists the groups, so that the next one can compare them with those of the other coordinators.
    pub(super) fn evict(&mut self, coordinator: &mut Coordinator, wall_ms: i64) -> Effects {
        let memory = self.memory.clone();
        // The lock keeps the shortage and the lists consistent while groups are deleted.
        let mut lists = memory.idle.lock();
        let (shortage, mut effects) = (memory.shortage(), Effects::default());
        if shortage == Shortage::default() {
            lists.remove(&self.index);
            return effects;
        }
        let idle = coordinator.idle_groups(wall_ms).filter_map(|(used_ms, name)| {
            let Account { bytes, charges } = self.groups.get(name)?;
            Some(IdleGroup { used_ms, name: name.clone(), bytes: *bytes, charges: charges.clone() })
        });
        if lists.insert(self.index, idle.collect()).is_none() {
            return effects;
        }
        let chosen = eviction::choose(lists.values().flatten().collect(), shortage);
        let chosen: BTreeSet<GroupName> = chosen.into_iter().map(|group| group.name.clone()).collect();
        let own = lists.entry(self.index).or_default();
        for IdleGroup { name, used_ms, .. } in own.extract_if(.., |group| chosen.contains(&group.name)) {
            let idle_s = wall_ms.saturating_sub(used_ms) / 1_000;
            tracing::warn!(group = %name, idle_s, "deleted an idle group because the memory for groups is full");
            effects.merge(coordinator.delete(&name).effects);
            self.measure(coordinator, &name, None);
        }
        effects
    }

    /// Notes that a group has changed.
    pub(super) fn touch(&mut self, name: &GroupName) {
        if !self.stale.contains(name) {
            self.stale.insert(name.clone());
        }
    }

    /// Measures the groups that have changed.
    pub(super) fn refresh(&mut self, coordinator: &Coordinator) {
        for name in std::mem::take(&mut self.stale) {
            self.measure(coordinator, &name, None);
        }
    }

    fn measure(&mut self, coordinator: &Coordinator, name: &GroupName, user: Option<&Arc<str>>) {
        let bytes = coordinator.group(name).map_or(0, group_bytes);
        self.groups.entry(name.clone()).or_default().resize(bytes, user, &mut self.memory.usage.lock());
        if bytes == 0 {
            self.groups.remove(name);
        }
    }
}

impl Drop for Accounts {
    fn drop(&mut self) {
        self.memory.idle.lock().remove(&self.index);
        let mut usage = self.memory.usage.lock();
        for account in self.groups.values_mut() {
            account.resize(0, None, &mut usage);
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{config::BrokerConfig, memory::Memory};
    use tidemill_group::{Commit, Committed, Now};
    use tidemill_types::{PartitionId, TopicId};

    use super::*;

    struct Fixture {
        accounts: Accounts,
        coordinator: Coordinator,
        now: Now,
    }

    fn name(group: &str) -> GroupName {
        GroupName::new(group).unwrap()
    }

    /// With 32 MiB for groups.
    fn memory() -> Arc<GroupMemory> {
        let config = BrokerConfig { memory_bytes: 64 << 20, ..BrokerConfig::default() };
        GroupMemory::new(Memory::new(&config).pools().groups.clone())
    }

    impl Fixture {
        fn new() -> Self {
            Self {
                accounts: Accounts::new(memory(), 0),
                coordinator: Coordinator::default(),
                now: Now::default(),
            }
        }

        /// Commits 100 offsets, each with `metadata` bytes.
        fn commit(&mut self, user: Option<&str>, group: &str, metadata: usize) -> Result<(), GroupError> {
            let offset = Committed { metadata: "m".repeat(metadata), ..Committed::default() };
            let offsets = (0..100).map(|index| (PartitionId { topic: TopicId(1), index }, offset.clone()));
            let commit = Commit { group: name(group), member: None, number: 0, offsets: offsets.collect() };
            let payer = Payer(user.map(Arc::from));
            self.accounts.touch(&name(group));
            let outcome =
                self.accounts.run(&mut self.coordinator, &payer, commit, |c, r| c.commit(r, self.now));
            outcome.answer.map(drop)
        }

        /// Creates groups of 418 KiB until one is refused, and returns their number.
        fn fill(&mut self, user: &str) -> usize {
            (0..100).take_while(|n| self.commit(Some(user), &format!("{user}-{n}"), 4_096).is_ok()).count()
        }
    }

    #[test]
    fn a_user_gets_half_of_what_the_others_leave_and_never_nothing() {
        let mut f = Fixture::new();
        assert_eq!(["a", "b", "c", "d", "e", "f"].map(|user| f.fill(user)), [39, 19, 10, 5, 2, 2]);
        assert_eq!(f.coordinator.len(), 77, "a refused commit creates no group");
        assert_eq!(f.commit(Some("late"), "late", 0), Ok(()));
        assert_eq!(f.commit(None, "admin", 4_096), Ok(()));
    }

    #[test]
    fn a_caller_without_a_limit_creates_no_group_once_the_pool_is_full() {
        let mut f = Fixture::new();
        let mut create = |n: &usize| {
            f.accounts.refresh(&f.coordinator);
            f.commit(None, &n.to_string(), 4_096).is_ok()
        };
        assert_eq!((0..100).take_while(&mut create).count(), 79);
        assert!(create(&0), "a group that exists can still commit");
    }

    #[test]
    fn a_user_at_its_limit_can_replace_offsets_and_make_room() {
        let mut f = Fixture::new();
        f.fill("a");
        assert!(matches!(
            f.commit(Some("a"), "new", 4_096),
            Err(GroupError::TooMany { max: 0x100_0000, .. })
        ));
        assert_eq!(f.commit(Some("a"), "a-0", 4_096), Ok(()));
        f.coordinator.delete(&name("a-0")).answer.unwrap();
        f.accounts.refresh(&f.coordinator);
        assert_eq!(f.commit(Some("a"), "new", 4_096), Ok(()));

        let memory = f.accounts.memory.clone();
        drop(f);
        let usage = memory.usage.lock();
        assert_eq!((usage.total.bytes(), usage.users.len()), (0, 0));
    }

    const WEEK_MS: i64 = 7 * 86_400_000;

    fn evict(coordinators: &mut [Fixture], wall_ms: i64) {
        for f in coordinators {
            f.accounts.refresh(&f.coordinator);
            f.accounts.evict(&mut f.coordinator, wall_ms);
        }
    }

    #[test]
    fn a_full_pool_evicts_the_oldest_idle_groups_of_all_coordinators() {
        let (mut first, mut second) = (Fixture::new(), Fixture::new());
        second.accounts = Accounts::new(first.accounts.memory.clone(), 1);
        for n in 0..79 {
            let f = if n < 2 { &mut second } else { &mut first };
            f.now.wall_ms = n;
            f.commit(None, &n.to_string(), 4_096).unwrap();
        }
        let mut all = [first, second];
        (0..3).for_each(|_| evict(&mut all, WEEK_MS - 1));
        assert!(all[0].commit(None, "new", 0).is_err(), "no group is idle yet");
        (0..3).for_each(|_| evict(&mut all, WEEK_MS + 1));
        (0..3).for_each(|_| evict(&mut all, 2 * WEEK_MS));
        let is_gone = |n: &i64| all.iter().all(|f| f.coordinator.group(&name(&n.to_string())).is_none());
        assert_eq!((0..79).filter(is_gone).collect::<Vec<_>>(), [0, 1, 2]);
        assert_eq!(all[0].commit(None, "new", 0), Ok(()));
    }

    #[test]
    fn a_user_at_its_limit_loses_only_its_own_idle_groups() {
        let mut all = [Fixture::new()];
        all[0].commit(Some("monthly"), "monthly", 0).unwrap();
        all[0].now.wall_ms = 1;
        all[0].fill("a");
        (0..3).for_each(|_| evict(&mut all, 2 * WEEK_MS));
        let [f] = &mut all;
        assert_eq!(
            ["monthly", "a-0", "a-9"].map(|g| f.coordinator.group(&name(g)).is_some()),
            [true, false, true]
        );
        assert_eq!(f.commit(Some("a"), "new", 4_096), Ok(()));
    }

    #[test]
    fn loaded_groups_count_against_the_memory() {
        let mut f = Fixture::new();
        f.fill("a");
        f.accounts = Accounts::new(memory(), 0);
        for (group, _) in f.coordinator.states() {
            f.accounts.touch(group);
        }
        f.accounts.refresh(&f.coordinator);
        assert_eq!(f.fill("b"), 19);
    }
}
