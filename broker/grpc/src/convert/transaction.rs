//! Requests and responses of the Transactions service.

use tidemill_broker_core::{
    RequestError,
    api::{
        Flow, OpenTransaction, Producer, TransactionDescription, TransactionOutcome, TransactionState,
        TransactionalId,
    },
    limits,
};
use tidemill_proto::v1;
use tidemill_types::{PartitionId, TopicId};

pub(crate) fn id(field: &str, text: &str) -> Result<TransactionalId, RequestError> {
    TransactionalId::new(text).map_err(|_| {
        let allowed = format!("1 to {} bytes of text without control characters", TransactionalId::MAX_LEN);
        let why =
            if text.is_empty() { "it is empty" } else { "it is too long or contains a control character" };
        RequestError::invalid_because(field, why, &allowed)
    })
}

pub(crate) fn from_proto(t: Option<v1::Transaction>) -> Result<OpenTransaction, RequestError> {
    let returned = "the value that the broker returned";
    let t = t.ok_or_else(|| RequestError::missing("transaction", returned))?;
    let id = id("transaction.transactional_id", &t.transactional_id)?;
    if t.producer_id < 0 {
        return Err(RequestError::invalid("transaction.producer_id", t.producer_id, returned));
    }
    let epoch = i16::try_from(t.epoch).ok().filter(|epoch| *epoch >= 0);
    let epoch = epoch.ok_or_else(|| RequestError::invalid("transaction.epoch", t.epoch, returned))?;
    RequestError::check_count(
        "transaction.sequences",
        t.sequences.len(),
        0,
        limits::MAX_PARTITIONS as usize,
    )?;
    if let Some(s) = t.sequences.iter().find(|s| s.next < 0) {
        return Err(RequestError::invalid("transaction.sequences", s.next, returned));
    }
    let sequence = |s: &v1::TransactionSequence| {
        (PartitionId { topic: TopicId(s.topic_id), index: s.partition }, s.next)
    };
    Ok(OpenTransaction {
        id,
        producer: Producer { id: t.producer_id, epoch },
        sequences: t.sequences.iter().map(sequence).collect(),
    })
}

pub(crate) fn to_proto(t: OpenTransaction) -> v1::Transaction {
    let sequence = |(p, next): (PartitionId, i32)| v1::TransactionSequence {
        topic_id: p.topic.0,
        partition: p.index,
        next,
    };
    v1::Transaction {
        transactional_id: t.id.into(),
        producer_id: t.producer.id,
        epoch: t.producer.epoch.into(),
        sequences: t.sequences.into_iter().map(sequence).collect(),
    }
}

pub(crate) fn next(id: TransactionalId, producer: Producer) -> v1::NextTransaction {
    v1::NextTransaction {
        transaction: Some(to_proto(OpenTransaction { id, producer, sequences: [].into() })),
    }
}

pub(crate) fn outcome(outcome: TransactionOutcome) -> v1::GetOutcomeResponse {
    let (outcome, reason) = match outcome {
        TransactionOutcome::Open => (v1::TransactionOutcome::Open, String::new()),
        TransactionOutcome::Committed => (v1::TransactionOutcome::Committed, String::new()),
        TransactionOutcome::Aborted(reason) => (v1::TransactionOutcome::Aborted, reason.to_string()),
        TransactionOutcome::Forgotten => (v1::TransactionOutcome::Forgotten, String::new()),
    };
    v1::GetOutcomeResponse { outcome: outcome.into(), reason }
}

pub(crate) fn description(d: TransactionDescription) -> v1::TransactionDescription {
    let state = match d.state {
        TransactionState::Empty => "empty",
        TransactionState::Ongoing => "ongoing",
        TransactionState::PrepareCommit => "prepare-commit",
        TransactionState::PrepareAbort => "prepare-abort",
        TransactionState::CompleteCommit => "complete-commit",
        TransactionState::CompleteAbort => "complete-abort",
    };
    let flow = match d.flow {
        Flow::Implicit => "implicit",
        Flow::Explicit => "explicit",
    };
    let partition = |(topic, partition)| v1::GroupPartition { topic, partition, topic_id: 0 };
    v1::TransactionDescription {
        transactional_id: d.id.into(),
        state: state.to_owned(),
        producer_id: d.producer.id,
        epoch: d.producer.epoch.into(),
        timeout_ms: d.timeout_ms,
        started_ms: d.started_ms,
        updated_ms: d.updated_ms,
        partitions: d.partitions.into_iter().map(partition).collect(),
        groups: d.groups.iter().map(ToString::to_string).collect(),
        coordinator: d.coordinator,
        flow: flow.to_owned(),
    }
}
