//! Membership with the consumer protocol (KIP-848).

use crate::{Code, Nullable, Uuid, declare::messages};

messages! {
    ConsumerGroupHeartbeatRequest {
        group: String,
        member: String,
        epoch: i32,
        instance: Option<String>,
        rack: Option<String>,
        rebalance_timeout_ms: i32 = -1,
        topics: Option<Vec<String>>,
        pattern: Option<String> [1..],
        assignor: Option<String>,
        owned: Option<Vec<PartitionsById>>,
    }
    PartitionsById { id: Uuid, partitions: Vec<i32> }
    ConsumerGroupHeartbeatResponse {
        throttle_ms: i32,
        error: Code,
        message: Option<String>,
        member: Option<String>,
        epoch: i32,
        interval_ms: i32,
        assignment: Nullable<AssignmentById>,
    }
    AssignmentById { topics: Vec<PartitionsById> }

    ConsumerGroupDescribeRequest { groups: Vec<String>, include_operations: bool }
    ConsumerGroupDescribeResponse { throttle_ms: i32, groups: Vec<DescribedConsumerGroup> }
    DescribedConsumerGroup {
        error: Code,
        message: Option<String>,
        group: String,
        state: String,
        epoch: i32,
        assignment_epoch: i32,
        assignor: String,
        members: Vec<DescribedConsumer>,
        operations: i32 = i32::MIN,
    }
    DescribedConsumer {
        member: String,
        instance: Option<String>,
        rack: Option<String>,
        epoch: i32,
        client_id: String,
        client_host: String,
        topics: Vec<String>,
        pattern: Option<String>,
        assignment: NamedAssignment,
        target: NamedAssignment,
        member_type: i8 [1..] = 1,
    }
    NamedAssignment { topics: Vec<NamedPartitions> }
    NamedPartitions { id: Uuid, name: String, partitions: Vec<i32> }
}
