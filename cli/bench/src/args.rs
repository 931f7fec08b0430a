//! What a load consists of.

use std::{fs::File, io::Read, path::PathBuf, sync::Arc, time::Duration};

use bytesize::ByteSize;
use clap::Args;
use serde_json::{Value, json};
use tidemill_cli_records::produce::ProducerArgs;
use tidemill_client::ProducerConfig;

/// Length of a run without a bound of its own.
const DURATION: Duration = Duration::from_secs(10);
/// Smallest value: what `bench e2e` writes into each.
const MIN_RECORD_BYTES: u64 = 16;

/// When a run ends.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct BoundArgs {
    /// Stop after this many records. [default: no limit]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) records: Option<u64>,
    /// Stop after this long. [default: 10s, or no limit with --records]
    #[arg(long, value_parser = tidemill_types::units::parse_duration)]
    pub(super) duration: Option<Duration>,
}

impl BoundArgs {
    /// The longest time; `None`: the records are the bound.
    pub(super) fn time(&self) -> Option<Duration> {
        self.duration.or(self.records.is_none().then_some(DURATION))
    }

    /// Whether a run is over for a sender whose next record is due `elapsed` after the beginning.
    pub(super) fn over(&self, elapsed: Duration) -> bool {
        self.time().is_some_and(|t| elapsed >= t)
    }

    /// Records of one of `of` senders; all senders together write what was asked for.
    pub(super) fn share(&self, sender: u64, of: u64) -> u64 {
        self.records.map_or(u64::MAX, |n| n / of + u64::from(sender < n % of))
    }
}

/// Flags of `bench produce` and `bench e2e`.
#[derive(Clone, Debug, Args)]
pub(crate) struct LoadArgs {
    /// Topic to use. It is created if it does not exist.
    #[arg(long, default_value = "tidemill-bench")]
    pub(super) topic: String,
    /// Number of partitions if the topic is created.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(super) partitions: u32,
    #[command(flatten)]
    pub(super) bound: BoundArgs,
    /// Unmeasured warm-up time before the run.
    #[arg(long, default_value = "0s", value_parser = tidemill_types::units::parse_duration)]
    pub(super) warmup: Duration,
    /// Value size, 16B to 1MiB. Values are hexadecimal digits, which compress to about half.
    #[arg(long, default_value = "100B", value_name = "SIZE", value_parser = record_bytes)]
    pub(super) record_bytes: ByteSize,
    /// Send this file's contents, at most 1MiB, as every value. Only for produce. [default: generated values]
    #[arg(long = "value-file", value_name = "FILE", value_parser = value_file, conflicts_with = "record_bytes")]
    pub(super) value: Option<Arc<[u8]>>,
    /// Total records per second, or 0 for no limit. [default: 0 for produce, 1000 for e2e]
    #[arg(long, value_name = "N")]
    pub(super) rate: Option<u64>,
    /// Number of distinct keys, used in rotation, or 0 for no keys.
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub(super) keys: u64,
    #[command(flatten)]
    pub(super) producer: ProducerArgs,
    /// Number of producers.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub(super) producers: u32,
    /// Maximum unacknowledged batches per partition, 1 to 5.
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=5))]
    pub(super) in_flight: u8,
    /// Disable idempotence. Retries can then create duplicates, and only one batch per partition is in flight, so
    /// compare with --in-flight 1.
    #[arg(long)]
    pub(super) no_idempotence: bool,
    /// Print the report as JSON.
    #[arg(long)]
    pub(super) json: bool,
    /// Also write an HTML report with charts to this file. [default: none]
    #[arg(long, value_name = "FILE")]
    pub(super) report: Option<PathBuf>,
}

/// Flags of `bench consume`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ReadArgs {
    /// Topic to read. `tidemill admin bench produce` fills it.
    #[arg(long, default_value = "tidemill-bench")]
    pub(super) topic: String,
    /// Number of consumers. Each has its own connection and reads every record.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(super) consumers: u32,
    #[command(flatten)]
    pub(super) bound: BoundArgs,
    /// Print the report as JSON.
    #[arg(long)]
    pub(super) json: bool,
}

pub(super) fn record_bytes(text: &str) -> Result<ByteSize, String> {
    let size = tidemill_cli_common::values::size(text)?;
    if (ByteSize::b(MIN_RECORD_BYTES)..=ByteSize::mib(1)).contains(&size) {
        Ok(size)
    } else {
        Err("expected 16B to 1MiB".to_owned())
    }
}

fn value_file(path: &str) -> Result<Arc<[u8]>, String> {
    let (mut value, max) = (Vec::new(), ByteSize::mib(1).as_u64());
    let read = File::open(path).and_then(|file| file.take(max + 1).read_to_end(&mut value));
    if read.map_err(|e| e.to_string())? as u64 > max {
        return Err("expected a file of at most 1MiB".to_owned());
    }
    Ok(value.into())
}

impl LoadArgs {
    pub(super) fn config(&self) -> ProducerConfig {
        ProducerConfig {
            max_in_flight: usize::from(self.in_flight),
            idempotent: !self.no_idempotence,
            ..self.producer.config()
        }
    }

    pub(super) fn value_bytes(&self) -> usize {
        let generated = usize::try_from(self.record_bytes.as_u64()).unwrap_or(usize::MAX);
        self.value.as_ref().map_or(generated, |value| value.len())
    }

    /// Everything that decides the figures; `partitions` are those the topic has.
    pub(super) fn settings(&self, rate: u64, partitions: usize) -> Value {
        json!({
            "topic": self.topic,
            "partitions": partitions,
            "records": self.bound.records,
            "durationSeconds": self.bound.time().map(|t| t.as_secs_f64()),
            "warmupSeconds": self.warmup.as_secs_f64(),
            "recordBytes": self.value_bytes(),
            "rate": rate,
            "keys": self.keys,
            "batchBytes": self.producer.batch_bytes.as_u64(),
            "lingerMs": self.producer.linger.as_secs_f64() * 1e3,
            "compression": format!("{:?}", self.producer.compression).to_lowercase(),
            "deliveryTimeoutSeconds": self.producer.delivery_timeout.as_secs_f64(),
            "producers": self.producers,
            "inFlight": self.in_flight,
            "idempotent": !self.no_idempotence,
        })
    }
}

impl ReadArgs {
    /// Everything that decides the figures.
    pub(super) fn settings(&self, partitions: usize) -> Value {
        json!({
            "topic": self.topic,
            "partitions": partitions,
            "consumers": self.consumers,
            "records": self.bound.records,
            "durationSeconds": self.bound.time().map(|t| t.as_secs_f64()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_always_bounded() {
        let bound = |records, duration| BoundArgs { records, duration };
        assert_eq!(bound(None, None).time(), Some(DURATION));
        assert_eq!(bound(Some(5), None).time(), None);
        let second = Duration::from_secs(1);
        assert_eq!(bound(Some(5), Some(second)).time(), Some(second));
        assert!(bound(None, Some(second)).over(second));
        assert!(!bound(None, Some(second)).over(Duration::from_millis(999)));
        assert!(!bound(Some(5), None).over(DURATION * 100));
    }

    #[test]
    fn shares_add_up() {
        let bound = BoundArgs { records: Some(10), duration: None };
        assert_eq!((0..4).map(|s| bound.share(s, 4)).collect::<Vec<_>>(), [3, 3, 2, 2]);
        assert_eq!(BoundArgs { records: None, duration: None }.share(0, 4), u64::MAX);
    }

    #[test]
    fn sizes() {
        assert!(record_bytes("16B").is_ok() && record_bytes("1MiB").is_ok() && record_bytes("100").is_ok());
        assert!(record_bytes("15").is_err() && record_bytes("2MiB").is_err());
    }
}
