//! Decides whether a dead letter can return to its consumer group.

use std::collections::BTreeSet;

use tidemill_queue::Reason;
use tidemill_types::{GroupName, PartitionId};

use super::{Coordinator, redrive_room::RedriveTarget};
use crate::{api::DeadLetter, fetch::group_recipient};

impl Coordinator {
    /// The target of a dead letter of `group`, which reads `partitions`. The error says why it must stay: the group might not get
    /// it, or others would.
    pub(super) fn group_target(
        &self,
        DeadLetter { topic: name, partition: index, .. }: &DeadLetter,
        group: &GroupName,
        partitions: &BTreeSet<PartitionId>,
    ) -> Result<RedriveTarget, String> {
        let topic = self.metadata.topic(name).map_err(|error| error.to_string())?;
        if topic.compacted {
            return Err(format!(
                "topic {name} is compacted, so they would replace newer records for every reader"
            ));
        }
        if self.catalog.deletes_on_ack(topic.id) {
            return Err(format!(
                "topic {name} has delete.on.ack, so it could delete them before the group reads them"
            ));
        }
        self.metadata.check_writable("write to", &topic).map_err(|error| error.to_string())?;
        if !partitions.contains(&PartitionId { topic: topic.id, index: *index }) {
            return Err(format!("the group has neither a committed offset nor a consumer in {name}/{index}"));
        }
        let reason = Reason::Redrive { topic: topic.id, queue: group_recipient(group.as_str()) };
        Ok(RedriveTarget { queue: group.clone(), topic: topic.name, reason, limit: None, bytes: 0 })
    }
}
