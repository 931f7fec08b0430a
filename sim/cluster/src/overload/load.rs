//! The producers of one topic in the overload scenario, and their throughput.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use anyhow::{Context, Result};
use tidemill_client::Client;
use tidemill_history::Outcome;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::{
    load::{self, Pace, Topic, Written},
    trace::Trace,
};

/// How long a producer retries a record.
const PATIENCE: Duration = Duration::from_secs(20);
/// The mean size of a record without its padding, in bytes.
const MEAN_RECORD_BYTES: u64 = 1 << 10;
/// The pause of the steady producer between two records.
const STEADY_PAUSE: Duration = Duration::from_millis(120);
/// Throughput is measured over this time.
const WINDOW: Duration = Duration::from_secs(3);
/// A record that took longer does not count as throughput: the cluster is still working off its queues.
const MAX_LATENCY: Duration = Duration::from_secs(1);

/// A topic and its producers.
pub(super) struct Load {
    pub(super) topic: Topic,
    pub(super) written: Vec<Written>,
    producers: JoinSet<Result<()>>,
    stop: CancellationToken,
    trace: Trace,
}

impl Load {
    pub(super) fn new(topic: Topic, trace: &Trace) -> Self {
        let (producers, stop) = (JoinSet::new(), CancellationToken::new());
        Self { topic, written: Vec::new(), producers, stop, trace: trace.clone() }
    }

    /// Starts a producer that sends about `bytes` as fast as it can.
    pub(super) fn start_bulk(&mut self, client: &Client, bytes: u64) {
        let (stop, records) = (self.stop.child_token(), bytes / self.record_bytes());
        let written = self.start(client, Duration::ZERO, stop.clone());
        self.producers.spawn(async move {
            while (written.lock().len() as u64) < records && !stop.is_cancelled() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            stop.cancel();
            Ok(())
        });
    }

    /// Starts a producer that writes to each partition in turn until [`Self::finish`].
    pub(super) fn start_steady(&mut self, client: &Client) {
        self.start(client, STEADY_PAUSE, self.stop.clone());
    }

    fn start(&mut self, client: &Client, pause: Duration, stop: CancellationToken) -> Written {
        let (written, index) = (Written::default(), u32::try_from(self.written.len()).unwrap_or(u32::MAX));
        self.written.push(written.clone());
        self.producers.spawn(load::produce(
            client.clone(),
            (self.topic.clone(), index),
            Pace { pause, patience: PATIENCE, compresses: false },
            stop,
            written.clone(),
            self.trace.clone(),
        ));
        written
    }

    /// Waits for the producers to end by themselves.
    pub(super) async fn join(&mut self) -> Result<()> {
        while let Some(ended) = self.producers.join_next().await {
            ended?.with_context(|| format!("a producer of {}", self.topic.name))?;
        }
        Ok(())
    }

    /// Stops the producers, and waits until each record has an outcome.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.stop.cancel();
        self.join().await
    }

    /// The number of records that were sent so far.
    pub(super) fn records(&self) -> usize {
        self.written.iter().map(|written| written.lock().len()).sum()
    }

    /// Their approximate size, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.records() as u64 * self.record_bytes()
    }

    fn record_bytes(&self) -> u64 {
        self.topic.padding as u64 + MEAN_RECORD_BYTES
    }

    /// Waits for `window`, and returns the highest median latency that a partition had in it. `None` if one acknowledged nothing.
    pub(super) async fn slowest_median(&self, window: Duration) -> Option<Duration> {
        let from = crate::now();
        tokio::time::sleep(window).await;
        let mut latencies: BTreeMap<u32, Vec<u64>> =
            (0..self.topic.partitions).map(|p| (p, Vec::new())).collect();
        for sent in self.written.last()?.lock().iter() {
            if let Outcome::Acked { partition, at_ns, .. } = sent.outcome
                && Duration::from_nanos(at_ns) >= from
            {
                latencies.get_mut(&partition)?.push(at_ns - sent.sent_ns);
            }
        }
        let mut slowest = 0;
        for mut of_partition in latencies.into_values() {
            of_partition.sort_unstable();
            slowest = slowest.max(*of_partition.get(of_partition.len() / 2)?);
        }
        Some(Duration::from_nanos(slowest))
    }

    /// What is missing from the throughput of the steady producer, counting only what was acknowledged after `since`. `None` if
    /// every partition and four fifths of the offered records were acknowledged promptly in the last [`WINDOW`].
    pub(super) fn shortfall(&self, since: Duration) -> Option<String> {
        let from = crate::now().saturating_sub(WINDOW).max(since);
        let (mut partitions, mut records) = (BTreeSet::new(), 0_u128);
        for sent in self.written.last()?.lock().iter() {
            if let Outcome::Acked { partition, at_ns, .. } = sent.outcome
                && Duration::from_nanos(at_ns) >= from
                && Duration::from_nanos(at_ns - sent.sent_ns) <= MAX_LATENCY
            {
                partitions.insert(partition);
                records += 1;
            }
        }
        let (offered, all) = (WINDOW.as_millis() / STEADY_PAUSE.as_millis(), self.topic.partitions as usize);
        (partitions.len() < all || records * 5 < offered * 4).then(|| {
            format!("{} of {all} partitions take writes, at {records} of {offered} records", partitions.len())
        })
    }
}
