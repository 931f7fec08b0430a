//! Lists the positions of a coordinator's groups in some topics, to compare or revert a mirror.

use std::collections::BTreeSet;

use tidemill_broker_base::{api::JobPosition, deadline::Deadline, error::RequestError};
use tidemill_types::{GroupName, OFFSETS_TOPIC, Offset, PartitionId, TopicId};

use super::{Groups, machine::GroupMachine};

/// A page ends with the position that takes it above about this size.
const PAGE_BYTES: usize = 256 << 10;

impl Groups {
    /// The next page of positions in `coordinator`, which this broker owns, in order of group and partition. The last is empty.
    pub async fn positions_in(
        &self,
        deadline: Deadline,
        coordinator: PartitionId,
        topics: BTreeSet<TopicId>,
        after: Option<(GroupName, PartitionId)>,
    ) -> Result<Vec<JobPosition>, RequestError> {
        if self.restoring.is_pending() {
            return Err(RequestError::not_ready("the groups' positions are being restored"));
        }
        let topic = self.metadata.topic(OFFSETS_TOPIC)?;
        let handle = self.local_coordinator(&topic, coordinator, deadline).await?;
        handle.query(deadline, move |machine| page(machine, &topics, after.as_ref())).await
    }
}

fn page(
    machine: &GroupMachine,
    topics: &BTreeSet<TopicId>,
    after: Option<&(GroupName, PartitionId)>,
) -> Vec<JobPosition> {
    let (mut page, mut bytes) = (Vec::new(), 0);
    let names = machine.groups.list().map(|summary| summary.name);
    for name in names.filter(|name| after.is_none_or(|(last, _)| name >= last)).collect::<BTreeSet<_>>() {
        let Some(group) = machine.groups.group(&name) else { continue };
        let is_active = !group.members.is_empty() || machine.groups.is_unstable(&name, None);
        // A member may be about to commit its first offset.
        let assigned = group.members.values().flat_map(|member| member.assigned.keys());
        let is_wanted = |id: &&PartitionId| {
            topics.contains(&id.topic) && after.is_none_or(|(last, at)| (&name, *id) > (last, at))
        };
        for id in group.offsets.keys().chain(assigned).filter(is_wanted).collect::<BTreeSet<_>>() {
            let committed = group.offsets.get(id);
            let metadata = committed.map(|c| c.metadata.clone()).unwrap_or_default();
            bytes += 32 + name.as_str().len() + metadata.len();
            page.push(JobPosition {
                group: name.clone(),
                partition: *id,
                offset: committed.filter(|c| c.offset >= 0).map(|c| Offset(c.offset)),
                metadata,
                is_copied: committed.is_some_and(|c| c.copied),
                is_active,
            });
            if bytes > PAGE_BYTES {
                return page;
            }
        }
    }
    page
}
