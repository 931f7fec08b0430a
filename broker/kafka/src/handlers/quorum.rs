//! `DescribeQuorum`, which shows the metadata quorum as Kafka's controllers.

use std::time::{SystemTime, UNIX_EPOCH};

use tidemill_broker_core::api::QuorumStatus;
use tidemill_kafka_wire::{Code, Uuid, messages::*};
use tidemill_types::user::{Permission, ResourceKind};

use crate::{call::Call, codes::Refusal};

/// The topic whose only partition stands for the quorum's log.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(crate) async fn describe(
    call: Call,
    DescribeQuorumRequest { topics }: DescribeQuorumRequest,
) -> Result<DescribeQuorumResponse, Refusal> {
    call.check(Permission::Describe, ResourceKind::Cluster, "")?;
    let partitions = vec![QuorumPartitionRef { index: 0 }];
    if topics != [QuorumTopicRef { name: METADATA_TOPIC.to_owned(), partitions }] {
        let error = Code::UNKNOWN_TOPIC_OR_PARTITION;
        let unknown =
            |p: &QuorumPartitionRef| QuorumPartition { index: p.index, error, ..Default::default() };
        let topic = |t: QuorumTopicRef| QuorumTopic {
            partitions: t.partitions.iter().map(unknown).collect(),
            name: t.name,
        };
        return Ok(DescribeQuorumResponse {
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        });
    }
    let status = call.broker.admin().quorum_status(&call.ctx).await?;
    translate(&status)
        .ok_or_else(|| Refusal(Code::LEADER_NOT_AVAILABLE, "the metadata quorum has no leader".to_owned()))
}

/// The offset after the log entry with this index.
fn after(index: u64) -> i64 {
    index.saturating_add(1).try_into().unwrap_or(i64::MAX)
}

/// Raft's node ids do not fit into Kafka's, so the voters are numbered from 0 in the order of their addresses.
fn translate(status: &QuorumStatus) -> Option<DescribeQuorumResponse> {
    let leader = status.leader()?;
    let now_ms: i64 = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| d.as_millis().try_into().unwrap_or(i64::MAX));
    let mut voters: Vec<_> = leader.voters.iter().collect();
    voters.sort_by(|a, b| a.address.cmp(&b.address));
    let mut partition = QuorumPartition {
        leader: -1,
        leader_epoch: leader.term.try_into().unwrap_or(i32::MAX),
        high_watermark: after(leader.applied),
        ..Default::default()
    };
    let mut nodes = Vec::new();
    for (voter, id) in voters.into_iter().zip(0_i32..) {
        if voter.node == leader.node {
            partition.leader = id;
        }
        let last_log = status.statuses().find(|s| s.node == voter.node).map(|s| s.last_log);
        partition.voters.push(QuorumReplica {
            id,
            directory: Uuid(voter.member.map_or(0, |member| member.0.as_u128())),
            log_end: last_log.map_or(-1, after),
            last_fetch_ms: if last_log.is_some() { now_ms } else { -1 },
            last_caught_up_ms: if last_log.is_some_and(|index| index >= leader.applied) {
                now_ms
            } else {
                -1
            },
        });
        let listener = voter.address.rsplit_once(':').map(|(host, port)| QuorumListener {
            name: "CONTROLLER".to_owned(),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.parse().unwrap_or(0),
        });
        nodes.push(QuorumNode { id, listeners: Vec::from_iter(listener) });
    }
    let topics = vec![QuorumTopic { name: METADATA_TOPIC.to_owned(), partitions: vec![partition] }];
    Some(DescribeQuorumResponse { topics, nodes, ..Default::default() })
}
