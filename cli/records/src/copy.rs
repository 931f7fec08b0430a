//! `tidemill copy`: from one topic to another, exactly once.

use std::{
    collections::BTreeMap,
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use clap::Args;
use tidemill_cli_common::{
    connect,
    error::{CliError, Exit},
    global::Global,
    output,
    partitions::partitions,
    progress::{Progress, count, per_second, span},
};
use tidemill_client::{
    Client, ConsumedBatch, Event, GapKind, GroupConsumerConfig, HeaderRef, Pipeline, PipelineEvent,
    SendRecord, TopicHandle, TopicPartition, TransactionConfig, TransactionError,
};
use tidemill_record::partition_for_key;
use tokio_util::sync::CancellationToken;

use crate::{
    ends::{current_ends, refuse_recreated},
    events::{Missed, gap_text, trouble},
    produce::{ProducerArgs, warn_of_recreation},
    transactions::{parse_timeout, transaction_failed},
};

/// The longest wait for records before signals and the end are checked again.
const POLL: Duration = Duration::from_millis(100);

/// `tidemill copy`.
#[derive(Clone, Debug, Args)]
pub struct CopyArgs {
    /// Topic to read.
    source: String,
    /// Existing topic to write to. Keys, values, headers and timestamps are kept. Records also keep their partition if both
    /// topics have the same number of partitions and the source has not grown.
    target: String,
    /// Consumer group that stores the progress. Processes with the same group share the partitions.
    #[arg(long)]
    group: String,
    /// Identifies this process across restarts. A new process with the same ID takes over at once.
    #[arg(long, value_name = "ID")]
    transactional_id: String,
    /// Exit once the group has copied everything that the source held at the start.
    #[arg(long)]
    until_end: bool,
    /// Time between commits, less than --transaction-timeout.
    #[arg(long, default_value = "100ms", value_name = "DURATION", value_parser = tidemill_types::units::parse_duration)]
    commit_interval: Duration,
    /// How long a transaction may stay open, from 1s to the brokers' transaction-max-timeout-ms. If this process dies and is
    /// not restarted, readers of the target wait this long.
    #[arg(long, default_value = "1m", value_name = "DURATION", value_parser = parse_timeout)]
    transaction_timeout: Duration,
    #[command(flatten)]
    producer: ProducerArgs,
}

/// Runs it.
pub fn run(global: &Global, args: CopyArgs) -> Result<(), CliError> {
    if args.source == args.target {
        return Err(CliError::usage("copy", "SOURCE and TARGET must be different topics"));
    }
    if args.commit_interval >= args.transaction_timeout {
        return Err(CliError::usage("--commit-interval", "it must be less than --transaction-timeout"));
    }
    connect::run_stoppable(global, |client, stop| copy(global, args, client, stop))
}

async fn copy(
    global: &Global,
    args: CopyArgs,
    client: Client,
    stop: CancellationToken,
) -> Result<(), CliError> {
    let begin = Instant::now();
    let mut copier = tokio::select! {
        copier = Copier::start(&client, &args) => copier?,
        () = stop.cancelled() => return Err(CliError::quiet(Exit::Interrupted)),
    };
    let progress = Progress::counting(global, false, None, copier.copied.clone());
    let result = copier.run(&stop).await;
    // After an error, part of a poll may not have been sent.
    let ended = if result.is_ok() { copier.pipeline.close().await } else { copier.pipeline.abort().await };
    if let Err(e) = ended
        && !matches!(e, TransactionError::Fenced(_))
    {
        output::note(&format!("warning: {e}"));
    }
    drop(progress);
    let (n, took) = (copier.copied.load(Ordering::Relaxed), begin.elapsed());
    if !global.quiet && (n > 0 || result.is_ok()) {
        let (rate, target) = (count(per_second(n, took)), &args.target);
        output::note(&format!("{} records copied to {target} in {} ({rate}/s)", count(n), span(took)));
    }
    copier.missed.finish(&copier.what, result)?;
    if stop.is_cancelled() { Err(CliError::quiet(Exit::Interrupted)) } else { Ok(()) }
}

struct Copier<'a> {
    client: &'a Client,
    args: &'a CopyArgs,
    what: String,
    pipeline: Pipeline,
    target: TopicHandle,
    /// The source's number of partitions before its first growth.
    first_count: usize,
    warned_of_recreation: bool,
    /// With `--until-end`, the end of each source partition that has records.
    ends: Option<BTreeMap<TopicPartition, i64>>,
    /// Records in the open transaction.
    pending: u64,
    copied: Arc<AtomicU64>,
    missed: Missed,
}

impl<'a> Copier<'a> {
    async fn start(client: &'a Client, args: &'a CopyArgs) -> Result<Self, CliError> {
        // Before the takeover, so that a mistyped topic does not stop a running copy.
        let sources = partitions(client, &args.source).await?;
        partitions(client, &args.target).await?;
        let described = client.admin().describe([&args.source]).await?;
        let first_growth = described.topics.first().and_then(|topic| topic.growths.first());
        let first_count = first_growth.map_or(sources.len(), |growth| growth.from as usize);
        let ends =
            if args.until_end { Some(current_ends(client, &args.group, sources).await?) } else { None };
        let group = GroupConsumerConfig {
            client: format!("tidemill copy {}", std::process::id()),
            ..GroupConsumerConfig::new(&args.group, [&args.source])
        };
        let mut config = TransactionConfig::new(&args.transactional_id);
        config.timeout = args.transaction_timeout;
        config.commit_interval = args.commit_interval;
        config.producer = args.producer.config();
        let pipeline = client.pipeline(group, config).await?;
        let target = pipeline.topic(&args.target).await?;
        let what = format!("copy {} to {}", args.source, args.target);
        Ok(Self {
            client,
            args,
            what,
            pipeline,
            target,
            first_count,
            warned_of_recreation: false,
            ends,
            pending: 0,
            copied: Arc::default(),
            missed: Missed::default(),
        })
    }

    /// Returns success only when nothing is left uncommitted.
    async fn run(&mut self, stop: &CancellationToken) -> Result<(), CliError> {
        while !stop.is_cancelled() {
            let events = match self.pipeline.poll(POLL).await {
                Ok(events) => events,
                Err(e) if e.cause().retryable => {
                    output::note(&format!("warning: {e}; retrying"));
                    continue;
                }
                Err(e) => return Err(self.failed(&e)),
            };
            let busy = events.iter().any(|event| matches!(event, PipelineEvent::Read(_)));
            for event in events {
                self.handle(event).await?;
            }
            if !busy && self.at_end().await? {
                break;
            }
        }
        self.pipeline.commit().await.map_err(|e| self.failed(&e))?;
        self.handle(PipelineEvent::Committed).await
    }

    async fn handle(&mut self, event: PipelineEvent) -> Result<(), CliError> {
        if let (Some(_), PipelineEvent::Read(event)) = (&self.ends, &event) {
            refuse_recreated(event)?;
        }
        warn_of_recreation(&self.target, &mut self.warned_of_recreation);
        match event {
            PipelineEvent::Read(Event::Batch(batch)) => {
                // Either topic may have grown. Both counts are cached.
                let sources = self.client.partitions(&self.args.source).await?;
                // In a source that has grown, a key's records are in several partitions.
                let is_same = sources == self.target.partitions() && sources as usize == self.first_count;
                let kept_count = if is_same { NonZeroU32::new(sources) } else { None };
                self.send(&batch, kept_count).await.map_err(|e| self.failed(&e))?;
            }
            PipelineEvent::Read(Event::Gap(gap)) if gap.kind != GapKind::Compacted => {
                self.missed.add(&gap);
                output::note(&gap_text(&gap));
            }
            PipelineEvent::Read(event) => trouble(event).map_err(|e| {
                e.help(format!(
                    "`tidemill group describe {}` shows the position; `group reset` moves it",
                    self.args.group
                ))
            })?,
            PipelineEvent::Committed => {
                self.copied.fetch_add(std::mem::take(&mut self.pending), Ordering::Relaxed);
            }
            PipelineEvent::Aborted(cause) => {
                self.pending = 0;
                output::note(&format!("warning: a transaction was aborted and will be repeated: {cause}"));
            }
            _ => {}
        }
        Ok(())
    }

    /// `kept_count` is the partition count of both topics, if records keep their partition.
    async fn send(
        &mut self,
        batch: &ConsumedBatch,
        kept_count: Option<NonZeroU32>,
    ) -> Result<(), TransactionError> {
        // Records without a key stay in order by staying together.
        let by_source = batch.source.partition % self.target.partitions().max(1);
        for record in batch.records.iter() {
            let names: Vec<_> = record.headers.iter().map(|h| h.key_str()).collect();
            let headers: Vec<_> = names
                .iter()
                .zip(record.headers)
                .map(|(key, h)| HeaderRef { key, value: h.value.as_deref() })
                .collect();
            // Wherever the key leads to the same partition, routing by it also keeps its order when the target grows.
            let is_by_key = record
                .key
                .is_some_and(|key| kept_count.is_none_or(|count| partition_for_key(key, count) == by_source));
            let copy = SendRecord {
                partition: (!is_by_key).then_some(by_source),
                key: record.key,
                value: record.value,
                headers: &headers,
                timestamp: Some(record.timestamp),
            };
            self.pipeline.send(&self.target, copy).await?;
        }
        self.pending += batch.records.len() as u64;
        Ok(())
    }

    /// Whether the group, with all its members, has committed the ends.
    async fn at_end(&self) -> Result<bool, CliError> {
        let Some(ends) = &self.ends else { return Ok(false) };
        if ends.is_empty() {
            return Ok(true);
        }
        if self.pipeline.positions().iter().any(|(p, position)| *position < ends.get(p).copied()) {
            return Ok(false);
        }
        let all: Vec<TopicPartition> = ends.keys().cloned().collect();
        let committed = self.client.groups().committed(&self.args.group, &all).await?;
        Ok(committed.iter().all(|c| c.offset >= ends.get(&c.source).copied()))
    }

    fn failed(&self, error: &TransactionError) -> CliError {
        transaction_failed(&self.what, &self.args.transactional_id, error)
    }
}
