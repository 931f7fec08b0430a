//! Describes a group: its members, their partitions and its lag.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::{claim_to_proto, failing_to_proto, failures_to_proto},
    error::RequestError,
};
use tidemill_group::{Declaration, GroupError, GroupState, Summary};
use tidemill_proto::v1;
use tidemill_types::{GroupName, Offset, PartitionId, StartAt};
use tokio::time::Instant;

use super::{
    Groups,
    find::group_error,
    lag::partition_lag,
    machine::GroupMachine,
    overtaking::{Position, Seen},
    readers::Readers,
    retention::expiring,
    waits::{Place, Wait},
};

impl Groups {
    /// Describes a group that this broker coordinates.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, or another broker coordinates it.
    pub fn describe_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<v1::DescribeGroupResponse, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(group.as_str()))?;
            let name = group.clone();
            let read = move |m: &GroupMachine| {
                let g = m.groups.describe(&name)?;
                let (tracked, reports) = (m.tracked_partitions(&name, &g.state), m.groups.reports(&name));
                Some((g.state.clone(), g.is_settled(), g.assignor(), tracked, reports))
            };
            let found = self.coordinator(group, ctx.deadline).await?.query(ctx.deadline, read).await?;
            let ((mut state, settled, assignor, mut tracked, mut reports), start_at) = match found {
                Some(found) => (found, self.start_of(group)),
                // The mirror may lag, so only the quorum can say that there is no such group.
                None => match self.group_config(ctx, group).await? {
                    Some(g) => (
                        (GroupState::default(), true, g.config.assignor, BTreeSet::new(), BTreeMap::new()),
                        g.config.start_at,
                    ),
                    None => return Err(group_error(group, &GroupError::UnknownGroup)),
                },
            };
            self.redact_errors(ctx, group, &tracked, &mut reports);
            self.redact_group(ctx, &mut state);
            tracked.retain(|p| self.metadata.shows_topic(ctx, p.topic));
            let summary = Summary {
                name: group.clone(),
                epoch: state.epoch,
                members: state.members.len(),
                settled,
                offsets: state.offsets.len(),
                assignor,
                claim: state.declared.claim.clone(),
            };
            let mut failures: BTreeMap<_, _> = reports
                .iter_mut()
                .filter_map(|(id, report)| Some((id.clone(), report.failures.take()?)))
                .collect();
            let mut dead_letters = self.node.metrics().group_dead_letters.of(group);
            for topic in reports.values().filter_map(|report| report.dead_letter_topic.as_ref()) {
                dead_letters.entry(topic.to_string()).or_default();
            }
            let offsets = self.progress(ctx, group, Readers::of(&state, reports), tracked, start_at).await;
            dead_letters.retain(|topic, _| may_describe(ctx, Resource::Topic(topic)));
            let is_kafka_group = state.is_kafka_group();
            let members = state.members.into_iter().map(|(id, m)| v1::GroupMember {
                id: id.to_string(),
                instance: m.instance.unwrap_or_default(),
                client: m.client,
                epoch: m.epoch,
                subscription: Some(v1::Subscription {
                    topics: m.subscription.topics.iter().map(ToString::to_string).collect(),
                    pattern: m.subscription.pattern.unwrap_or_default(),
                }),
                assigned: self.named_partitions(ctx, m.assigned),
                revoking: self.named_partitions(ctx, m.revoking),
                target: self.named_partitions(ctx, m.target.iter().map(|p| (*p, 0))),
                away: m.away,
                zone: m.zone.unwrap_or_default(),
                failures: failures.remove(&id).map(failures_to_proto),
            });
            let dead_letters =
                dead_letters.into_iter().map(|(topic, written)| v1::GroupDeadLetters { topic, written });
            Ok(v1::DescribeGroupResponse {
                summary: Some(self.listing(summary)),
                is_kafka_group,
                members: members.collect(),
                offsets,
                declaration: declaration(state.declared),
                dead_letters: dead_letters.collect(),
            })
        })
    }

    /// Partitions of a member, each given with the epoch of its assignment.
    pub fn named_partitions(
        &self,
        ctx: &RequestContext,
        partitions: impl IntoIterator<Item = (PartitionId, u64)>,
    ) -> Vec<v1::AssignedPartition> {
        let one = |(p, epoch): (PartitionId, u64)| v1::AssignedPartition {
            // A deleted topic has no name. Its partitions are being revoked.
            topic: self.metadata.find_topic_name(ctx, p.topic).unwrap_or_default(),
            topic_id: p.topic.0,
            partition: p.index,
            epoch,
        };
        partitions.into_iter().map(one).collect()
    }

    async fn progress(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        readers: Readers<'_>,
        tracked: BTreeSet<PartitionId>,
        start_at: Option<StartAt>,
    ) -> Vec<v1::GroupOffset> {
        let (ids, topics): (Vec<PartitionId>, Vec<String>) =
            tracked.into_iter().filter_map(|p| Some((p, self.metadata.live_topic_name(p.topic)?))).unzip();
        let ranges = self.reads.partition_ranges(ctx, &ids).await;
        let mut seen = BTreeMap::<PartitionId, Seen>::new();
        for (id, range) in ids.iter().zip(&ranges).filter(|(id, _)| self.deletes_records(**id)) {
            if let (Some(position), Ok(range)) = (Position::of(readers.state, *id, start_at), range) {
                seen.insert(*id, self.losses.lock().observe(group, *id, position, *range, Instant::now()));
            }
        }
        let unread = seen.iter().filter(|(_, seen)| seen.unread_from.is_some()).map(|(id, _)| *id);
        let horizons = self.recent_horizons(unread.collect()).await;
        let mut places = BTreeMap::<PartitionId, Place>::new();
        for (id, range) in ids.iter().zip(&ranges) {
            places.insert(*id, (readers.sample(*id), range.as_ref().ok().copied()));
        }
        let wait = Wait::of(self, group, &places);
        let one = |((id, topic), range): ((PartitionId, String), Result<_, RequestError>)| {
            let (sample, log, report) =
                (wait.excuse(id, readers.sample(id)), range.ok(), readers.reports.get(&id));
            let lag = log.map(|range| partition_lag(sample.committed, start_at, range));
            let seen = seen.get(&id).copied().unwrap_or_default();
            let (committed, note) = (readers.state.offsets.get(&id), readers.state.note(id));
            let (log_start, log_end) =
                log.map_or((-1, -1), |(start, end): (Offset, Offset)| (start.0, end.0));
            v1::GroupOffset {
                topic,
                topic_id: id.topic.0,
                partition: id.index,
                committed: committed.map_or(-1, |c| c.offset),
                commit_time_ms: committed.map_or(0, |c| c.commit_ms),
                metadata: committed.map(|c| c.metadata.clone()).unwrap_or_default(),
                log_start,
                log_end,
                lag: lag.unwrap_or(-1),
                member: readers.holders.get(&id).map(ToString::to_string).unwrap_or_default(),
                stalled_ms: lag.map(|lag| self.stalls.lock().observe(group, id, sample, lag).total_ms),
                failures: report.and_then(|report| report.failures.clone()).map(failures_to_proto),
                paused: report.is_some_and(|report| report.paused),
                failing: note.failing.map(failing_to_proto),
                redriven_until: note.redriven_until,
                expiring_records: expiring(seen, horizons.get(&id).copied()),
                lost_records: seen.lost,
                unpassed_mark: wait.unpassed.get(&id).map(|mark| mark.map_or(-1, |mark| mark.0)),
            }
        };
        ids.into_iter().zip(topics).zip(ranges).map(one).collect()
    }
}

/// `None` if nobody has declared the group.
fn declaration(d: Declaration) -> Option<v1::GroupDeclaration> {
    (d != Declaration::default()).then(|| v1::GroupDeclaration {
        claim: d.claim.map(claim_to_proto),
        topics: d.topics.iter().map(ToString::to_string).collect(),
        resets: d.resets.into_iter().map(|r| v1::GroupReset { id: r.id, to: r.to, at_ms: r.at_ms }).collect(),
    })
}
