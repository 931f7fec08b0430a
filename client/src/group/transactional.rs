//! The offsets of a group consumer as part of a transaction.

use tidemill_proto::v1;

use super::GroupConsumer;
use crate::{ClientError, TopicPartition};

impl GroupConsumer {
    /// The positions that have moved since the last commit.
    pub(crate) fn uncommitted(&self) -> Vec<(TopicPartition, i64)> {
        let mut positions = self.positions(self.held.keys());
        positions.retain(|(partition, offset)| self.committed.get(partition) != Some(offset));
        positions
    }

    /// A request that adds `positions` to a transaction in this member's name.
    pub(crate) fn offsets_request(
        &self,
        positions: &[(TopicPartition, i64)],
    ) -> Result<v1::AddOffsetsRequest, ClientError> {
        let (member, epoch) = self.identity()?;
        let offset = |(p, offset): &(TopicPartition, i64)| v1::OffsetToCommit {
            topic: p.topic.to_string(),
            topic_id: self.held.get(p).map_or(0, |held| held.topic_id),
            partition: p.partition,
            offset: *offset,
            ..v1::OffsetToCommit::default()
        };
        let offsets = positions.iter().map(offset).collect();
        Ok(v1::AddOffsetsRequest {
            transaction: None,
            group: self.config.group.clone(),
            member,
            epoch,
            offsets,
        })
    }

    /// Records that a transaction has committed `positions`.
    pub(crate) fn mark_committed(&mut self, positions: Vec<(TopicPartition, i64)>) {
        self.committed.extend(positions);
    }
}
