//! The read-only requests of administrative tools.

use std::collections::BTreeSet;

use tidemill_broker_core::api::{ProducerDescription, TransactionDescription, TransactionState};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::ErrorCode;

use super::transactions::transactional_id;
use crate::{
    call::Call,
    codes::{self, Refusal},
    names,
};

/// Kafka's states of a transactional id. The last two never occur here.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

fn state(state: TransactionState) -> &'static str {
    match state {
        TransactionState::Empty => STATES[0],
        TransactionState::Ongoing => STATES[1],
        TransactionState::PrepareCommit => STATES[2],
        TransactionState::PrepareAbort => STATES[3],
        TransactionState::CompleteCommit => STATES[4],
        TransactionState::CompleteAbort => STATES[5],
    }
}

/// A broker has no directories. It reports one, with the size of one replica of each partition that it owns.
pub(crate) async fn describe_log_dirs(
    call: Call,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let wanted: Option<BTreeSet<(String, i32)>> = request.topics.map(|topics| {
        topics
            .into_iter()
            .flat_map(|t| t.partitions.into_iter().map(move |index| (t.name.clone(), index)))
            .collect()
    });
    let mut dir = LogDir { path: "/tidemill".to_owned(), ..Default::default() };
    match call.broker.admin().partition_sizes(&call.ctx).await {
        Ok(sizes) => {
            let sizes = sizes.into_iter().filter_map(|(topic, index, bytes)| {
                let key = (topic, index.cast_signed());
                let partition =
                    LogDirPartition { index: key.1, bytes: bytes.cast_signed(), ..Default::default() };
                wanted.as_ref().is_none_or(|wanted| wanted.contains(&key)).then_some((key.0, partition))
            });
            dir.topics.extend(
                names::by_topic(sizes).into_iter().map(|(name, partitions)| LogDirTopic { name, partitions }),
            );
        }
        Err(e) if e.code() == ErrorCode::PermissionDenied => {
            return DescribeLogDirsResponse {
                error: Code::CLUSTER_AUTHORIZATION_FAILED,
                ..Default::default()
            };
        }
        Err(_) => dir.error = Code::KAFKA_STORAGE_ERROR,
    }
    DescribeLogDirsResponse { dirs: vec![dir], ..Default::default() }
}

/// Lists this broker's transactional ids only, because clients ask every broker.
pub(crate) async fn list_transactions(
    call: Call,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let all = match call.broker.transactions().coordinated_transactions(&call.ctx).await {
        Ok(all) => all,
        Err(e) => return ListTransactionsResponse { error: codes::coordinator(&e), ..Default::default() },
    };
    let now_ms = call.broker.node().now_ms();
    let (states, producers) =
        (BTreeSet::from_iter(request.states), BTreeSet::from_iter(request.producer_ids));
    let matches = |t: &TransactionDescription| {
        (states.is_empty() || states.contains(state(t.state)))
            && (producers.is_empty() || producers.contains(&t.producer.id))
            && (request.min_duration_ms < 0
                || t.started_ms.is_some_and(|ms| now_ms - ms > request.min_duration_ms))
    };
    let listed = |t: TransactionDescription| ListedTransaction {
        transactional_id: t.id.to_string(),
        producer_id: t.producer.id,
        state: state(t.state).to_owned(),
    };
    ListTransactionsResponse {
        transactions: all.into_iter().filter(matches).map(listed).collect(),
        unknown_states: states.iter().filter(|state| !STATES.contains(&state.as_str())).cloned().collect(),
        ..Default::default()
    }
}

pub(crate) async fn describe_transactions(
    call: Call,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut transactions = Vec::new();
    for id in BTreeSet::from_iter(request.transactional_ids) {
        let found = async {
            call.broker.transactions().describe_transaction(&call.ctx, &transactional_id(&id)?).await.map_err(
                |e| match e.code() {
                    ErrorCode::UnknownTransaction => Code::TRANSACTIONAL_ID_NOT_FOUND,
                    _ => codes::transaction(&e),
                },
            )
        };
        let described =
            found.await.map_or_else(|error| DescribedTransaction { error, ..Default::default() }, translate);
        transactions.push(DescribedTransaction { transactional_id: id, ..described });
    }
    DescribeTransactionsResponse { throttle_ms: 0, transactions }
}

fn translate(t: TransactionDescription) -> DescribedTransaction {
    let topics = names::by_topic(t.partitions.into_iter().map(|(topic, index)| (topic, index.cast_signed())));
    DescribedTransaction {
        state: state(t.state).to_owned(),
        timeout_ms: t.timeout_ms.cast_signed(),
        start_ms: t.started_ms.unwrap_or(-1),
        producer_id: t.producer.id,
        producer_epoch: t.producer.epoch,
        topics: topics.into_iter().map(|(name, partitions)| TopicPartitions { name, partitions }).collect(),
        ..Default::default()
    }
}

pub(crate) async fn describe_producers(
    call: Call,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let wanted: BTreeSet<(String, i32)> = request
        .topics
        .into_iter()
        .flat_map(|t| t.partitions.into_iter().map(move |index| (t.name.clone(), index)))
        .collect();
    let producer = |p: ProducerDescription| ActiveProducer {
        producer_id: p.producer.id,
        producer_epoch: p.producer.epoch.into(),
        last_sequence: p.last_sequence,
        last_timestamp: p.last_append_ms,
        coordinator_epoch: -1,
        transaction_start: p.transaction_start.map_or(-1, |offset| offset.0),
    };
    let mut partitions = Vec::new();
    for (topic, index) in wanted {
        let described =
            match call.broker.transactions().describe_producers(&call.ctx, &topic, names::index(index)).await
            {
                Ok(all) => ProducersOfPartition {
                    index,
                    producers: all.into_iter().map(producer).collect(),
                    ..Default::default()
                },
                Err(e) => {
                    let Refusal(error, why) = call.abridge(Refusal(codes::read(&e), e.to_string()));
                    ProducersOfPartition { index, error, message: Some(why), producers: Vec::new() }
                }
            };
        partitions.push((topic, described));
    }
    let topics = names::by_topic(partitions)
        .into_iter()
        .map(|(name, partitions)| ProducersOfTopic { name, partitions });
    DescribeProducersResponse { throttle_ms: 0, topics: topics.collect() }
}
