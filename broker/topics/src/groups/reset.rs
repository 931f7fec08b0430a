//! Moves the committed offsets of a group.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, permits},
    api::{Isolation, PartitionRef, ResetRequest, ResetTarget},
    audit::Change,
    error::RequestError,
    limits::MAX_GROUP_PARTITIONS,
};
use tidemill_group::{Committed, GroupError, Reset, ResetOutcome};
use tidemill_partition_log::OffsetSpec;
use tidemill_proto::v1;
use tidemill_types::{GroupName, Offset, PartitionId};

use super::{Groups, find::group_error, lag::partition_lag};

type Offsets = BTreeMap<PartitionId, Committed>;
/// The new offset of each partition; `None` deletes it.
type Plan = BTreeMap<PartitionId, Option<Committed>>;

/// A reader can commit any offset, so it may reset too. Evicting members or recording a reset is for those who manage.
pub(super) fn permission(ctx: &RequestContext, r: &ResetRequest) -> Permission {
    let manages =
        r.evict || r.once.is_some() || permits(ctx, Permission::Manage, Resource::Group(r.group.as_str()));
    if manages { Permission::Manage } else { Permission::Read }
}

/// The audit line of a reset.
fn describe(group: &GroupName, offsets: &[v1::OffsetChange], evicted: usize) -> Change {
    let change =
        Change::group("reset offsets", group).with_some("evicted members", (evicted > 0).then_some(evicted));
    let known = |offset: i64| (offset != -1).then_some(offset);
    offsets.iter().fold(change, |change, o| {
        change.with_move(&format!("{}/{}", o.topic, o.partition), known(o.from), known(o.to))
    })
}

impl Groups {
    /// Plans a reset of a group that this broker coordinates, and applies it if the request says so.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `UNKNOWN_GROUP`, the group has members, another broker coordinates it, or an open transaction
    /// hides the position that it should move to.
    pub fn reset_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        r: ResetRequest,
    ) -> BoxFuture<'a, Result<v1::ResetOffsetsResponse, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, permission(ctx, &r), Resource::Group(r.group.as_str())).await?;
            ctx.require_not_denied(Permission::Read, Resource::Group(r.group.as_str()))?;
            for topic in &r.topics {
                authorize(ctx, Permission::Read, Resource::Topic(topic))?;
            }
            self.await_departures(ctx, &r.group).await?;
            if !r.evict {
                self.await_releases(ctx, &r.group).await?;
            }
            if r.rewind_only && matches!(r.target, ResetTarget::Remove) {
                let why = "a group without an offset can start anywhere";
                return Err(RequestError::invalid_because("rewind_only", why, "false with remove"));
            }
            let id = r.once.as_ref().map(|(id, _)| id.clone());
            let current = self.query_group(ctx, &r.group, move |c, name| {
                let applied = id.is_some_and(|id| c.reset_done(name, &id));
                c.describe(name).map(|g| {
                    let evicted =
                        if g.is_paused() { g.busy_members().count() } else { g.state.members.len() };
                    (applied, evicted, g.check_idle().err(), g.state.offsets.clone())
                })
            });
            let current = current.await?;
            let exists = current.is_some();
            let (applied, members, busy, before) = current.unwrap_or_default();
            if applied {
                return Ok(v1::ResetOffsetsResponse { already: true, ..Default::default() });
            }
            // A dry run fails too, because the members would make its plan obsolete.
            if let Some(error) = busy.filter(|_| !r.evict) {
                return Err(group_error(&r.group, &error));
            }
            let mut plan = self.plan_reset(ctx, &r, &before).await?;
            if plan.is_empty() && r.once.is_none() {
                if !exists {
                    return Err(group_error(&r.group, &GroupError::UnknownGroup));
                }
                if !matches!(r.target, ResetTarget::Remove) {
                    let why = "no topic is named, and the group has committed nothing";
                    return Err(RequestError::invalid_because("topics", why, "the topics to reset"));
                }
            }
            let skips = Box::pin(self.count_skips(ctx, &r.group, &plan, &before)).await?;
            let change = |(p, new): (&PartitionId, &Option<Committed>)| {
                let from = before.get(p).map(|c| c.offset);
                let (to, skipped) = match skips.get(p) {
                    Some(_) if r.rewind_only => (from, 0),
                    skipped => (new.as_ref().map(|c| c.offset), skipped.copied().unwrap_or(0)),
                };
                let topic = self.metadata.live_topic_name(p.topic).unwrap_or_default();
                let (from, to) = (from.unwrap_or(-1), to.unwrap_or(-1));
                v1::OffsetChange { topic, partition: p.index, from, to, skipped: Some(skipped) }
            };
            let changes: Vec<_> = plan.iter().map(change).collect();
            if r.rewind_only {
                plan.retain(|p, _| !skips.contains_key(p));
            }
            let mut already = false;
            if r.execute {
                let forget = plan.iter().filter(|(_, c)| c.is_none()).map(|(p, _)| *p).collect();
                let set = plan.into_iter().filter_map(|(p, c)| Some((p, c?))).collect();
                let reset = Reset { group: r.group.clone(), once: r.once, set, forget, evict: r.evict };
                let audit = ctx.audit(describe(&r.group, &changes, members)).await;
                let outcome = self.grow_group(ctx, reset, tidemill_group::Coordinator::reset).await;
                self.reports.lock().forget(&r.group);
                already = audit.finish_if(outcome, |done| *done != ResetOutcome::Already).await?
                    == ResetOutcome::Already;
            }
            Ok(v1::ResetOffsetsResponse { changes, executed: r.execute && !already, already })
        })
    }

    /// The partitions that a plan moves forward, each with the number of unread records that it skips.
    async fn count_skips(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        plan: &Plan,
        before: &Offsets,
    ) -> Result<BTreeMap<PartitionId, u64>, RequestError> {
        let from = |p: &PartitionId| before.get(p).map(|c| c.offset);
        let targets = plan.iter().filter_map(|(p, new)| Some((*p, new.as_ref()?.offset)));
        let forward: Vec<_> = targets.filter(|(p, to)| from(p).unwrap_or(0) < *to).collect();
        let queries: Vec<_> = forward.iter().map(|(p, _)| (*p, OffsetSpec::Earliest)).collect();
        // The caller's quota pays for the lookups of the plan.
        let starts = self.reads.partition_offsets(&ctx.elevated(), &queries).await;
        let (start_at, mut skips) = (self.start_of(group), BTreeMap::new());
        for ((p, to), start) in forward.into_iter().zip(starts) {
            let skipped = partition_lag(from(&p), start_at, (start?, Offset(to))).unsigned_abs();
            if skipped > 0 || from(&p).is_some() {
                skips.insert(p, skipped);
            }
        }
        Ok(skips)
    }

    async fn plan_reset(
        &self,
        ctx: &RequestContext,
        r: &ResetRequest,
        before: &Offsets,
    ) -> Result<Plan, RequestError> {
        let spec = match r.target {
            ResetTarget::Exact(ref offsets) => return self.plan_exact(ctx, offsets).await,
            ResetTarget::Remove => {
                let ids = self.reset_partitions(ctx, r, before)?.into_iter();
                return Ok(ids.filter(|p| before.contains_key(p)).map(|p| (p, None)).collect());
            }
            ResetTarget::Offset(offset @ ..0) => {
                return Err(RequestError::invalid("offset", offset, "0 or above"));
            }
            ResetTarget::Timestamp(ms @ ..0) => {
                return Err(RequestError::invalid(
                    "timestamp_ms",
                    ms,
                    "milliseconds since the Unix epoch, 0 or above",
                ));
            }
            ResetTarget::Offset(offset) => {
                let ids = self.reset_partitions(ctx, r, before)?;
                Box::pin(self.wait_if_hidden(ctx, r, &ids, OffsetSpec::Latest, Offset(offset))).await?;
                let ranges = self.reads.partition_ranges(ctx, &ids).await.into_iter();
                return plan(
                    ids,
                    ranges.map(|range| range.map(|(start, end)| Offset(offset).max(start).min(end))),
                );
            }
            ResetTarget::Earliest => OffsetSpec::Earliest,
            ResetTarget::Latest => OffsetSpec::Latest,
            ResetTarget::Timestamp(ms) => OffsetSpec::Timestamp(ms),
        };
        let ids = self.reset_partitions(ctx, r, before)?;
        if spec == OffsetSpec::Latest {
            self.reads
                .wait_for_transactions(ctx, &ids, &format!("reset group {} to the end", r.group))
                .await?;
        } else if spec != OffsetSpec::Earliest {
            Box::pin(self.wait_if_hidden(ctx, r, &ids, spec, Offset(i64::MAX))).await?;
        }
        let queries: Vec<_> = ids.iter().map(|id| (*id, spec)).collect();
        plan(ids, self.reads.partition_offsets(ctx, &queries).await.into_iter())
    }

    /// Waits for the open transactions that would make a reset stop before its target, which is `spec` but at most `max`.
    async fn wait_if_hidden(
        &self,
        ctx: &RequestContext,
        r: &ResetRequest,
        ids: &[PartitionId],
        spec: OffsetSpec,
        max: Offset,
    ) -> Result<(), RequestError> {
        // The caller's quota pays for the lookups of the plan.
        let elevated = &ctx.elevated();
        let queries = |spec| ids.iter().map(|id| (*id, spec)).collect::<Vec<_>>();
        let (targets, ends) = (queries(spec), queries(OffsetSpec::Latest));
        let targets = self.reads.partition_offsets_with(elevated, &targets, Isolation::ReadUncommitted).await;
        let stable = self.reads.partition_offsets(elevated, &ends).await;
        let mut hidden = Vec::new();
        for ((id, target), stable) in ids.iter().zip(targets).zip(stable) {
            if target?.min(max) > stable? {
                hidden.push(*id);
            }
        }
        if hidden.is_empty() {
            return Ok(());
        }
        self.reads.wait_for_transactions(ctx, &hidden, &format!("reset group {}", r.group)).await
    }

    async fn plan_exact(
        &self,
        ctx: &RequestContext,
        offsets: &[(PartitionRef, Committed)],
    ) -> Result<Plan, RequestError> {
        RequestError::check_count("exact.offsets", offsets.len(), 1, MAX_GROUP_PARTITIONS)?;
        let mut plan = Plan::new();
        for (id, (p, committed)) in self.check_offsets(ctx, offsets).await.into_iter().zip(offsets) {
            if plan.insert(id?, Some(committed.clone())).is_some() {
                let why = format!("{}/{} is listed twice", p.topic, p.partition);
                return Err(RequestError::invalid_because("exact.offsets", &why, "each partition once"));
            }
        }
        Ok(plan)
    }

    /// The partitions that the request selects.
    fn reset_partitions(
        &self,
        ctx: &RequestContext,
        r: &ResetRequest,
        before: &Offsets,
    ) -> Result<Vec<PartitionId>, RequestError> {
        if r.topics.is_empty() {
            if !r.partitions.is_empty() {
                let why = "partitions are named without a topic";
                return Err(RequestError::invalid_because("partitions", why, "topics as well"));
            }
            let all: Vec<_> =
                before.keys().filter(|p| self.metadata.live_topic_name(p.topic).is_some()).copied().collect();
            self.metadata.authorize_partitions(ctx, all.iter().copied())?;
            return Ok(all);
        }
        let mut selected = BTreeSet::new();
        // Repeated items would multiply the work without reaching the limit.
        let indexes: BTreeSet<u32> = r.partitions.iter().copied().collect();
        for name in BTreeSet::from_iter(&r.topics) {
            let topic = self.metadata.topic(name)?;
            if r.partitions.is_empty() {
                selected.extend(topic.partitions());
            }
            for index in &indexes {
                selected.insert(topic.partition(*index)?);
            }
            if selected.len() > MAX_GROUP_PARTITIONS {
                let allowed = format!("at most {MAX_GROUP_PARTITIONS} partitions in one reset");
                return Err(RequestError::invalid_because("topics", "too many partitions", &allowed));
            }
        }
        Ok(selected.into_iter().collect())
    }
}

fn plan(
    ids: Vec<PartitionId>,
    offsets: impl Iterator<Item = Result<Offset, RequestError>>,
) -> Result<Plan, RequestError> {
    let committed = |offset: Offset| Some(Committed { offset: offset.0, ..Committed::default() });
    ids.into_iter().zip(offsets).map(|(id, offset)| Ok((id, committed(offset?)))).collect()
}
