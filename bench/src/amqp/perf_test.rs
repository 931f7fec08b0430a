//! Runs PerfTest with persistent, confirmed messages of 1 KiB on quorum queues, and reads its results.

use std::{fs, process::Command, time::Duration};

use anyhow::{Context, ensure};

use super::Target;
use crate::{job::Job, report::number};

/// The name of the exchange, and the prefix of its queues.
pub(super) const NAME: &str = "perf";
pub(super) const FIRST_QUEUE: &str = "perf-1";
pub(super) const FILL_IN_FLIGHT: u64 = 1_000;
/// Only a hang takes this long.
const FILL_LIMIT: Duration = Duration::from_secs(1_800);

/// One publisher, and one consumer for each queue.
#[derive(Clone, Copy)]
pub(crate) struct Load {
    /// Each gets every message.
    pub(crate) queues: u32,
    /// The publisher's unconfirmed messages, and each consumer's prefetch.
    pub(crate) in_flight: u64,
    /// Messages per second. With a rate, the result is the latency.
    pub(crate) rate: Option<u64>,
}

/// Rates are messages per second.
pub(crate) struct Measured {
    confirmed: f64,
    /// By each consumer.
    pub(crate) received: f64,
    /// p50 and p99, if the load has a rate.
    pub(crate) latency_ms: Option<(f64, f64)>,
}

impl Measured {
    pub(super) fn text(&self) -> String {
        let (confirmed, received) = (number(self.confirmed, 0), number(self.received, 0));
        match self.latency_ms {
            Some((p50, p99)) => format!("p50 {p50:.2} ms, p99 {p99:.2} ms at {received}/s"),
            None => format!("{confirmed} confirmed/s, {received} received/s by each consumer"),
        }
    }
}

fn command(target: &Target<'_>, name: &str, queues: u32, unconfirmed: u64) -> Command {
    let mut java = target.java();
    java.args(["com.rabbitmq.perf.PerfTest", "--uri", &target.uri, "--producers", "1", "--size", "1024"])
        .args(["--flag", "persistent", "--confirm", &unconfirmed.to_string(), "--quorum-queue"])
        .args(["--exchange", name, "--type", if queues > 1 { "fanout" } else { "direct" }])
        .args([
            "--queue-pattern",
            &format!("{name}-%d"),
            "--queue-pattern-from",
            "1",
            "--queue-pattern-to",
            &queues.to_string(),
        ]);
    java
}

/// PerfTest reports two intervals, of which the first is the warm-up. `name` is for the exchange and its queues.
pub(crate) fn measure(target: &Target<'_>, name: &str, load: Load) -> anyhow::Result<Measured> {
    let (interval, file) = (target.args.time().as_secs(), target.args.data.join(format!("{name}.csv")));
    let seconds = 2 * interval + 2;
    let mut java = command(target, name, load.queues, load.in_flight);
    java.args(["--consumers", &load.queues.to_string(), "--qos", &load.in_flight.to_string()])
        .args(["--interval", &interval.to_string(), "--time", &seconds.to_string(), "--output-file"])
        .arg(&file);
    if let Some(rate) = load.rate {
        java.args(["--rate", &rate.to_string()]);
    }
    Job::spawn(java, Duration::from_secs(seconds))?.finish(|| false)?;
    let csv = fs::read(&file).context("PerfTest wrote no results")?;
    result(&String::from_utf8_lossy(&csv), load)
}

/// Starts to publish so many messages to [`FIRST_QUEUE`].
pub(super) fn fill(target: &Target<'_>, messages: u64) -> anyhow::Result<Job> {
    let mut java = command(target, NAME, 1, FILL_IN_FLIGHT);
    java.args(["--consumers", "0", "--pmessages", &messages.to_string()]);
    Job::spawn(java, FILL_LIMIT)
}

fn result(csv: &str, load: Load) -> anyhow::Result<Measured> {
    let lines: Vec<&str> = csv.lines().collect();
    let value = |column: &str| -> anyhow::Result<f64> {
        let index = lines.first().and_then(|head| head.split(',').position(|name| name.starts_with(column)));
        let text = index.zip(lines.get(2)).and_then(|(index, row)| row.split(',').nth(index));
        text.and_then(|text| text.parse().ok())
            .with_context(|| format!("no {column} in the second interval: {csv}"))
    };
    ensure!(value("nacked")? <= 0.0, "messages were refused: {csv}");
    let (confirmed, received) = (value("confirmed")?, value("received")? / f64::from(load.queues));
    let latency_ms = match load.rate {
        Some(_) => Some((value("median consumer latency")? / 1e3, value("99th p. consumer latency")? / 1e3)),
        None => None,
    };
    Ok(Measured { confirmed, received, latency_ms })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "id,time (s),published (msg/s),returned (msg/s),confirmed (msg/s),nacked (msg/s),received (msg/s),\
        min consumer latency (µs),median consumer latency (µs),99th p. consumer latency (µs)\nt,6,9,,9,0,90,1,1,1\n";

    #[test]
    fn only_the_second_interval_counts_and_only_without_nacks() {
        let csv = format!("{HEAD}t,12,501,,500,0,4800,700,1250,9000\n");
        let load = Load { queues: 10, in_flight: 1, rate: None };
        assert_eq!(result(&csv, load).unwrap().text(), "500 confirmed/s, 480 received/s by each consumer");
        assert_eq!(
            result(&csv, Load { rate: Some(500), ..load }).unwrap().text(),
            "p50 1.25 ms, p99 9.00 ms at 480/s"
        );
        assert!(result(HEAD, load).is_err());
        assert!(result(&csv.replace(",500,0,", ",500,1,"), load).is_err());
    }
}
