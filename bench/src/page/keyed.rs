//! Loads with keyed records and Kafka's Java client at its defaults (`peers/java/KafkaDefaults.java`), on one running system.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde::Deserialize;
use tokio::runtime::Runtime;

use super::sheet::{CPU, Figures, OURS, RATE, SYNCING_KAFKA};
use crate::{
    args::Args,
    load::consume,
    machine::{
        disk, files,
        helper::Helper,
        process::{self, Server},
    },
    outcome::{COPIES, Latency, as_f64},
    system::{Members, Owners, Running, System},
};

/// A load that is slower than this many records per second times out.
const SLOWEST_RATE: u64 = 5_000;
/// A smaller topic is read several times where that changes nothing, so that its replay lasts long enough to be measured.
const REPLAYED_RECORDS: u64 = 3_000_000;
const MAX_PASSES: u64 = 4;
/// The Kafka that syncs writes one record for every so many of the others, because it is slower and its topics are not replayed.
const SYNCING_DIVISOR: u64 = 4;

/// The records of a warm-up, for each second of `--run-in`.
#[derive(Clone, Copy)]
pub(super) struct WarmUp {
    pub(super) live: u64,
    pub(super) full_speed: u64,
    pub(super) replays: bool,
}

impl WarmUp {
    /// The paced load takes three quarters of the time.
    pub(super) const MIXED: Self = Self { live: 7_500, full_speed: 25_000, replays: true };
}

/// Bytes that have been written to disk so far.
#[derive(Clone, Copy)]
pub(super) struct Written {
    servers: f64,
    device: Option<f64>,
}

/// A load on a new topic.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub(super) topic: &'static str,
    pub(super) partitions: u32,
    pub(super) producers: u64,
    /// Consumer groups that read the records as they arrive. Each has one consumer.
    pub(super) groups: u32,
    /// Records per second of all producers together, or 0 for full speed.
    pub(super) rate: u64,
    pub(super) records: u64,
    /// The size of each value.
    pub(super) record_bytes: u64,
    /// Further settings of the client, for the writes and for their replay.
    pub(super) settings: &'static str,
}

impl Write {
    pub(super) fn live(records: u64) -> Self {
        Self {
            topic: "live",
            partitions: 100,
            producers: 4,
            groups: 2,
            rate: 10_000,
            records,
            record_bytes: 200,
            settings: "",
        }
    }

    pub(super) fn full_speed(records: u64) -> Self {
        Self { topic: "full-speed", groups: 0, rate: 0, ..Self::live(records) }
    }

    /// One producer with 200 records/s.
    pub(super) fn slow(partitions: u32, groups: u32, time: Duration) -> Self {
        Self {
            topic: "slow",
            partitions,
            producers: 1,
            groups,
            rate: 200,
            ..Self::live(200 * time.as_secs())
        }
    }

    /// The records that are sent: each producer sends the same number.
    pub(super) fn total(self) -> u64 {
        self.records.next_multiple_of(self.producers)
    }

    /// How often a replay of sorted data reads the topic.
    pub(super) fn passes(self) -> u64 {
        REPLAYED_RECORDS.div_ceil(self.total()).min(MAX_PASSES)
    }

    /// Bytes of the values on all replicas.
    pub(super) fn payload_bytes(self) -> f64 {
        as_f64(self.total() * self.record_bytes) * COPIES
    }

    pub(super) fn time_limit(self) -> Duration {
        let rate = if self.rate == 0 { SLOWEST_RATE } else { SLOWEST_RATE.min(self.rate / 2) };
        Duration::from_secs(60 + self.records / rate)
    }
}

/// The client's result.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Measured {
    pub(super) records: u64,
    pub(super) seconds: f64,
    pub(super) server_cpu_seconds: f64,
    /// The time that the passes of a replay waited for their first records.
    start_seconds: f64,
    /// The mean size of a write's batches.
    pub(super) batch_bytes: f64,
    /// Until a group has a record; without groups, until its acknowledgement.
    latency_us: Option<Latency>,
    /// Of the acknowledgements before a replay that ran during writes.
    latency_before_us: Option<Latency>,
}

impl Measured {
    pub(super) fn rate_and_cpu(&self) -> Figures {
        let records = as_f64(self.records);
        vec![(RATE, records / self.seconds), (CPU, self.server_cpu_seconds / records * 1e6)]
    }

    pub(super) fn latency(&self) -> anyhow::Result<Figures> {
        let latency = self.latency_us.context("no latencies")?;
        Ok(vec![("p50 ms", latency.p50 / 1e3), ("p99 ms", latency.p99 / 1e3)])
    }
}

/// A running system and its warm client.
pub(super) struct Column<'a> {
    pub(super) args: &'a Args,
    pub(super) name: &'a str,
    pub(super) system: &'a dyn System,
    /// `None` for Kafka.
    pub(super) tidemill: Option<&'a Members>,
    pub(super) running: Running,
    /// When the last load stopped writing.
    pub(super) written_at: Instant,
    /// Whether this round takes profiles.
    pub(super) is_sampled: bool,
}

impl<'a> Column<'a> {
    pub(super) fn start(
        args: &'a Args,
        name: &'a str,
        system: &'a dyn System,
        tidemill: Option<&'a Members>,
        warm_up: WarmUp,
    ) -> anyhow::Result<Self> {
        println!("  starting {name}");
        let begin = Instant::now();
        let running = system.start(Owners::Three).with_context(|| format!("cannot start {name}"))?;
        let mut column = Self { args, name, system, tidemill, running, written_at: begin, is_sampled: false };
        column.warm_up(warm_up).with_context(|| format!("cannot warm up {name}"))?;
        println!("  start and warm-up, {name}: took {} s", begin.elapsed().as_secs());
        Ok(column)
    }

    /// Whether it runs a load that is not among the main ones. The baseline and the variants do so only with `--only`.
    pub(super) fn takes_part_in(&self, load: &str) -> bool {
        let is_other_build = self.tidemill.is_some() && self.name != OURS;
        let saves_time = self.args.only.is_empty();
        self.args.wants(load) && !(is_other_build && saves_time)
    }

    /// Whether it skips replays. A sync changes nothing about them.
    pub(super) fn only_writes(&self) -> bool {
        self.name == SYNCING_KAFKA
    }

    /// How many records it writes in a load of this size.
    pub(super) fn share_of(&self, records: u64) -> u64 {
        if self.only_writes() { records / SYNCING_DIVISOR } else { records }
    }

    /// Takes a profile until the result is dropped, if this round does.
    pub(super) fn sample(&self, load: &str) -> Option<Helper> {
        let name = format!("{} {load}", self.name);
        self.is_sampled.then(|| self.running.sample(&self.args.profiles(), &name)).flatten()
    }

    /// Lets the JVMs compile the code for small requests, for full batches and for replays. Only the client needs it against Tidemill.
    fn warm_up(&mut self, warm_up: WarmUp) -> anyhow::Result<()> {
        let share = if self.system.compiles_as_it_runs() { 1 } else { 3 };
        let seconds = self.args.run_in().as_secs().div_ceil(share);
        for write in [Write::live(seconds * warm_up.live), Write::full_speed(seconds * warm_up.full_speed)] {
            self.system.create_topic(&self.running, write.topic, write.partitions)?;
            self.send(write, "")?;
            if warm_up.replays {
                self.read(write, "")?;
            }
        }
        self.system.clear(&mut self.running)
    }

    /// Creates the topic, and runs the load.
    pub(super) fn write(&mut self, write: Write) -> anyhow::Result<Measured> {
        self.create(write)?;
        self.send(write, "")
    }

    /// Creates the topic, and waits until the disk is quiet.
    pub(super) fn create(&mut self, write: Write) -> anyhow::Result<()> {
        // Twice what the values take, for a sorted copy, and as much again for the padding of small batches.
        let room = as_f64(files::room(&self.args.data, self.args.cap_bytes()));
        ensure!(room > 4.0 * write.payload_bytes(), "the disk is nearly full, or --cap was reached");
        self.system.create_topic(&self.running, write.topic, write.partitions)?;
        files::synced(&self.args.data)?;
        if write.rate > 0 {
            disk::settle(&self.args.data)?;
        }
        Ok(())
    }

    /// Runs the load on a topic that exists. `settings` are further ones for the client.
    pub(super) fn send(&mut self, write: Write, settings: &str) -> anyhow::Result<Measured> {
        let Write { producers, groups, rate, .. } = write;
        // The first fifth, and at most 3 s, does not count for latency.
        let warmup = Duration::from_millis((write.records * 200).checked_div(rate).unwrap_or(0).min(3_000));
        let settings = format!(
            "producers={producers} groups={groups} rate={} limit={} warmupMs={} ms={} {settings}",
            rate / producers,
            write.total() / producers,
            warmup.as_millis(),
            write.time_limit().as_millis()
        );
        let measured = self.call("keyed", write, &settings);
        self.written_at = Instant::now();
        measured
    }

    /// Restarts Tidemill's brokers, so that a replay has to read from the bookies.
    pub(super) fn empty_caches(&mut self) -> anyhow::Result<()> {
        self.tidemill.map_or(Ok(()), |members| members.restart_brokers(&mut self.running))
    }

    /// Reads everything that `write` wrote. It needs [`Self::empty_caches`] first. `settings` are further ones for the client.
    pub(super) fn replay(&mut self, write: Write, settings: &str) -> anyhow::Result<Figures> {
        let mut state = Vec::new();
        if let Some(members) = self.tidemill {
            let cached = members.tail_cache_bytes()?;
            ensure!(cached < 1.0, "the brokers' tail caches hold {cached} bytes");
            state.extend(members.sorted_share()?.map(|share| ("% sorted before it", share * 100.0)));
        }
        files::synced(&self.args.data)?;
        let faults_before = process::cost(&self.running.servers).page_faults;
        let measured = self.read(write, settings)?;
        let faults = process::cost(&self.running.servers).page_faults - faults_before;
        state.push(("page faults per 100 records", faults / as_f64(measured.records) * 100.0));
        let start = measured.start_seconds / measured.seconds * 100.0;
        let times = vec![("seconds", measured.seconds), ("% of them before the first record", start)];
        Ok([measured.rate_and_cpu(), times, state].concat())
    }

    /// Replays what `write` wrote while live traffic goes to another topic. That fills the brokers' caches, so no replay can follow.
    pub(super) fn replay_during_writes(&mut self, write: Write) -> anyhow::Result<Figures> {
        // The writers stop when the replay ends, and at the latest after a minute more than the topic took to write.
        let live = Write { topic: "during", ..Write::live(write.records + 600_000) };
        self.create(live)?;
        let settings = format!(
            "replay={} records={} passes={} beforeMs={}",
            write.topic,
            write.total(),
            write.passes().div_ceil(2),
            self.args.time().as_millis()
        );
        let _profile = self.sample("replay during writes");
        let measured = self.send(live, &settings)?;
        let p99_ms = |latency: Option<Latency>| latency.map(|us| us.p99 / 1e3).context("no latencies");
        let (during, before) = (p99_ms(measured.latency_us)?, p99_ms(measured.latency_before_us)?);
        Ok(vec![
            (RATE, as_f64(measured.records) / measured.seconds),
            ("seconds", measured.seconds),
            ("writers' p99 ms during it", during),
            ("writers' p99 ms before it", before),
            ("writers' p99 during it / before it", during / before),
        ])
    }

    /// Reads everything that `write` wrote through `Consume`, at the broker with this address.
    pub(super) fn consume(&self, address: &str, write: Write) -> anyhow::Result<Figures> {
        let cpu = || process::cost(&self.running.servers).cpu_seconds;
        let records = write.total();
        let before = cpu();
        let seconds = Runtime::new()?.block_on(Box::pin(consume::replay(address, write.topic, records)))?;
        let server_cpu_seconds = cpu() - before;
        Ok(Measured { records, seconds, server_cpu_seconds, ..Measured::default() }.rate_and_cpu())
    }

    fn read(&mut self, write: Write, settings: &str) -> anyhow::Result<Measured> {
        self.call("replay", write, &format!("records={} {settings}", write.total()))
    }

    /// Returns when the system has no more disk writes to do.
    pub(super) fn finish_background_work(&mut self) -> anyhow::Result<()> {
        if let Some(members) = self.tidemill {
            members.wait_for_sorting(&mut self.running, self.written_at)?;
        }
        files::synced(&self.args.data)
    }

    pub(super) fn written(&self) -> Written {
        let servers = process::cost(&self.running.servers).written_bytes;
        Written { servers, device: disk::written_bytes(&self.args.data) }
    }

    /// What was written since `before`, for each of `payload_bytes`. The disk has to be synced at both ends.
    pub(super) fn amplification(&self, before: Written, payload_bytes: f64) -> Figures {
        let now = self.written();
        let mut figures =
            vec![("disk bytes per payload byte", (now.servers - before.servers) / payload_bytes)];
        if let Some((now, before)) = now.device.zip(before.device) {
            figures.push(("device bytes per payload byte", (now - before) / payload_bytes));
        }
        figures
    }

    /// The CPU seconds of the servers that sort, so far. Kafka has none.
    pub(super) fn bookie_cpu_seconds(&self) -> f64 {
        self.tidemill.map_or(0.0, |_| Members::bookie_cpu_seconds(&self.running))
    }

    fn call(&mut self, mode: &str, write: Write, settings: &str) -> anyhow::Result<Measured> {
        let servers: Vec<String> =
            self.running.servers.iter().map(|server| server.pid().to_string()).collect();
        let line = format!(
            "{} {mode} partitions={} bytes={} servers={} {}",
            write.topic,
            write.partitions,
            write.record_bytes,
            servers.join(","),
            [write.settings, settings.trim()].join(" ").trim()
        );
        let done = self.running.call(&line, write.time_limit())?.finish(|| false);
        self.running.servers.iter_mut().try_for_each(Server::check)?;
        let json = done?.json;
        serde_json::from_str(&json).with_context(|| format!("not a result: {json}"))
    }
}
