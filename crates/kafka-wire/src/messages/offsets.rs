//! Committed offsets.

use super::{TopicErrors, TopicPartitions};
use crate::{Code, declare::messages};

messages! {
    OffsetCommitRequest {
        group: String,
        generation: i32 = -1,
        member: String,
        instance: Option<String> [7..],
        retention_ms: i64 [2..=4] = -1,
        topics: Vec<CommitTopic>,
    }
    CommitTopic { name: String, partitions: Vec<CommitPartition> }
    CommitPartition {
        index: i32,
        offset: i64,
        leader_epoch: i32 [6..] = -1,
        timestamp: i64 [1] = -1,
        metadata: Option<String>,
    }
    OffsetCommitResponse { throttle_ms: i32 [3..], topics: Vec<TopicErrors> }

    OffsetFetchRequest {
        group: String [0..=7],
        topics: Option<Vec<TopicPartitions>> [0..=7],
        groups: Vec<OffsetFetchGroup> [8..],
        require_stable: bool [7..],
    }
    OffsetFetchGroup {
        group: String,
        member: Option<String> [9..],
        member_epoch: i32 [9..] = -1,
        topics: Option<Vec<TopicPartitions>>,
    }
    OffsetFetchResponse {
        throttle_ms: i32 [3..],
        topics: Vec<CommittedTopic> [0..=7],
        error: Code [2..=7],
        groups: Vec<CommittedGroup> [8..],
    }
    CommittedGroup { group: String, topics: Vec<CommittedTopic>, error: Code }
    CommittedTopic { name: String, partitions: Vec<CommittedPartition> }
    CommittedPartition { index: i32, offset: i64 = -1, leader_epoch: i32 [5..] = -1, metadata: String, error: Code }

    OffsetDeleteRequest { group: String, topics: Vec<TopicPartitions> }
    OffsetDeleteResponse { error: Code, throttle_ms: i32, topics: Vec<TopicErrors> }
}
