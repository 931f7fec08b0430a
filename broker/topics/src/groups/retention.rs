//! Finds the groups that retention is about to overtake, or has overtaken.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, future::join_all, stream};
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext,
    common::Common,
    deadline::Deadline,
    error::RequestError,
    metadata::Metadata,
    node::Node,
    ownership::Ownership,
    peers::{Forwarded, Service},
    routing::{AnyBroker, Router, Scoped, declare_requests},
};
use tidemill_types::{GroupName, Offset, PartitionId};
use tokio::time::Instant;

use super::{
    Groups,
    lag::lag,
    machine::GroupMachine,
    overtaking::{Losses, MAX_PARTITIONS, Position, Seen},
};

/// The first byte of this request among those of [`Service::Statistics`].
pub const HORIZONS_TAG: u8 = 125;
/// Timeout for a coordinator, and for the owners of partitions.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Partitions that an owner examines at once.
const AT_ONCE: usize = 16;
/// An owner reads the quorum to find a horizon, so one is reused for up to this time.
const MAX_HORIZON_AGE: Duration = Duration::from_mins(2);

/// For each partition, the offset before which retention deletes soon, and until when that is reused.
type Horizons = BTreeMap<PartitionId, (Offset, Instant)>;

/// A group whose unread records are deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Overtaken {
    /// The records that retention deletes next.
    pub expiring: u64,
    /// The deleted records that the group is going to skip.
    pub gap: u64,
}

/// What retention has taken from this broker's groups, and what it takes next.
pub struct RetentionWatch {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    ownership: Arc<Ownership>,
    router: Arc<Router>,
    losses: Arc<Mutex<Losses>>,
    horizons: Mutex<Horizons>,
    overtaken: Mutex<BTreeMap<GroupName, Overtaken>>,
}

declare_requests! {
    service = Service::Statistics, scope_tag = [HORIZONS_TAG];
    pub(super) fn dispatch(watch: &RetentionWatch, ctx, scope: ());

    /// Asks the owner of partitions before which offset retention deletes soon. It leaves out those that it cannot examine in time.
    AskHorizons { partitions: Vec<PartitionId> } -> Vec<(PartitionId, Offset)>
    where tag = [0], target = AnyBroker, repeatable = true
    { Ok(watch.own_horizons(partitions).await) }
}

/// The unread records before `horizon`.
pub(super) fn expiring(seen: Seen, horizon: Option<Offset>) -> u64 {
    seen.unread_from.zip(horizon).map_or(0, |(from, horizon)| lag(from, from, horizon.0).unsigned_abs())
}

fn positions(machine: &GroupMachine, most: usize) -> Vec<(GroupName, PartitionId, Position)> {
    let all = machine.groups.states().flat_map(|(name, state)| {
        let start_at = machine.groups.config_of(name).and_then(|config| config.start_at);
        let tracked = machine.tracked_partitions(name, state).into_iter();
        tracked.filter_map(move |id| Some((name.clone(), id, Position::of(state, id, start_at)?)))
    });
    all.take(most).collect()
}

/// Checks all groups here. `ranges` has the partitions that the caller has already looked up.
pub(super) async fn check(groups: &Groups, mut ranges: BTreeMap<PartitionId, (Offset, Offset)>) {
    let mut all = Vec::new();
    for (_, handle) in groups.coordinators.all().into_iter().filter(|(_, handle)| handle.is_serving()) {
        let most = MAX_PARTITIONS - all.len();
        // A coordinator that does not respond is moving, and its new owner checks these groups.
        all.extend(
            handle.query(Deadline::within(TIMEOUT), move |m| positions(m, most)).await.unwrap_or_default(),
        );
    }
    all.retain(|(_, id, _)| groups.retention.deletes_records(*id));
    let missing = all.iter().map(|(_, id, _)| *id).filter(|id| !ranges.contains_key(id)).collect();
    ranges.extend(groups.log_ranges(missing, TIMEOUT).await);
    groups.retention.observe(all, &ranges).await;
}

impl Groups {
    /// See [`RetentionWatch::deletes_records`].
    pub(super) fn deletes_records(&self, id: PartitionId) -> bool {
        self.retention.deletes_records(id)
    }

    /// See [`RetentionWatch::recent_horizons`].
    pub(super) async fn recent_horizons(&self, ids: BTreeSet<PartitionId>) -> BTreeMap<PartitionId, Offset> {
        self.retention.recent_horizons(ids).await
    }
}

impl RetentionWatch {
    pub(super) fn new(
        Common { node, metadata, ownership, router }: Common,
        losses: Arc<Mutex<Losses>>,
    ) -> Self {
        Self {
            node,
            metadata,
            ownership,
            router,
            losses,
            horizons: Mutex::default(),
            overtaken: Mutex::default(),
        }
    }

    /// Starts another broker's request, which is encoded after [`HORIZONS_TAG`].
    pub fn serve_horizons<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: &[u8],
    ) -> Result<Forwarded<'a, Bytes>, RequestError> {
        dispatch(self, ctx, request)
    }

    /// The groups here that had expiring records or a gap at the last check.
    pub fn overtaken(&self) -> BTreeMap<GroupName, Overtaken> {
        self.overtaken.lock().clone()
    }

    /// Whether records of the partition can be deleted by anything but compaction, which keeps what a group needs.
    pub(super) fn deletes_records(&self, id: PartitionId) -> bool {
        let table = self.metadata.mirror().table();
        table.topic(id.topic).is_some_and(|topic| topic.config.cleanup.policy.deletes())
    }

    /// Forgets a group that was deleted.
    pub(super) fn forget(&self, group: &GroupName) {
        self.losses.lock().forget(group);
        self.overtaken.lock().remove(group);
    }

    /// Compares the positions of all groups here with the starts and ends of their partitions.
    async fn observe(
        &self,
        all: Vec<(GroupName, PartitionId, Position)>,
        ranges: &BTreeMap<PartitionId, (Offset, Offset)>,
    ) {
        let (now, mut samples) = (Instant::now(), Vec::new());
        for (group, id, position) in all {
            let Some(range) = ranges.get(&id) else { continue };
            let seen = self.losses.lock().observe(&group, id, position, *range, now);
            samples.push((group, id, seen));
        }
        self.losses.lock().prune(now);
        self.horizons.lock().retain(|_, (_, until)| now < *until + MAX_HORIZON_AGE);
        let behind = samples.iter().filter(|(.., seen)| seen.is_behind && seen.unread_from.is_some());
        let horizons = self.recent_horizons(behind.map(|(_, id, _)| *id).collect()).await;
        let mut overtaken = BTreeMap::<GroupName, Overtaken>::new();
        for (group, id, seen) in samples {
            let expiring = expiring(seen, horizons.get(&id).copied());
            if expiring > 0 || seen.gap > 0 {
                let sum = overtaken.entry(group).or_default();
                sum.expiring += expiring;
                sum.gap += seen.gap;
            }
        }
        let expiring = overtaken.iter().map(|(group, sum)| (group.to_string(), sum.expiring));
        self.node.metrics().lag.replace_losses(expiring.collect(), self.losses.lock().totals());
        *self.overtaken.lock() = overtaken;
    }

    /// The horizons of these partitions, as far as they are known. An owner that does not respond leaves the previous one.
    pub(super) async fn recent_horizons(&self, ids: BTreeSet<PartitionId>) -> BTreeMap<PartitionId, Offset> {
        let now = Instant::now();
        let is_due = |id: &PartitionId| self.horizons.lock().get(id).is_none_or(|(_, until)| *until <= now);
        let due = ids.iter().copied().filter(is_due).collect();
        for (id, horizon) in self.find_horizons(due).await {
            let until = now + self.horizon_age(id);
            self.horizons.lock().insert(id, (horizon, until));
        }
        let ids: Vec<_> = ids.into_iter().filter(|id| self.can_expire(*id)).collect();
        let known = self.horizons.lock();
        ids.into_iter().filter_map(|id| Some((id, known.get(&id)?.0))).collect()
    }

    /// How long a partition's horizon is reused. A size limit can be reached at any time.
    fn horizon_age(&self, id: PartitionId) -> Duration {
        let table = self.metadata.mirror().table();
        let config = table.topic(id.topic).map(|t| &t.config).filter(|c| c.retention_bytes.is_none());
        let kept_ms = config
            .and_then(|c| tidemill_broker_base::topic_config::unread_retention_ms(c, self.node.config()));
        Duration::from_millis(kept_ms.unwrap_or(0) / 100).min(MAX_HORIZON_AGE)
    }

    /// The horizon of each of these partitions whose owner responds in time.
    async fn find_horizons(&self, ids: Vec<PartitionId>) -> BTreeMap<PartitionId, Offset> {
        let mut by_owner = BTreeMap::<Option<String>, Vec<PartitionId>>::new();
        for id in ids.into_iter().filter(|id| self.can_expire(*id)) {
            by_owner.entry(self.metadata.remote_owner(id)).or_default().push(id);
        }
        let ctx = &RequestContext::system(Deadline::within(TIMEOUT));
        let ask = |(owner, partitions): (Option<String>, Vec<PartitionId>)| async move {
            let Some(owner) = owner else { return self.own_horizons(partitions).await };
            let response = self.router.send(ctx, &owner, Scoped((), AskHorizons { partitions })).await;
            response.unwrap_or_else(|error| {
                tracing::debug!(owner, %error, "cannot find out which records expire soon");
                Vec::new()
            })
        };
        join_all(by_owner.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// False if the topic is too young for its retention time, and has no size limit.
    fn can_expire(&self, id: PartitionId) -> bool {
        let table = self.metadata.mirror().table();
        table.topic(id.topic).is_some_and(|topic| {
            let age_ms = self.node.now_ms().saturating_sub(topic.created_ms).max(0).unsigned_abs();
            let kept_ms =
                tidemill_broker_base::topic_config::unread_retention_ms(&topic.config, self.node.config());
            topic.config.retention_bytes.is_some() || kept_ms.is_some_and(|ms| age_ms >= ms / 2)
        })
    }

    async fn own_horizons(&self, partitions: Vec<PartitionId>) -> Vec<(PartitionId, Offset)> {
        let deadline = Deadline::within(TIMEOUT / 2);
        let find = |id: PartitionId| async move {
            let log = self.ownership.owned().log(id)?;
            // A partition that is moving or cannot be read is reported by other checks.
            Some((id, deadline.bound(log.retention_horizon()).await.ok()?.ok()?))
        };
        stream::iter(partitions)
            .map(find)
            .buffer_unordered(AT_ONCE)
            .filter_map(std::future::ready)
            .collect()
            .await
    }
}
