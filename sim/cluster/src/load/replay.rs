//! Reads a topic again and again through Kafka's protocol: as a consumer, which gets merged batches, and as a mirror, which gets the
//! stored ones. Every read of an offset must return the same record.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidemill_client::ConsumedRecord;
use tidemill_history::Body;
use tidemill_kafka_client::{
    batches::select,
    client::{Isolation, Pool, Source, TopicReader},
    config::SourceConfig,
};
use tidemill_kafka_wire::MIRROR_CLIENT_PREFIX;
use tidemill_record::{Batch, Limits};
use tidemill_types::Offset;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{Topic, Views, record};
use crate::{settle::PATIENCE, trace::Trace};

/// Between two reads while faults occur.
const PAUSE: Duration = Duration::from_millis(700);
/// The memory for one response, bytes.
const RESPONSE_BYTES: u64 = 16 << 20;

/// A client's name, and its connections.
type Reader = (&'static str, Pool);

/// The two clients, and what they have read.
pub(crate) struct Replay {
    readers: [Reader; 2],
    seen: Seen,
}

struct Seen {
    topic: Topic,
    /// The body and the digest of each record, by partition and offset.
    records: BTreeMap<(u32, i64), (Body, u64)>,
    trace: Trace,
}

impl Replay {
    /// `topic` must keep all of its records, and have no transactions.
    pub(crate) fn new(brokers: &[String], topic: Topic, trace: Trace) -> Self {
        let reader = |name: &'static str, prefix: &str| {
            let address = |broker| format!("{broker}:{}", tidemill_kafka::DEFAULT_PORT);
            let bootstrap_servers = brokers.iter().map(address).collect();
            let config = SourceConfig { name: name.to_owned(), bootstrap_servers, ..SourceConfig::default() };
            let memory = tidemill_memory::Pool::fixed(RESPONSE_BYTES);
            (name, Pool::new(Arc::new(Source::new(config, format!("{prefix}replay"), memory)), None))
        };
        let readers = [reader("consumer", ""), reader("mirror", MIRROR_CLIENT_PREFIX)];
        Self { readers, seen: Seen { topic, records: BTreeMap::new(), trace } }
    }

    /// Reads from random offsets, which are mostly inside a block, until `stop`.
    pub(crate) async fn run(mut self, seed: u64, stop: CancellationToken) -> Result<Self> {
        let mut rng = StdRng::seed_from_u64(seed ^ 0x7265_706c);
        for reader in self.readers.iter().cycle() {
            let partition = rng.random_range(0..self.seen.topic.partitions);
            let latest = self.seen.records.range((partition, 0)..(partition + 1, 0)).next_back();
            let from = rng.random_range(0..=latest.map_or(0, |((_, offset), _)| *offset));
            let read = async {
                sleep(PAUSE).await;
                self.seen.page(reader, partition, from).await
            };
            let Some(read) = stop.run_until_cancelled(read).await else { break };
            read?;
        }
        Ok(self)
    }

    /// Reads everything with both clients, and compares all reads with `last`, which the history check has accepted.
    pub(crate) async fn check(mut self, last: &Views) -> Result<()> {
        for reader in &self.readers {
            for (&partition, view) in last {
                let (mut at, deadline) = (0, Instant::now() + PATIENCE);
                while at < view.end {
                    ensure!(Instant::now() < deadline, "the {} is stuck at {partition}/{at}", reader.0);
                    match self.seen.page(reader, partition, at).await? {
                        Some(next) => at = next,
                        None => sleep(PAUSE).await,
                    }
                }
            }
        }
        let expected = last.iter().flat_map(|(&partition, view)| {
            view.seen.iter().map(move |seen| ((partition, seen.offset), seen.body))
        });
        for (place, body) in expected {
            let replayed = self.seen.records.remove(&place).map(|(body, _)| body);
            ensure!(replayed == Some(body), "at {place:?}, a replay found {replayed:?} instead of {body:?}");
        }
        let extra = self.seen.records.first_key_value();
        ensure!(extra.is_none(), "only a replay found {extra:?}");
        Ok(())
    }
}

impl Seen {
    /// Fetches once, and returns the next offset if there were records. A request may fail, but a response must be right.
    async fn page(&mut self, (name, pool): &Reader, partition: u32, from: i64) -> Result<Option<i64>> {
        let what = format!("replay: the {name} reads {}/{partition} from {from}", self.topic.name);
        let reader = TopicReader::new(pool, self.topic.name, None);
        let index = i32::try_from(partition)?;
        let fetched = match reader.fetch(index, Offset(from), Isolation::Uncommitted, PAUSE).await {
            Ok(Some((fetched, _))) => fetched,
            Ok(None) => bail!("{what}, which is out of range"),
            Err(error) => {
                self.trace.line(format_args!("{what} and fails: {error}"));
                return Ok(None);
            }
        };
        let selected = select(Offset(from), &fetched).map_err(|bad| anyhow!("{what} and gets {bad:?}"))?;
        let Some(selected) = selected else { return Ok(None) };
        let batches = selected.batches.len();
        // `select` stops quietly at a damaged batch that is not the first.
        ensure!(batches == fetched.records.0.len(), "{what}, and only {batches} batches are usable");
        ensure!(selected.first_gap.is_none(), "{what} and gets a gap at {:?}", selected.first_gap);
        for batch in &selected.batches {
            self.add(partition, batch).with_context(|| what.clone())?;
        }
        self.trace.line(format_args!("{what} to {} in {batches} batches", selected.next.0));
        Ok(Some(selected.next.0))
    }

    fn add(&mut self, partition: u32, batch: &Batch) -> Result<()> {
        for read in batch.records(&Limits::DEFAULT)? {
            let read = read?;
            let offset = batch.header.base_offset.0 + i64::from(read.offset_delta);
            ensure!(read.headers.is_empty(), "offset {offset} has headers");
            let (timestamp, key, value) = (read.timestamp, read.key, read.value);
            let read = ConsumedRecord { offset, timestamp, key, value, headers: Vec::new() };
            let now = (record::recognise(&read, 0, self.topic.padding), record::digest(&read, 0));
            ensure!(matches!(now.0, Body::Intact(_)), "offset {offset} is {:?}", now.0);
            let before = *self.records.entry((partition, offset)).or_insert(now);
            ensure!(before == now, "offset {offset} was {before:?}, and is {now:?}");
        }
        Ok(())
    }
}
