//! Runs PerfTest with persistent, confirmed messages of 1 KiB on quorum queues, and reads its results.

use std::{fs, time::Duration};

use anyhow::{Context, ensure};

use super::amqp::Target;
use crate::machine::job::Job;

/// The publisher's unconfirmed messages, and the consumer's prefetch.
const IN_FLIGHT: &str = "1000";

#[derive(Debug, PartialEq)]
pub(crate) struct Measured {
    /// Messages per second.
    pub(crate) received: f64,
    /// p50 and p99, if the load has a rate.
    pub(crate) latency_ms: Option<(f64, f64)>,
}

/// Runs one publisher and one consumer, at `rate` messages per second or at full speed if that is 0. PerfTest reports two intervals, of
/// which the first is the warm-up. `name` is for the exchange and its queue.
pub(crate) fn measure(target: &Target<'_>, name: &str, rate: u64) -> anyhow::Result<Measured> {
    let (interval, file) = (target.args.time().as_secs(), target.args.data.join(format!("{name}.csv")));
    let seconds = 2 * interval + 2;
    let mut java = target.java();
    java.args(["com.rabbitmq.perf.PerfTest", "--uri", &target.uri, "--producers", "1", "--size", "1024"])
        .args(["--flag", "persistent", "--confirm", IN_FLIGHT, "--quorum-queue"])
        .args(["--exchange", name, "--type", "direct", "--queue-pattern", &format!("{name}-%d")])
        .args(["--queue-pattern-from", "1", "--queue-pattern-to", "1"])
        .args(["--consumers", "1", "--qos", IN_FLIGHT])
        .args(["--interval", &interval.to_string(), "--time", &seconds.to_string(), "--output-file"])
        .arg(&file);
    if rate > 0 {
        java.args(["--rate", &rate.to_string()]);
    }
    Job::spawn(java, Duration::from_secs(seconds))?.finish(|| false)?;
    let csv = fs::read(&file).context("PerfTest wrote no results")?;
    result(&String::from_utf8_lossy(&csv), rate)
}

fn result(csv: &str, rate: u64) -> anyhow::Result<Measured> {
    let lines: Vec<&str> = csv.lines().collect();
    let value = |column: &str| -> anyhow::Result<f64> {
        let index = lines.first().and_then(|head| head.split(',').position(|name| name.starts_with(column)));
        let text = index.zip(lines.get(2)).and_then(|(index, row)| row.split(',').nth(index));
        text.and_then(|text| text.parse().ok())
            .with_context(|| format!("no {column} in the second interval: {csv}"))
    };
    ensure!(value("nacked")? <= 0.0, "messages were refused: {csv}");
    let latency_ms = match rate {
        0 => None,
        _ => Some((value("median consumer latency")? / 1e3, value("99th p. consumer latency")? / 1e3)),
    };
    Ok(Measured { received: value("received")?, latency_ms })
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = "id,time (s),published (msg/s),returned (msg/s),confirmed (msg/s),nacked (msg/s),received (msg/s),\
        min consumer latency (µs),median consumer latency (µs),99th p. consumer latency (µs)\nt,6,9,,9,0,90,1,1,1\n";

    #[test]
    fn only_the_second_interval_counts_and_only_without_nacks() {
        let csv = format!("{HEAD}t,12,501,,500,0,4800,700,1250,9000\n");
        assert_eq!(result(&csv, 0).unwrap(), Measured { received: 4800.0, latency_ms: None });
        assert_eq!(result(&csv, 500).unwrap().latency_ms, Some((1.25, 9.0)));
        assert!(result(HEAD, 0).is_err());
        assert!(result(&csv.replace(",500,0,", ",500,1,"), 0).is_err());
    }
}
