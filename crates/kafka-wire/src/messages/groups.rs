//! Membership in classic groups.

use bytes::Bytes;

use super::TopicPartitions;
use crate::{Code, declare::messages};

messages! {
    JoinGroupRequest {
        group: String,
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32 [1..] = -1,
        member: String,
        instance: Option<String> [5..],
        protocol_type: String,
        protocols: Vec<JoinProtocol>,
        reason: Option<String> [8..],
    }
    JoinProtocol { name: String, metadata: Bytes }
    JoinGroupResponse {
        throttle_ms: i32 [2..],
        error: Code,
        generation: i32 = -1,
        protocol_type: Option<String> [7..],
        protocol: String,
        leader: String,
        skip_assignment: bool [9..],
        member: String,
        members: Vec<JoinedMember>,
    }
    JoinedMember { member: String, instance: Option<String> [5..], metadata: Bytes }

    SyncGroupRequest {
        group: String,
        generation: i32,
        member: String,
        instance: Option<String> [3..],
        protocol_type: Option<String> [5..],
        protocol: Option<String> [5..],
        assignments: Vec<MemberAssignment>,
    }
    MemberAssignment { member: String, assignment: Bytes }
    SyncGroupResponse {
        throttle_ms: i32 [1..],
        error: Code,
        protocol_type: Option<String> [5..],
        protocol: Option<String> [5..],
        assignment: Bytes,
    }

    HeartbeatRequest { group: String, generation: i32, member: String, instance: Option<String> [3..] }
    HeartbeatResponse { throttle_ms: i32 [1..], error: Code }

    LeaveGroupRequest { group: String, member: String [0..=2], members: Vec<LeavingMember> [3..] }
    LeavingMember { member: String, instance: Option<String>, reason: Option<String> [5..] }
    LeaveGroupResponse { throttle_ms: i32 [1..], error: Code, members: Vec<LeftMember> [3..] }
    LeftMember { member: String, instance: Option<String>, error: Code }

    DescribeGroupsRequest { groups: Vec<String>, include_operations: bool [3..] }
    DescribeGroupsResponse { throttle_ms: i32 [1..], groups: Vec<DescribedGroup> }
    DescribedGroup {
        error: Code,
        group: String,
        state: String,
        protocol_type: String,
        protocol: String,
        members: Vec<DescribedMember>,
        operations: i32 [3..] = i32::MIN,
    }
    DescribedMember {
        member: String,
        instance: Option<String> [4..],
        client_id: String,
        client_host: String,
        metadata: Bytes,
        assignment: Bytes,
    }

    ListGroupsRequest { states: Vec<String> [4..], types: Vec<String> [5..] }
    ListGroupsResponse { throttle_ms: i32 [1..], error: Code, groups: Vec<ListedGroup> }
    ListedGroup { group: String, protocol_type: String, state: String [4..], group_type: String [5..] }

    DeleteGroupsRequest { groups: Vec<String> }
    DeleteGroupsResponse { throttle_ms: i32, groups: Vec<DeletedGroup> }
    DeletedGroup { group: String, error: Code }

    // The fields that all versions of a consumer's embedded messages start with.
    ConsumerSubscription { version: i16, topics: Vec<String>, user_data: Bytes }
    ConsumerAssignment { version: i16, topics: Vec<TopicPartitions>, user_data: Bytes }
}
