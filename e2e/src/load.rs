//! A steady load with numbered records, and the check of everything that was acknowledged.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use tidemill_client::{
    Client, ClientConfig, ConsumerConfig, Event, NotDelivered, ProducerConfig, SendRecord, Start,
};
use tidemill_history::{Body, History, Id, Outcome, Seen, View};
use tidemill_types::ErrorCode;
use tokio::{
    sync::{Mutex, watch},
    task::JoinHandle,
};

use crate::Waits;

/// What became of the records of one partition.
#[derive(Clone, Debug, Default)]
pub struct Sent {
    /// Number of the record to its acknowledged offset (`None`: acknowledged as a duplicate whose offset is forgotten).
    pub acked: BTreeMap<u64, Option<i64>>,
    /// Numbers of unknown outcome.
    pub unknown: Vec<u64>,
    /// Numbers that are known not to be written.
    pub not_written: Vec<u64>,
    /// Longest time between two acknowledgements, while the load ran.
    pub longest_gap: Duration,
}

/// A running load: one idempotent producer, one record after the other on each partition, pipelined.
#[derive(Debug)]
pub struct Load {
    stop: watch::Sender<bool>,
    acked: Arc<AtomicU64>,
    /// The load runs at full speed until this many records are acknowledged, and then pauses between rounds.
    full_speed_until: Arc<AtomicU64>,
    failures: Arc<Mutex<BTreeMap<String, u64>>>,
    waits: Arc<Waits>,
    tasks: Vec<JoinHandle<Result<Sent>>>,
}

/// Records of one partition under way at once.
const IN_FLIGHT: usize = 64;
/// Records written at full speed beyond what a test has waited for, so that the fault that follows meets writes in flight.
const FULL_SPEED_MARGIN: u64 = 3_000;
/// The pause between two rounds of [`IN_FLIGHT`] records after that.
const PAUSE: Duration = Duration::from_millis(100);

/// A client of a cluster, patient enough for a failover on a loaded machine.
///
/// # Errors
/// Nobody answers.
pub async fn client(server: &str) -> Result<Client> {
    let config = ClientConfig { timeout: Duration::from_secs(60), ..ClientConfig::new([server]) };
    Ok(Client::connect(config).await?)
}

impl Load {
    /// Starts writing `topic`, which exists, with `bytes` per value. Without `--full`, the load slows down some time after each
    /// [`Load::progress`], so that it does not take all CPU time while the test waits for a timeout or a repair.
    ///
    /// # Errors
    /// The topic cannot be described.
    pub async fn start(client: &Client, topic: &str, bytes: usize) -> Result<Self> {
        Ok(Self::with(client, topic, bytes, ProducerConfig::default()).await?.paced())
    }

    /// Makes a load from [`Load::with`] slow down like one from [`Load::start`].
    #[must_use]
    pub fn paced(self) -> Self {
        if !crate::full() {
            self.full_speed_until.store(FULL_SPEED_MARGIN, Ordering::Relaxed);
        }
        self
    }

    /// Makes a load pause between its rounds from now on, also with `--full`.
    #[must_use]
    pub fn steady(self) -> Self {
        self.full_speed_until.store(0, Ordering::Relaxed);
        self
    }

    /// Like [`Load::start`] with another configuration of the producer, and always at full speed.
    ///
    /// # Errors
    /// The topic cannot be described.
    pub async fn with(client: &Client, topic: &str, bytes: usize, config: ProducerConfig) -> Result<Self> {
        let producer = Arc::new(client.producer(config).await?);
        let handle = producer.topic(topic).await?;
        let (stop, stopped) = watch::channel(false);
        let acked = Arc::new(AtomicU64::new(0));
        let full_speed_until = Arc::new(AtomicU64::new(u64::MAX));
        let failures = Arc::new(Mutex::new(BTreeMap::new()));
        let waits = Arc::new(Waits::new(handle.partitions()));
        let tasks = (0..handle.partitions())
            .map(|p| {
                let (producer, handle, stopped, acked) =
                    (producer.clone(), handle.clone(), stopped.clone(), acked.clone());
                let (failures, full_speed_until) = (failures.clone(), full_speed_until.clone());
                let waits = waits.clone();
                tokio::spawn(async move {
                    let mut sent = Sent::default();
                    let mut next = 0u64;
                    let mut last = Instant::now();
                    let mut flying = std::collections::VecDeque::new();
                    loop {
                        let is_slow =
                            acked.load(Ordering::Relaxed) >= full_speed_until.load(Ordering::Relaxed);
                        let refill = !is_slow || flying.is_empty();
                        if is_slow && refill {
                            tokio::time::sleep(PAUSE).await;
                        }
                        while refill && flying.len() < IN_FLIGHT && !*stopped.borrow() {
                            let value = format!("{next:bytes$}");
                            let mut record = SendRecord::new(None, Some(value.as_bytes()));
                            record.partition = Some(p);
                            flying.push_back((next, Instant::now(), producer.send(&handle, record).await?));
                            next += 1;
                        }
                        let Some((number, sent_at, delivery)) = flying.pop_front() else { break };
                        match delivery.await {
                            Ok(meta) => {
                                acked.fetch_add(1, Ordering::Relaxed);
                                if !*stopped.borrow() {
                                    sent.longest_gap = sent.longest_gap.max(last.elapsed());
                                }
                                last = Instant::now();
                                waits.acknowledged(p, sent_at);
                                sent.acked.insert(number, meta.offset);
                            }
                            Err(e) => {
                                let code = e.code.map_or("none", ErrorCode::wire);
                                *failures.lock().await.entry(code.to_owned()).or_insert(0) += 1;
                                match e.kind {
                                    NotDelivered::Unknown => sent.unknown.push(number),
                                    NotDelivered::NotWritten => sent.not_written.push(number),
                                }
                            }
                        }
                    }
                    Ok(sent)
                })
            })
            .collect();
        Ok(Self { stop, acked, full_speed_until, failures, waits, tasks })
    }

    /// How long the partitions wait for acknowledgements.
    #[must_use]
    pub fn waits(&self) -> &Waits {
        &self.waits
    }

    /// Acknowledged so far.
    #[must_use]
    pub fn acked(&self) -> u64 {
        self.acked.load(Ordering::Relaxed)
    }

    /// Records that were given up so far, by the code of the last answer.
    pub async fn failures(&self) -> BTreeMap<String, u64> {
        self.failures.lock().await.clone()
    }

    /// Waits until `more` further records were acknowledged.
    ///
    /// # Errors
    /// Not within `limit`.
    pub async fn progress(&self, more: u64, limit: Duration) -> Result<()> {
        let want = self.acked() + more;
        self.full_speed_until.fetch_max(want + FULL_SPEED_MARGIN, Ordering::Relaxed);
        let end = Instant::now() + limit;
        while self.acked() < want {
            if Instant::now() >= end {
                bail!(
                    "only {} of {more} more records were acknowledged in {limit:?}",
                    more - (want - self.acked())
                );
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Stops, waits for what is under way, and answers per partition.
    ///
    /// # Errors
    /// A producer that gave up.
    pub async fn finish(self) -> Result<Vec<Sent>> {
        self.stop.send_replace(true);
        let mut out = Vec::new();
        for t in self.tasks {
            out.push(t.await??);
        }
        Ok(out)
    }
}

/// Reads every partition from its start to its end.
///
/// # Errors
/// Gaps, damage, or no end within `limit`.
pub async fn read_all(client: &Client, topic: &str, limit: Duration) -> Result<Vec<Vec<(i64, Vec<u8>)>>> {
    let partitions = client.partitions(topic).await?;
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign((0..partitions).map(|p| (topic, p, Start::Earliest)))?;
    let mut ends = BTreeMap::new();
    for e in consumer.end_offsets().await? {
        ends.insert(e.partition, e.offset.context("end offset")?);
    }
    let mut out = vec![Vec::new(); partitions as usize];
    let end = Instant::now() + limit;
    loop {
        let done = (0..partitions).all(|p| {
            let read = out[p as usize].last().map_or(0, |(o, _): &(i64, Vec<u8>)| o + 1);
            ends.get(&p).is_some_and(|e| read >= *e)
        });
        if done {
            return Ok(out);
        }
        ensure!(Instant::now() < end, "{topic} was not read to its end in {limit:?}: {ends:?}");
        for event in consumer.poll(Duration::from_secs(1)).await? {
            match event {
                Event::Batch(b) => out[b.source.partition as usize].extend(
                    b.records
                        .into_iter()
                        .map(|r| (r.offset, r.value.map(|v| v.to_vec()).unwrap_or_default())),
                ),
                other => bail!("unexpected event: {other:?}"),
            }
        }
    }
}

/// Everything acknowledged is there at its offset, once, in order; nothing else but records of unknown outcome, at most once. The rules are
/// those of [`tidemill_history`].
///
/// # Errors
/// What is wrong, with partition and offset.
pub fn check(sent: &[Sent], read: &[Vec<(i64, Vec<u8>)>]) -> Result<()> {
    ensure!(sent.len() == read.len(), "{} partitions written, {} read", sent.len(), read.len());
    let mut history = History::default();
    for (partition, (sent, read)) in (0u32..).zip(sent.iter().zip(read)) {
        for (place, (offset, _)) in (0..).zip(read) {
            ensure!(*offset == place, "partition {partition}: offset {offset} at place {place}");
        }
        // Each partition has a producer of its own.
        history.sent.push(outcomes(partition, sent));
        let seen = read.iter().map(|(offset, value)| {
            let number = std::str::from_utf8(value).ok().and_then(|v| v.trim().parse().ok());
            let body =
                number.map_or(Body::Foreign, |sequence| Body::Intact(Id { producer: partition, sequence }));
            Seen { offset: *offset, body, digest: 0 }
        });
        let end = i64::try_from(read.len())?;
        history.last.insert(partition, View { seen: seen.collect(), end, ..View::default() });
    }
    let found = tidemill_history::check(&history).violations;
    if let Some(v) = found.first() {
        bail!(
            "partition {} offset {:?}: {} ({} contradictions)",
            v.partition,
            v.offset,
            v.fault,
            found.len()
        );
    }
    Ok(())
}

/// What became of each record, by its number.
fn outcomes(partition: u32, sent: &Sent) -> Vec<tidemill_history::Sent> {
    let acked = |offset: Option<i64>| Outcome::Acked { partition, offset, at_ns: 0 };
    let mut all: BTreeMap<u64, Outcome> = sent.acked.iter().map(|(n, offset)| (*n, acked(*offset))).collect();
    all.extend(sent.unknown.iter().map(|n| (*n, Outcome::Unknown)));
    let end = all.keys().chain(&sent.not_written).max().map_or(0, |last| last + 1);
    let of = |n| all.get(&n).copied().unwrap_or(Outcome::NotWritten);
    (0..end).map(|n| tidemill_history::Sent { partition, sent_ns: 0, outcome: of(n) }).collect()
}
