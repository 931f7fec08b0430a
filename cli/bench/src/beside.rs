//! A load beside which something else is done, again and again: its acknowledgements meanwhile and in between.

use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use serde_json::{Value, json};
use tidemill_cli_common::{error::CliError, progress::span};
use tidemill_cli_records::produce::ProducerArgs;
use tidemill_client::ErrorCode;

use crate::{
    args::{BoundArgs, LoadArgs, record_bytes},
    bench::Bench,
    pairs::{self, Ratios},
    setup::ensure,
    tally::Latency,
};

/// The topic of the load.
const TOPIC: &str = "tidemill-bench";
/// What comes before is not measured: the first records of a producer wait for more than the others.
const WARMUP: Duration = Duration::from_secs(1);
/// Longest of what is done beside it.
pub(super) const PATIENCE: Duration = Duration::from_secs(3_600);

/// Flags of the load.
#[derive(Clone, Debug, Args)]
pub(super) struct BesideArgs {
    /// Value size, 16B to 1MiB.
    #[arg(long, default_value = "100B", value_name = "SIZE", value_parser = record_bytes)]
    pub(super) record_bytes: ByteSize,
    /// Records per second of the background load on another topic.
    #[arg(long, default_value_t = 1_000, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    rate: u64,
    /// Length of each baseline period.
    #[arg(long, default_value = "15s", value_parser = tidemill_types::units::parse_duration)]
    duration: Duration,
    #[command(flatten)]
    producer: ProducerArgs,
}

impl BesideArgs {
    /// A load of these records to any topic, as fast as it is taken.
    pub(super) fn fill(&self, topic: &str, partitions: u32, records: u64) -> LoadArgs {
        self.load(topic, partitions, BoundArgs { records: Some(records), duration: None }, 0)
    }

    fn load(&self, topic: &str, partitions: u32, bound: BoundArgs, rate: u64) -> LoadArgs {
        LoadArgs {
            topic: topic.to_owned(),
            partitions,
            bound,
            warmup: if rate > 0 { WARMUP } else { Duration::ZERO },
            record_bytes: self.record_bytes,
            value: None,
            rate: Some(rate),
            keys: 0,
            producer: self.producer.clone(),
            producers: 1,
            in_flight: 5,
            no_idempotence: false,
            json: false,
            report: None,
        }
    }
}

/// What was measured.
pub(super) struct Beside<'a> {
    bench: Bench<'a>,
    args: &'a BesideArgs,
    partitions: u32,
    between: Vec<Latency>,
    /// Each with the number of the stretch in between that came before it; the next one came after it.
    during: Vec<(usize, Latency)>,
}

impl<'a> Beside<'a> {
    /// Nothing is measured yet: the first stretch in between is the caller's.
    pub(super) async fn new(bench: Bench<'a>, args: &'a BesideArgs) -> Result<Self, CliError> {
        let partitions = ensure(bench.client, TOPIC, 8).await?.len();
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        Ok(Self { bench, args, partitions, between: Vec::new(), during: Vec::new() })
    }

    fn load(&self, time: Duration) -> LoadArgs {
        let bound = BoundArgs { records: None, duration: Some(time) };
        self.args.load(TOPIC, self.partitions, bound, self.args.rate)
    }

    /// Measures a stretch in between: at first, and after something was done that is not to be measured.
    pub(super) async fn calm(&mut self) -> Result<(), CliError> {
        let stop = self.bench.stop;
        let seen = self.bench.write(&self.load(self.args.duration), stop).await?;
        self.between.push(seen.filter(|_| !stop.is_cancelled()).ok_or_else(|| self.bench.interrupted())?);
        Ok(())
    }

    /// Writes about so much to the topic of the load, as fast as possible and without measuring.
    pub(super) async fn flood(&self, bytes: ByteSize) -> Result<(), CliError> {
        let records = bytes.as_u64().div_ceil(self.args.record_bytes.as_u64()).max(1);
        self.bench.write(&self.args.fill(TOPIC, self.partitions, records), self.bench.stop).await.map(drop)
    }

    /// Measures while `work` is done, and the stretch after it. `short`: why nothing could be measured meanwhile.
    pub(super) async fn during<T>(
        &mut self,
        short: &str,
        work: impl Future<Output = Result<T, CliError>>,
    ) -> Result<T, CliError> {
        let ended = self.bench.stop.child_token();
        let worked = async {
            let done = work.await;
            ended.cancel();
            done
        };
        let load = self.load(PATIENCE);
        let (seen, done) = tokio::join!(self.bench.write(&load, &ended), worked);
        let (seen, done) = (seen?, done?);
        let seen = seen.ok_or_else(|| self.bench.error(short, ErrorCode::DeadlineExceeded))?;
        self.during.push((self.between.len() - 1, seen));
        self.calm().await?;
        Ok(done)
    }

    /// The ratios, all that was measured, and the settings of the load.
    pub(super) fn add_to(&self, report: &mut Value) {
        let median = |of: &[Latency], at: fn(&Latency) -> u64| {
            pairs::median(of.iter().map(|l| at(l) as f64).collect())
        };
        let each =
            |of: &[Latency]| json!({ "p50": median(of, |l| l.p50), "p99": median(of, |l| l.p99), "all": of });
        let during: Vec<Latency> = self.during.iter().map(|(_, d)| *d).collect();
        report["settings"]["recordBytes"] = json!(self.args.record_bytes.as_u64());
        report["settings"]["rate"] = json!(self.args.rate);
        report["settings"]["durationSeconds"] = json!(self.args.duration.as_secs_f64());
        report["ackLatencyUs"] = json!({ "between": each(&self.between), "during": each(&during) });
        report["p50Ratio"] = ratios(&self.between, &self.during, |l| l.p50).json();
        report["p99Ratio"] = ratios(&self.between, &self.during, |l| l.p99).json();
    }
}

/// Each stretch meanwhile against the mean of the two around it.
fn ratios(between: &[Latency], during: &[(usize, Latency)], of: fn(&Latency) -> u64) -> Ratios {
    let mut all = Ratios::default();
    for (before, d) in during {
        let calm: u64 = between.iter().skip(*before).take(2).map(of).sum();
        all.push(of(d) as f64, calm as f64 / 2.0);
    }
    all
}

/// The line of a report about the load; `what` was done beside it.
pub(super) fn text(r: &Value, what: &str) -> String {
    let ms = |v: &Value| v.as_f64().unwrap_or_default() / 1e3;
    let latency = &r["ackLatencyUs"];
    format!(
        "  acknowledgements of {} records/s, medians, without a {what} and with one: p50 {:.2} and {:.2} ms, {}; p99 {:.2} and {:.2} ms, {}\n",
        r["settings"]["rate"],
        ms(&latency["between"]["p50"]),
        ms(&latency["during"]["p50"]),
        pairs::change(&r["p50Ratio"]),
        ms(&latency["between"]["p99"]),
        ms(&latency["during"]["p99"]),
        pairs::change(&r["p99Ratio"]),
    )
}

/// The total time of a report's rounds.
pub(super) fn total_time(report: &Value) -> String {
    let seconds = report["seconds"].as_array().into_iter().flatten().filter_map(Value::as_f64);
    span(Duration::from_secs_f64(seconds.sum()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_is_compared_with_what_was_around_it() {
        let all = |p99| Latency { p50: 1, p90: 1, p99, p999: p99, max: p99 };
        // Between the second and the third something else was done.
        let between = [100, 300, 1_000, 2_000].map(all);
        let during = [(0, all(400)), (2, all(1_500))];
        let ratios = ratios(&between, &during, |l| l.p99);
        assert_eq!(ratios.json()["pairs"], json!([2.0, 1.0]));
    }
}
