//! Describes a group: its members, their partitions and its lag.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::BoxFuture;
use tidemill_group::{GroupError, GroupState, Summary};
use tidemill_types::{GroupName, PartitionId, StartAt};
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
use crate::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    api::{GroupDescription, PartitionProgress},
    error::RequestError,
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
    ) -> BoxFuture<'a, Result<GroupDescription, RequestError>> {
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
            let failures = reports
                .iter_mut()
                .filter_map(|(id, report)| Some((id.clone(), report.failures.take()?)))
                .collect();
            let mut dead_letters = self.node.metrics().group_dead_letters.of(group);
            for topic in reports.values().filter_map(|report| report.dead_letter_topic.as_ref()) {
                dead_letters.entry(topic.to_string()).or_default();
            }
            let partitions = self.progress(ctx, group, Readers::of(&state, reports), tracked, start_at).await;
            dead_letters.retain(|topic, _| may_describe(ctx, Resource::Topic(topic)));
            Ok(GroupDescription { listing: self.listing(summary), state, partitions, failures, dead_letters })
        })
    }

    async fn progress(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        readers: Readers<'_>,
        tracked: BTreeSet<PartitionId>,
        start_at: Option<StartAt>,
    ) -> Vec<PartitionProgress> {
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
            PartitionProgress {
                id,
                topic,
                committed: readers.state.offsets.get(&id).cloned(),
                log,
                lag,
                member: readers.holders.get(&id).map(|m| (*m).clone()),
                stalled_ms: lag.map(|lag| self.stalls.lock().observe(group, id, sample, lag).total_ms),
                failures: report.and_then(|report| report.failures.clone()),
                paused: report.is_some_and(|report| report.paused),
                note: readers.state.note(id),
                expiring_records: expiring(seen, horizons.get(&id).copied()),
                lost_records: seen.lost,
                unpassed_mark: wait.unpassed.get(&id).map(|mark| mark.map_or(-1, |mark| mark.0)),
            }
        };
        ids.into_iter().zip(topics).zip(ranges).map(one).collect()
    }
}
