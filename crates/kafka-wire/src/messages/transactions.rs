//! Producer ids and transactions.

use super::{TopicErrors, TopicPartitions};
use crate::{Code, declare::messages};

messages! {
    InitProducerIdRequest {
        transactional_id: Option<String>,
        timeout_ms: i32,
        producer_id: i64 [3..] = -1,
        producer_epoch: i16 [3..] = -1,
    }
    InitProducerIdResponse { throttle_ms: i32, error: Code, producer_id: i64 = -1, producer_epoch: i16 = -1 }

    AddPartitionsToTxnRequest {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        topics: Vec<TopicPartitions>,
    }
    AddPartitionsToTxnResponse { throttle_ms: i32, topics: Vec<TopicErrors> }

    AddOffsetsToTxnRequest { transactional_id: String, producer_id: i64, producer_epoch: i16, group: String }
    AddOffsetsToTxnResponse { throttle_ms: i32, error: Code }

    EndTxnRequest { transactional_id: String, producer_id: i64, producer_epoch: i16, commit: bool }
    EndTxnResponse { throttle_ms: i32, error: Code, producer_id: i64 [5..] = -1, producer_epoch: i16 [5..] = -1 }

    TxnOffsetCommitRequest {
        transactional_id: String,
        group: String,
        producer_id: i64,
        producer_epoch: i16,
        generation: i32 [3..] = -1,
        member: String [3..],
        instance: Option<String> [3..],
        topics: Vec<TxnCommitTopic>,
    }
    TxnCommitTopic { name: String, partitions: Vec<TxnCommitPartition> }
    TxnCommitPartition { index: i32, offset: i64, leader_epoch: i32 [2..] = -1, metadata: Option<String> }
    TxnOffsetCommitResponse { throttle_ms: i32, topics: Vec<TopicErrors> }

    ListTransactionsRequest { states: Vec<String>, producer_ids: Vec<i64>, min_duration_ms: i64 [1..] = -1 }
    ListTransactionsResponse {
        throttle_ms: i32,
        error: Code,
        unknown_states: Vec<String>,
        transactions: Vec<ListedTransaction>,
    }
    ListedTransaction { transactional_id: String, producer_id: i64, state: String }

    DescribeTransactionsRequest { transactional_ids: Vec<String> }
    DescribeTransactionsResponse { throttle_ms: i32, transactions: Vec<DescribedTransaction> }
    DescribedTransaction {
        error: Code,
        transactional_id: String,
        state: String,
        timeout_ms: i32,
        start_ms: i64 = -1,
        producer_id: i64 = -1,
        producer_epoch: i16 = -1,
        topics: Vec<TopicPartitions>,
    }

    DescribeProducersRequest { topics: Vec<TopicPartitions> }
    DescribeProducersResponse { throttle_ms: i32, topics: Vec<ProducersOfTopic> }
    ProducersOfTopic { name: String, partitions: Vec<ProducersOfPartition> }
    ProducersOfPartition { index: i32, error: Code, message: Option<String>, producers: Vec<ActiveProducer> }
    ActiveProducer {
        producer_id: i64,
        producer_epoch: i32,
        last_sequence: i32 = -1,
        last_timestamp: i64 = -1,
        coordinator_epoch: i32 = -1,
        transaction_start: i64 = -1,
    }
}
