//! Asks where the source's partitions start or end.

use std::collections::HashMap;

use tidemill_kafka_wire::{
    Code,
    messages::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic},
};
use tidemill_types::Offset;

/// Each has the timestamp that asks for it.
#[derive(Clone, Copy, Debug)]
pub enum Bound {
    /// The first offset.
    LogStart = -2,
    /// The end of what can be read.
    HighWatermark = -1,
}

/// `partitions` has a topic, an index and a leader epoch for each. Those of one topic are adjacent.
pub fn offsets_request(partitions: &[(&str, i32, i32)], bound: Bound) -> ListOffsetsRequest {
    let partition = |&(_, index, current_leader_epoch): &(&str, i32, i32)| ListOffsetsPartition {
        index,
        current_leader_epoch,
        timestamp: bound as i64,
    };
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|chunk| ListOffsetsTopic {
        name: chunk[0].0.to_owned(),
        partitions: chunk.iter().map(partition).collect(),
    });
    ListOffsetsRequest { topics: topics.collect(), ..Default::default() }
}

/// The result for each topic and index.
pub fn listed_offsets(response: &ListOffsetsResponse) -> HashMap<(&str, i32), Result<Offset, Code>> {
    let all = response.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t, p)));
    all.map(|(topic, p)| {
        let result = if p.error == Code::NONE { Ok(Offset(p.offset)) } else { Err(p.error) };
        ((topic.name.as_str(), p.index), result)
    })
    .collect()
}
