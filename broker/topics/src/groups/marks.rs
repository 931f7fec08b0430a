//! Decides which growths of a topic a group has passed.

use std::{collections::BTreeMap, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::{CheckMarks, PassedMarks},
    error::RequestError,
    limits::MAX_GROUP_PARTITIONS,
};
use tidemill_types::{GroupName, Offset, PartitionId, TopicId, growth::Growths};
use tokio::time::Instant;

use super::{Groups, find::group_error};

/// How long a member's report counts for the others.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);
/// The partitions whose reports a broker keeps. They take about 15 MiB.
const MAX_REPORTS: usize = 250_000;

/// How far members have come in partitions whose committed offsets may never reach a mark.
#[derive(Default)]
pub(super) struct Reports {
    groups: BTreeMap<GroupName, BTreeMap<PartitionId, (Offset, Instant)>>,
    count: usize,
    swept_at: Option<Instant>,
}

impl Reports {
    fn insert(&mut self, group: &GroupName, topic: TopicId, reached: &BTreeMap<u32, Offset>, now: Instant) {
        if self.swept_at.is_none_or(|at| now >= at + REPORT_LIFETIME) {
            self.groups.retain(|_, reports| {
                reports.retain(|_, (_, until)| *until > now);
                !reports.is_empty()
            });
            (self.count, self.swept_at) = (self.groups.values().map(BTreeMap::len).sum(), Some(now));
        }
        // Without its reports, a group waits for its commits.
        if reached.is_empty() || self.count >= MAX_REPORTS {
            return;
        }
        let reports = self.groups.entry(group.clone()).or_default();
        for (&index, &offset) in reached {
            let earlier = reports.insert(PartitionId { topic, index }, (offset, now + REPORT_LIFETIME));
            self.count += usize::from(earlier.is_none());
        }
    }

    fn get(&self, group: &GroupName, id: PartitionId, now: Instant) -> Option<Offset> {
        self.groups.get(group)?.get(&id).filter(|(_, until)| *until > now).map(|(offset, _)| *offset)
    }

    /// Call it when the group's offsets are reset.
    pub(super) fn forget(&mut self, group: &GroupName) {
        self.groups.remove(group);
    }
}

impl Groups {
    /// Notes how far a member has come, and returns which growths its group has passed.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC`, `UNKNOWN_PARTITION`, or this broker does not coordinate the group.
    pub fn check_marks<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: CheckMarks,
    ) -> BoxFuture<'a, Result<PassedMarks, RequestError>> {
        Box::pin(async move {
            let group = &request.group;
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
            authorize(ctx, Permission::Read, Resource::Topic(&request.topic))?;
            RequestError::check_count("reached", request.reached.len(), 0, MAX_GROUP_PARTITIONS)?;
            let topic = self.metadata.topic(&request.topic)?.with_id(request.topic_id)?;
            let ids: Vec<PartitionId> = topic.partitions().collect();
            let found = self.query_group(ctx, group, move |c, name| c.fetch(name, None, Some(&ids)));
            let found = found.await?.map_err(|e| group_error(group, &e))?;
            let committed: BTreeMap<u32, Offset> =
                found.into_iter().filter_map(|(id, c)| Some((id.index, Offset(c?.offset)))).collect();
            // This broker may not know the newest partitions yet, and they have no marks that it knows.
            let own: BTreeMap<u32, Offset> =
                request.reached.into_iter().filter(|(index, _)| *index < topic.count.get()).collect();
            let growths = self.metadata.with_growths(topic.id, Growths::clone);
            // A member with all partitions reports records that it has yet to handle, which a new member must not rely on.
            if !(0..growths.count()).all(|index| own.contains_key(&index)) {
                self.reports.lock().insert(group, topic.id, &own, Instant::now());
            }

            let id = |index: u32| PartitionId { topic: topic.id, index };
            // The caller's own offset counts even if it is lower, because it has just moved back.
            let passed = growths.passed(Some(group), |index, mark| {
                own.get(&index).map_or_else(
                    || self.has_passed(group, id(index), committed.get(&index).copied(), mark),
                    |offset| *offset >= mark || self.is_deleted_before(id(index), mark),
                )
            });
            let committed = growths.passed(Some(group), |index, mark| {
                committed.get(&index) >= Some(&mark) || self.is_deleted_before(id(index), mark)
            });
            Ok(PassedMarks { passed, committed })
        })
    }

    /// Whether a group that this broker coordinates has finished everything before a partition's mark.
    pub(super) fn has_passed(
        &self,
        group: &GroupName,
        id: PartitionId,
        committed: Option<Offset>,
        mark: Offset,
    ) -> bool {
        let reported = self.reports.lock().get(group, id, Instant::now());
        committed.max(reported) >= Some(mark) || self.is_deleted_before(id, mark)
    }

    fn is_deleted_before(&self, id: PartitionId, mark: Offset) -> bool {
        self.metadata.mirror().table().partition(id).is_some_and(|partition| mark <= partition.log_start)
    }
}
