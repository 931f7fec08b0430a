//! What a group's coordinator contributes to dead letters: it knows the failing records, counts the letters, and says where a
//! redrive can reach the group.

use std::{collections::BTreeSet, time::Duration};

use serde::{Deserialize, Serialize};
use tidemill_broker_base::{access::RequestContext, deadline::Deadline, error::RequestError};
use tidemill_group::{FailingRecord, GroupState};
use tidemill_types::{GroupName, PartitionId};

use super::{Groups, machine::GroupMachine};

/// How long a coordinator has to say which groups it still has.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a group would get a record that is redriven to it. Brokers send it to each other, so the order is the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reach {
    /// There is no such group.
    Unknown,
    /// Its members fetch without naming the group, so they would pass over the record.
    Anonymous,
    /// It gets those in these partitions. In any other, it may start after the record.
    Partitions(BTreeSet<PartitionId>),
}

impl Reach {
    fn of(group: &GroupState) -> Self {
        if group.classic.is_some() || group.has_kafka_members() {
            return Self::Anonymous;
        }
        let held = group.members.values().flat_map(|m| m.assigned.keys());
        Self::Partitions(group.offsets.keys().chain(held).copied().collect())
    }
}

/// The failing records and the counts of dead letters of the groups that this broker coordinates.
pub struct DeadLetters<'a> {
    groups: &'a Groups,
}

impl Groups {
    /// The operations on the groups' dead letters.
    pub fn dead_letters(&self) -> DeadLetters<'_> {
        DeadLetters { groups: self }
    }
}

impl DeadLetters<'_> {
    /// The [`Reach`] of a group that this broker coordinates.
    pub async fn reach(&self, ctx: &RequestContext, group: &GroupName) -> Result<Reach, RequestError> {
        self.groups.query_group(ctx, group, |c, name| c.group(name).map_or(Reach::Unknown, Reach::of)).await
    }

    /// The record on which a group that this broker coordinates fails in a partition, with its last error.
    pub async fn failing_record(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        partition: PartitionId,
    ) -> Result<Option<(FailingRecord, String)>, RequestError> {
        self.groups
            .query_group(ctx, group, move |c, name| {
                let reported = c.reports(name).into_values().flat_map(|report| report.partitions);
                let failures = reported.filter(|p| p.id == partition).find_map(|p| p.failures);
                let (record, failures) =
                    (c.group(name)?.note(partition).failing?, failures.unwrap_or_default());
                // The stored count stops early.
                let count = record.failures.max(u32::try_from(failures.count).unwrap_or(u32::MAX));
                Some((FailingRecord { failures: count, ..record }, failures.last_error))
            })
            .await
    }

    /// Makes the group's consumers skip its failing record, whose dead letter is written.
    pub async fn skip_failing_record(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        (partition, offset): (PartitionId, i64),
    ) -> Result<(), RequestError> {
        let name = group.clone();
        self.groups.update_group(ctx, group, move |c, _| c.note_dead_letter(&name, partition, offset)).await
    }

    /// Notes that records which were redriven to the group wait before the present ends of these partitions.
    pub async fn note_redriven(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        partitions: Vec<PartitionId>,
    ) -> Result<(), RequestError> {
        let (name, mut ends) = (group.clone(), Vec::new());
        for (id, range) in partitions.iter().zip(self.groups.reads.partition_ranges(ctx, &partitions).await) {
            ends.push((*id, range?.1.0));
        }
        self.groups.update_group(ctx, group, move |c, _| c.note_redriven(&name, &ends)).await
    }

    /// Counts a dead letter that a group has written to `topic`. It fails unless this broker coordinates the group.
    pub async fn count(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        topic: &str,
    ) -> Result<(), RequestError> {
        self.groups.coordinator(group, ctx.deadline).await?;
        self.groups.node.metrics().group_dead_letters.count(group, topic);
        Ok(())
    }

    /// Forgets the counts of the groups that have expired or moved to another broker.
    pub(super) async fn prune_counts(&self) {
        let counts = &self.groups.node.metrics().group_dead_letters;
        let mut gone = counts.groups();
        for (_, handle) in self.groups.coordinators.all() {
            if gone.is_empty() {
                return;
            }
            let absent = move |m: &GroupMachine| -> Vec<GroupName> {
                gone.into_iter().filter(|name| m.groups.group(name).is_none()).collect()
            };
            // This coordinator may have them, so the next round decides.
            let Ok(rest) = handle.query(Deadline::within(TIMEOUT), absent).await else { return };
            gone = rest;
        }
        gone.iter().for_each(|group| counts.forget(group));
    }
}
