//! A cluster whose bookies pack their entries within seconds.

use std::{
    net::{SocketAddr, TcpStream},
    path::PathBuf,
};

use anyhow::{Result, ensure};
use tidemill_client::Client;
use tidemill_e2e::{client, compare_replicas, free, repaired_at_rest};
use tidemill_record::{BatchBuilder, Compression, Limits};
use tokio::runtime::Runtime;

use super::log::{self, LIMIT, Log};
use crate::{
    health::{Cli, Members},
    upgrade::kafka::Kafka,
};

pub(crate) const BOOKIES: [&str; 3] = ["bookie-0", "bookie-1", "bookie-2"];
pub(crate) const BROKER: &str = "broker-0";
pub(crate) const META_FLAGS: [&str; 3] =
    ["--compare-every-ms=1s", "--repair-grace-ms=2s", "--session-ttl-ms=6s"];
pub(crate) const BOOKIE_FLAGS: [&str; 5] = [
    "--segment-bytes=1MiB",
    "--max-entry-bytes=256KiB",
    "--group-bytes=64KiB",
    "--disk-reserve-bytes=1MiB",
    "--gc-pass-ms=1s",
];
/// Topics whose batches fill segments, but are too large to be packed.
const FILLERS: [&str; 4] = ["filler-0", "filler-1", "filler-2", "filler-3"];
const FILLER_BYTES: usize = 16 << 10;
/// Rounds over the fillers that take more than two segments.
const FILLER_ROUNDS: usize = 36;

/// One quorum member, some bookies, and one broker with a Kafka listener.
pub(crate) struct Scene {
    pub(crate) members: Members,
    pub(crate) runtime: Runtime,
    pub(crate) kafka: SocketAddr,
    /// Further flags for the broker's next start.
    pub(crate) broker_flags: Vec<String>,
}

impl Scene {
    /// A cluster that has only its quorum.
    pub(crate) fn with(members: Members) -> Result<Self> {
        Ok(Self { members, runtime: Runtime::new()?, kafka: free()?, broker_flags: Vec::new() })
    }

    /// A new cluster that has only its quorum. Its topics will have `copies` replicas.
    pub(crate) fn new(copies: usize) -> Result<Self> {
        let mut scene = Self::with(Members::with_quorum(&["meta-0"], &META_FLAGS)?)?;
        scene.broker_flags.push(format!("--max-copies={copies}"));
        Ok(scene)
    }

    pub(crate) fn start_bookies(&mut self, names: &[&str], flags: &[&str]) -> Result<()> {
        self.members.start(names, &[&BOOKIE_FLAGS, flags].concat())
    }

    pub(crate) fn start_broker(&mut self) -> Result<()> {
        let kafka = format!("--kafka-listen={}", self.kafka);
        let flags: Vec<&str> = self.broker_flags.iter().chain([&kafka]).map(String::as_str).collect();
        self.members.start(&[BROKER], &flags)
    }

    /// Empties the broker's cache, so that every record comes from a bookie or the bucket.
    pub(crate) fn restart_broker(&mut self) -> Result<()> {
        self.members.stop(&[BROKER])?;
        self.start_broker()
    }

    /// Like [`Self::restart_broker`], but the new broker must also recover the open ledgers.
    pub(crate) fn crash_broker(&mut self) -> Result<()> {
        self.members.kill(&[BROKER])?;
        self.start_broker()
    }

    /// Gives the broker's next start a bucket, and returns its folder.
    pub(crate) fn add_bucket(&mut self) -> PathBuf {
        let bucket = self.members.path("bucket");
        self.broker_flags
            .extend([format!("--offload={}", bucket.display()), "--offload-catalog-ms=500ms".into()]);
        bucket
    }

    pub(crate) fn connect(&self) -> Result<Kafka<TcpStream>> {
        Kafka::connect(self.kafka)
    }

    pub(crate) fn client(&self) -> Result<Client> {
        self.runtime.block_on(client(&format!("http://{}", self.members.address(BROKER)?)))
    }

    /// Creates a topic. `flags` is empty or begins with a space.
    pub(crate) fn create(&self, topic: &str, flags: &str) -> Result<Log> {
        self.members.ok(&format!("topic create {topic} --partitions 1 --retention unlimited{flags}"))?;
        Log::with(topic, 0)
    }

    pub(crate) fn write(&self, logs: &mut [Log], count: u16) -> Result<()> {
        log::write(&mut self.connect()?, logs, count)
    }

    pub(crate) fn check(&self, logs: &[Log]) -> Result<()> {
        let mut kafka = self.connect()?;
        logs.iter().try_for_each(|log| log.check(&mut kafka))
    }

    /// Fills two more segments, because a bookie sorts neither the active one nor the newest sealed one.
    pub(crate) fn roll(&self) -> Result<()> {
        let client = self.client()?;
        for topic in FILLERS {
            let config = [("offload.enabled".to_owned(), "false".to_owned())];
            self.runtime.block_on(client.admin().create_topic(topic, 1, config, true))?;
        }
        let mut builder = BatchBuilder::new(Limits::DEFAULT);
        builder.append(-1, None, Some(&vec![0; FILLER_BYTES]), &[])?;
        let batch = builder.finish(Compression::None, None)?;
        let (mut kafka, batches) = (self.connect()?, FILLERS.map(|topic| (topic, batch.clone())));
        (0..FILLER_ROUNDS).try_for_each(|_| log::produce(&mut kafka, &batches).map(drop))
    }

    /// Waits until a bookie's metric is as wished, and returns it.
    pub(crate) fn wait_for(&self, bookie: &str, metric: &str, is_done: impl Fn(f64) -> bool) -> Result<f64> {
        let what = format!("{metric} of {bookie}");
        self.members.until(&what, || self.members.figure(bookie, metric), |value| is_done(*value))
    }

    /// Waits until these bookies have sorted every segment that they may.
    pub(crate) fn wait_until_sorted(&self, bookies: &[&str]) -> Result<()> {
        bookies
            .iter()
            .try_for_each(|bookie| self.wait_for(bookie, "unsorted_segments", |n| n <= 1.0).map(drop))
    }

    /// Makes these bookies pack what was written, and checks that they have packed nearly all of `entries` since their start. An
    /// entry without a plain neighbour in its segment stays as it is.
    pub(crate) fn pack(&self, bookies: &[&str], entries: u16) -> Result<()> {
        self.roll()?;
        for bookie in bookies {
            self.wait_for(bookie, "packed_entries_total", |packed| packed >= 0.95 * f64::from(entries))?;
        }
        self.wait_until_sorted(bookies)
    }

    /// Waits for repairs, and compares the three replicas of all closed ledgers, which must include these logs, byte by byte.
    pub(crate) fn compare_replicas(&self, logs: &[Log]) -> Result<()> {
        let client = self.client()?;
        self.runtime.block_on(repaired_at_rest(&client, LIMIT))?;
        let compared = self.runtime.block_on(compare_replicas(&client, BOOKIES.len()))?;
        let entries: usize = logs.iter().map(|log| log.batches.len()).sum();
        ensure!(compared.entries >= entries as u64, "fewer than {entries} entries: {compared:?}");
        Ok(())
    }
}
