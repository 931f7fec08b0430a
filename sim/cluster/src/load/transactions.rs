//! Producers that commit, abort and abandon transactions, and a pipeline that copies what they commit.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tidemill_client::{
    At, Client, ClientError, Event, GroupConsumerConfig, Isolation, Pipeline, PipelineEvent, SendRecord,
    TopicHandle, TransactionConfig, TransactionError, TransactionalProducer, v1,
};
use tidemill_history::{
    Body, History, Id, Outcome, Sent, Transaction, TransactionOutcome, View, check_transactions,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tokio_util::sync::CancellationToken;

use super::{Topic, Views, ns, offsets, read, record};
use crate::{settle::PATIENCE, trace::Trace};

const SOURCE: Topic = Topic {
    name: "transactional",
    partitions: 3,
    producers: 2,
    keys: 0,
    kept_bytes: 0,
    padding: 0,
    is_erased: false,
};
const COPY: Topic = Topic { name: "copied", ..SOURCE };
const ROUTE: Route = Route { source: SOURCE.name, target: COPY.name, group: "copiers", id: "copier" };
const PAUSE: Duration = Duration::from_millis(400);

/// What a pipeline copies, and the names of its group and its transactional id.
pub(super) struct Route {
    pub(super) source: &'static str,
    pub(super) target: &'static str,
    pub(super) group: &'static str,
    pub(super) id: &'static str,
}

pub(crate) async fn create_topics(client: &Client) -> Result<()> {
    SOURCE.create(client).await?;
    COPY.create(client).await
}

/// Works until `stop`, which comes after the faults, and then checks the history.
pub(crate) async fn run(client: Client, seed: u64, stop: CancellationToken, trace: Trace) -> Result<()> {
    let (ends, known) = watch::channel(None);
    let writers = async {
        let writer = |index| Writer {
            client: &client,
            index,
            seed,
            trace: &trace,
            sent: Vec::new(),
            transactions: Vec::new(),
        };
        let (a, b) = tokio::try_join!(biased; writer(0).run(&stop), writer(1).run(&stop))?;
        ends.send_replace(Some(high_watermarks(&client, &SOURCE).await?));
        Ok((vec![a.sent, b.sent], [a.transactions, b.transactions].concat()))
    };
    let mut reader_ends = known.clone();
    let reader = read(&client, &SOURCE, &mut reader_ends, PATIENCE);
    let ((sent, transactions), live, ()) =
        tokio::try_join!(biased; writers, reader, copy(&client, &ROUTE, known, &trace))?;

    let history = History { sent, live, last: read_all(&client, &SOURCE).await? };
    let violations = check_transactions(&history, &transactions).violations;
    for v in &violations {
        trace.line(format_args!(
            "violation: {}/{} offset {:?}: {}",
            SOURCE.name, v.partition, v.offset, v.fault
        ));
    }
    if let Some(v) = violations.first() {
        bail!(
            "{} violations in transactions, first: partition {}: {}",
            violations.len(),
            v.partition,
            v.fault
        );
    }
    let count = |outcome| transactions.iter().filter(|t| t.outcome == outcome).count();
    let (committed, aborted) = (count(TransactionOutcome::Committed), count(TransactionOutcome::Aborted));
    trace.line(format_args!("history of transactions: {committed} committed, {aborted} aborted"));
    ensure!(committed > 0, "no transaction was committed");

    let bodies = |view: &View| view.seen.iter().map(|seen| seen.body).collect::<Vec<Body>>();
    for (copy, (partition, source)) in read_all(&client, &COPY).await?.values().zip(&history.last) {
        let (copy, source) = (bodies(copy), bodies(source));
        ensure!(
            copy == source,
            "partition {partition} has {} records, and its copy {}, or they differ",
            source.len(),
            copy.len()
        );
    }
    Ok(())
}

/// Reading up to these waits for all markers, and a transaction that never ends shows as a stalled read.
pub(super) async fn high_watermarks(client: &Client, topic: &Topic) -> Result<Vec<i64>> {
    offsets(&client.with_isolation(Isolation::ReadUncommitted), topic, At::Latest).await
}

pub(super) async fn read_all(client: &Client, topic: &Topic) -> Result<Views> {
    let (_ends, mut known) = watch::channel(Some(high_watermarks(client, topic).await?));
    read(client, topic, &mut known, PATIENCE).await
}

/// Timeouts that faults outlast.
pub(super) fn config(id: &str) -> TransactionConfig {
    let mut config = TransactionConfig::new(id);
    config.timeout = Duration::from_secs(8);
    config.commit_interval = PAUSE;
    config.producer.delivery_timeout = Duration::from_secs(10);
    config.producer.request_timeout = Duration::from_secs(4);
    config
}

/// Repeats a request while its failure is temporary. The run's own time limit bounds this.
pub(super) async fn retried<T, F: Future<Output = Result<T, ClientError>>>(
    request: impl Fn() -> F,
) -> Result<T> {
    loop {
        match request().await {
            Err(e) if e.retryable => sleep(PAUSE).await,
            done => return Ok(done?),
        }
    }
}

struct Writer<'a> {
    client: &'a Client,
    index: u32,
    seed: u64,
    trace: &'a Trace,
    sent: Vec<Sent>,
    transactions: Vec<Transaction>,
}

impl Writer<'_> {
    async fn run(mut self, stop: &CancellationToken) -> Result<Self> {
        let (mut producer, mut topic) = self.take_over().await?;
        // The last transaction runs on a healed cluster, and every fault has had its chance before.
        while !stop.is_cancelled()
            || self.transactions.last().is_none_or(|t| t.outcome != TransactionOutcome::Committed)
        {
            let first = u32::try_from(self.sent.len())?;
            let dice = record::mix(self.seed ^ u64::from(self.index) << 32 ^ u64::from(first) << 40);
            let records = first..first + 1 + u32::try_from(dice % 6)?;
            let transaction = producer.transaction().clone();
            let mut complete = true;
            for sequence in records.clone() {
                complete &= self.send(&mut producer, &topic, sequence).await;
            }
            let result = match (dice >> 8) % 10 {
                0 => None,
                3.. if complete => Some(producer.commit().await.map(|()| TransactionOutcome::Committed)),
                _ => Some(producer.abort().await.map(|()| TransactionOutcome::Aborted)),
            };
            let outcome = if let Some(Ok(outcome)) = result {
                outcome
            } else {
                (producer, topic) = self.take_over().await?;
                self.resolve(&transaction, result.and_then(Result::err)).await?
            };
            self.trace.line(format_args!(
                "client: transaction {records:?} of producer {} is {outcome:?}",
                self.index
            ));
            self.transactions.push(Transaction { producer: self.index, records, outcome });
            sleep(PAUSE).await;
        }
        Ok(self)
    }

    /// Returns whether the record was accepted. Acknowledgements are not awaited, so a commit has to do that.
    async fn send(
        &mut self,
        producer: &mut TransactionalProducer,
        topic: &TopicHandle,
        sequence: u32,
    ) -> bool {
        let partition = (sequence + self.index) % SOURCE.partitions;
        let value = record::value(Id { producer: self.index, sequence });
        self.sent.push(Sent { partition, sent_ns: ns(), outcome: Outcome::Unknown });
        let record = SendRecord { partition: Some(partition), ..SendRecord::new(None, Some(&value)) };
        let accepted = producer.send(topic, record).await.is_ok();
        // Lets some records arrive before an abort, and some race with it.
        sleep(Duration::from_millis(20)).await;
        accepted
    }

    /// The outcome of a transaction that failed with `error` or was abandoned, after its producer was replaced.
    async fn resolve(
        &self,
        transaction: &v1::Transaction,
        error: Option<TransactionError>,
    ) -> Result<TransactionOutcome> {
        let Some(error) = error else { return Ok(TransactionOutcome::Aborted) };
        self.trace.line(format_args!("client: transaction failed: {error}"));
        if matches!(error, TransactionError::Aborted(_)) {
            return Ok(TransactionOutcome::Aborted);
        }
        let transactions = self.client.transactions();
        Ok(match retried(|| transactions.outcome(transaction)).await? {
            v1::TransactionOutcome::Committed => TransactionOutcome::Committed,
            v1::TransactionOutcome::Aborted => TransactionOutcome::Aborted,
            v1::TransactionOutcome::Open => bail!("a transaction is still open after a takeover"),
            _ => TransactionOutcome::Unknown,
        })
    }

    async fn take_over(&self) -> Result<(TransactionalProducer, TopicHandle)> {
        let id = format!("writer-{}", self.index);
        let producer = retried(|| self.client.transactional_producer(config(&id))).await?;
        let topic = retried(|| producer.topic(SOURCE.name)).await?;
        Ok((producer, topic))
    }
}

/// Copies the source until its `ends` are known and committed. The pipeline is dropped and replaced now and then.
pub(super) async fn copy(
    client: &Client,
    route: &Route,
    ends: watch::Receiver<Option<Vec<i64>>>,
    trace: &Trace,
) -> Result<()> {
    let group = GroupConsumerConfig {
        session_timeout: Some(Duration::from_secs(6)),
        ..GroupConsumerConfig::new(route.group, [route.source])
    };
    loop {
        let mut pipeline = retried(|| client.pipeline(group.clone(), config(route.id))).await?;
        let target = retried(|| pipeline.topic(route.target)).await?;
        let crash_at = Instant::now() + Duration::from_secs(9);
        while Instant::now() < crash_at {
            match step(&mut pipeline, &target, trace).await {
                Ok(()) => {}
                // A late request of an earlier takeover can fence the current pipeline.
                Err(e) if e.cause().retryable || matches!(e, TransactionError::Fenced(_)) => break,
                Err(e) => return Err(e).context("the pipeline"),
            }
            let Some(ends) = ends.borrow().clone() else { continue };
            let positions = pipeline.positions();
            let at_end = positions.len() == ends.len()
                && positions.iter().zip(&ends).all(|((_, position), end)| *position >= Some(*end));
            if at_end && pipeline.commit().await.is_ok() {
                return Ok(());
            }
        }
    }
}

async fn step(pipeline: &mut Pipeline, target: &TopicHandle, trace: &Trace) -> Result<(), TransactionError> {
    for event in pipeline.poll(PAUSE).await? {
        match event {
            PipelineEvent::Read(Event::Batch(batch)) => {
                for record in batch.records.iter() {
                    let partition = Some(batch.source.partition);
                    pipeline
                        .send(target, SendRecord { partition, ..SendRecord::new(None, record.value) })
                        .await?;
                }
            }
            PipelineEvent::Aborted(cause) => trace.line(format_args!("client: pipeline aborted: {cause}")),
            // A record that is skipped shows in the comparison of the topics.
            _ => {}
        }
    }
    Ok(())
}
