//! Writing and reading partitions.

use bytes::Bytes;

use crate::{Code, Records, Uuid, declare::messages};

messages! {
    TopicPartitions { name: String, partitions: Vec<i32> }
    TopicErrors { name: String, partitions: Vec<PartitionError> }
    PartitionError { index: i32, error: Code }

    ProduceRequest { transactional_id: Option<String>, acks: i16 = -1, timeout_ms: i32, topics: Vec<ProduceTopic> }
    ProduceTopic { name: String, partitions: Vec<ProducePartition> }
    ProducePartition { index: i32, records: Bytes }
    ProduceResponse { topics: Vec<ProducedTopic>, throttle_ms: i32 }
    ProducedTopic { name: String, partitions: Vec<ProducedPartition> }
    ProducedPartition {
        index: i32,
        error: Code,
        base_offset: i64 = -1,
        append_time_ms: i64 = -1,
        log_start: i64 [5..] = -1,
        record_errors: Vec<RecordError> [8..],
        message: Option<String> [8..],
    }
    RecordError { index: i32, message: Option<String> }

    FetchRequest {
        replica: i32 [0..=14] = -1,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        isolation_level: i8,
        session_id: i32 [7..],
        session_epoch: i32 [7..] = -1,
        topics: Vec<FetchTopic>,
        forgotten: Vec<ForgottenTopic> [7..],
        rack: String [11..],
    }
    FetchTopic { name: String [0..=12], id: Uuid [13..], partitions: Vec<FetchPartition> }
    // A mirror asks a Tidemill source for the growths beyond this partition count.
    [tagged 10_000 grown_to: i32 = -1]
    FetchPartition {
        index: i32,
        current_leader_epoch: i32 [9..] = -1,
        offset: i64,
        last_fetched_epoch: i32 [12..] = -1,
        log_start: i64 [5..] = -1,
        max_bytes: i32,
    }
    ForgottenTopic { name: String [0..=12], id: Uuid [13..], partitions: Vec<i32> }
    FetchResponse { throttle_ms: i32, error: Code [7..], session_id: i32 [7..], topics: Vec<FetchedTopic> }
    FetchedTopic { name: String [0..=12], id: Uuid [13..], partitions: Vec<FetchedPartition> }
    [tagged 10_000 growths: Vec<MarkedGrowth> = Vec::new()]
    MarkedGrowth { to: i32, marks: Vec<i64> }
    FetchedPartition {
        index: i32,
        error: Code,
        high_watermark: i64 = -1,
        last_stable_offset: i64 = -1,
        log_start: i64 [5..] = -1,
        aborted: Option<Vec<AbortedTransaction>> = Some(Vec::new()),
        preferred_replica: i32 [11..] = -1,
        records: Records,
    }
    // Tidemill's own fields, which only a mirror gets. Kafka numbers its tags from 0.
    [tagged
        10_000 lost_until: i64 = -1,
        10_001 withheld: Vec<WithheldOffsets> = Vec::new()
    ]
    WithheldOffsets { from: i64, to: i64 }
    AbortedTransaction { producer_id: i64, first_offset: i64 }

    ListOffsetsRequest { replica: i32 = -1, isolation_level: i8 [2..], topics: Vec<ListOffsetsTopic> }
    ListOffsetsTopic { name: String, partitions: Vec<ListOffsetsPartition> }
    ListOffsetsPartition { index: i32, current_leader_epoch: i32 [4..] = -1, timestamp: i64 }
    ListOffsetsResponse { throttle_ms: i32 [2..], topics: Vec<ListedTopic> }
    ListedTopic { name: String, partitions: Vec<ListedPartition> }
    ListedPartition { index: i32, error: Code, timestamp: i64 = -1, offset: i64 = -1, leader_epoch: i32 [4..] = -1 }

    OffsetForLeaderEpochRequest { replica: i32 [3..] = -1, topics: Vec<EpochTopic> }
    EpochTopic { name: String, partitions: Vec<EpochPartition> }
    EpochPartition { index: i32, current_leader_epoch: i32 = -1, leader_epoch: i32 }
    OffsetForLeaderEpochResponse { throttle_ms: i32, topics: Vec<EpochEndTopic> }
    EpochEndTopic { name: String, partitions: Vec<EpochEnd> }
    EpochEnd { error: Code, index: i32, leader_epoch: i32 = -1, end_offset: i64 = -1 }

    DeleteRecordsRequest { topics: Vec<DeleteRecordsTopic>, timeout_ms: i32 }
    DeleteRecordsTopic { name: String, partitions: Vec<DeleteRecordsPartition> }
    DeleteRecordsPartition { index: i32, offset: i64 }
    DeleteRecordsResponse { throttle_ms: i32, topics: Vec<TruncatedTopic> }
    TruncatedTopic { name: String, partitions: Vec<TruncatedPartition> }
    TruncatedPartition { index: i32, log_start: i64, error: Code }
}
