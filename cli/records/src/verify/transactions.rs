//! The producers of `verify --transactions`. Each writes transactions of varying size across the partitions. It commits most,
//! aborts some, and leaves some open for a successor with the same transactional id to abort.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Instant,
};

use tidemill_cli_common::error::CliError;
use tidemill_client::{
    Client, ClientError, Delivery, SendRecord, TopicHandle, TransactionConfig, TransactionError,
    TransactionalProducer, v1,
};
use tidemill_history::{Id, Outcome, Sent, Transaction, TransactionOutcome};
use tokio::task::JoinSet;

use super::{
    value::key,
    write::{Plan, Written, ns, settle},
};
use crate::pace::Pace;

/// The number of records in consecutive transactions.
const SIZES: [u32; 7] = [2, 17, 200, 1, 64, 5, 1_000];
/// One transaction in this many is aborted.
const ABORT_EVERY: usize = 5;
/// One transaction in this many is abandoned.
const ABANDON_EVERY: usize = 11;

/// Transactions by outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Totals {
    pub(super) committed: u64,
    pub(super) aborted: u64,
    pub(super) unknown: u64,
}

impl Totals {
    pub(super) fn of(all: &[Transaction]) -> Self {
        let count = |outcome| all.iter().filter(|t| t.outcome == outcome).count() as u64;
        Self {
            committed: count(TransactionOutcome::Committed),
            aborted: count(TransactionOutcome::Aborted),
            unknown: count(TransactionOutcome::Unknown),
        }
    }
}

/// Returns when every transaction is decided.
pub(super) async fn write(
    client: &Client,
    topic: &str,
    plan: &Plan,
    acked: &Arc<AtomicU64>,
) -> Result<(Written, Vec<Transaction>), CliError> {
    let mut writers = Vec::new();
    for index in 0..plan.producers {
        let mut config = TransactionConfig::new(format!("{topic}-{index}"));
        config.producer = plan.config.clone();
        let producer = client.transactional_producer(config.clone()).await?;
        let topic = producer.topic(topic).await?;
        writers.push(Writer {
            client: client.clone(),
            plan: plan.clone(),
            index,
            config,
            producer,
            topic,
            acked: acked.clone(),
            sent: Vec::new(),
            transactions: Vec::new(),
            first_failure: None,
        });
    }
    let begin = Instant::now();
    let mut tasks: JoinSet<_> = writers.into_iter().map(|writer| writer.run(begin)).collect();
    let mut written = Written { sent: vec![Vec::new(); plan.producers as usize], first_failure: None };
    let mut transactions = Vec::new();
    while let Some(done) = tasks.join_next().await {
        let panicked = |e| CliError::internal("verify", format!("a producer failed: {e}"));
        let writer = done.map_err(panicked)??;
        written.sent[writer.index as usize] = writer.sent;
        written.first_failure = written.first_failure.or(writer.first_failure);
        transactions.extend(writer.transactions);
    }
    Ok((written, transactions))
}

struct Writer {
    client: Client,
    plan: Plan,
    index: u32,
    config: TransactionConfig,
    producer: TransactionalProducer,
    topic: TopicHandle,
    acked: Arc<AtomicU64>,
    sent: Vec<Sent>,
    transactions: Vec<Transaction>,
    first_failure: Option<String>,
}

impl Writer {
    async fn run(mut self, begin: Instant) -> Result<Self, ClientError> {
        let producers = u64::from(self.plan.producers);
        let pace = Pace::new(begin, self.plan.rate).share(self.index.into(), producers);
        let most = u32::try_from(self.plan.max_records / producers).unwrap_or(u32::MAX);
        // At a low rate, a large transaction would outlast its timeout.
        let per_second = u32::try_from(self.plan.rate / producers).unwrap_or(u32::MAX);
        let largest = if self.plan.rate == 0 { u32::MAX } else { per_second.max(2) };
        let mut next = 0;
        while next < most && begin.elapsed() < self.plan.duration {
            let size = SIZES[self.transactions.len() % SIZES.len()].min(largest);
            let records = next..most.min(next.saturating_add(size));
            next = records.end;
            let mut deliveries = Vec::new();
            for sequence in records.clone() {
                pace.wait(sequence.into()).await;
                deliveries.push(self.send(sequence).await);
            }
            let complete = self.acknowledge(records.start, deliveries).await;
            let outcome = self.end(complete).await?;
            self.transactions.push(Transaction { producer: self.index, records, outcome });
        }
        Ok(self)
    }

    async fn send(&mut self, sequence: u32) -> Result<Delivery, TransactionError> {
        let id = Id { producer: self.index, sequence };
        let (key, mut value) = (key(id), Vec::new());
        self.plan.values.make(id, &mut value);
        let partition = sequence.wrapping_add(self.index) % self.plan.partitions;
        self.sent.push(Sent { partition, sent_ns: ns(self.plan.clock), outcome: Outcome::NotWritten });
        let record = SendRecord { partition: Some(partition), ..SendRecord::new(Some(&key), Some(&value)) };
        self.producer.send(&self.topic, record).await
    }

    /// Records the outcome of each record from `first` on, and returns whether all were acknowledged.
    async fn acknowledge(&mut self, first: u32, deliveries: Vec<Result<Delivery, TransactionError>>) -> bool {
        let mut complete = true;
        for (sent, delivery) in self.sent[first as usize..].iter_mut().zip(deliveries) {
            sent.outcome = settle(delivery, self.plan.clock, &self.acked, &mut self.first_failure).await;
            complete &= matches!(sent.outcome, Outcome::Acked { .. });
        }
        complete
    }

    async fn end(&mut self, complete: bool) -> Result<TransactionOutcome, ClientError> {
        let number = self.transactions.len() + 1;
        if number.is_multiple_of(ABANDON_EVERY) {
            self.replace_producer().await?;
            return Ok(TransactionOutcome::Aborted);
        }
        let transaction = self.producer.transaction().clone();
        let commit = complete && !number.is_multiple_of(ABORT_EVERY);
        let result = if commit { self.producer.commit().await } else { self.producer.abort().await };
        let Err(error) = result else {
            return Ok(if commit { TransactionOutcome::Committed } else { TransactionOutcome::Aborted });
        };
        self.first_failure.get_or_insert_with(|| error.to_string());
        self.replace_producer().await?;
        if !commit || matches!(error, TransactionError::Aborted(_)) {
            return Ok(TransactionOutcome::Aborted);
        }
        Ok(match self.client.transactions().outcome(&transaction).await? {
            v1::TransactionOutcome::Committed => TransactionOutcome::Committed,
            v1::TransactionOutcome::Aborted => TransactionOutcome::Aborted,
            _ => TransactionOutcome::Unknown,
        })
    }

    async fn replace_producer(&mut self) -> Result<(), ClientError> {
        self.producer = self.client.transactional_producer(self.config.clone()).await?;
        self.topic = self.producer.topic(self.topic.name()).await?;
        Ok(())
    }
}
