//! How a producer of a command batches and compresses.

use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, ValueEnum};
use tidemill_client::{Compression, ProducerConfig};

/// `--compression`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Codec {
    /// No compression.
    None,
    /// LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
    /// Snappy.
    Snappy,
    /// Gzip.
    Gzip,
}

impl From<Codec> for Compression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::None,
            Codec::Lz4 => Self::Lz4,
            Codec::Zstd => Self::Zstd,
            Codec::Snappy => Self::Snappy,
            Codec::Gzip => Self::Gzip,
        }
    }
}

/// Flags of everything that writes.
#[derive(Clone, Debug, Args)]
pub struct ProducerArgs {
    /// Compression codec for batches.
    #[arg(long, value_enum, default_value = "none")]
    pub compression: Codec,
    /// Maximum batch size, 1KiB to 1MiB.
    #[arg(long, default_value = "256KiB", value_name = "SIZE", value_parser = batch_bytes)]
    pub batch_bytes: ByteSize,
    /// How long a partly filled batch waits for more records.
    #[arg(long, default_value = "5ms", value_name = "DURATION", value_parser = tidemill_types::units::parse_duration)]
    pub linger: Duration,
    /// Time limit for delivering a record, including retries: 1s to 6h, and longer than --linger.
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = delivery_timeout)]
    pub delivery_timeout: Duration,
}

fn batch_bytes(text: &str) -> Result<ByteSize, String> {
    let size = tidemill_cli_common::values::size(text)?;
    if (ByteSize::kib(1)..=ByteSize::mib(1)).contains(&size) {
        Ok(size)
    } else {
        Err("expected 1KiB to 1MiB".to_owned())
    }
}

fn delivery_timeout(text: &str) -> Result<Duration, String> {
    let d = tidemill_types::units::parse_duration(text).map_err(|e| e.to_string())?;
    if (1..=6 * 3_600).contains(&d.as_secs()) { Ok(d) } else { Err("expected 1s to 6h".to_owned()) }
}

impl ProducerArgs {
    /// The configuration of a producer. The owner is asked about records in doubt before the time is over, not after it.
    pub fn config(&self) -> ProducerConfig {
        let outcome_timeout = ProducerConfig::default().outcome_timeout.min(self.delivery_timeout / 4);
        ProducerConfig {
            compression: self.compression.into(),
            batch_bytes: usize::try_from(self.batch_bytes.as_u64()).unwrap_or(usize::MAX),
            linger: self.linger,
            delivery_timeout: self.delivery_timeout.saturating_sub(outcome_timeout),
            outcome_timeout,
            ..ProducerConfig::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: ProducerArgs,
    }

    #[test]
    fn the_defaults_are_the_clients() {
        let ours = Line::try_parse_from(["x"]).unwrap().args.config();
        let theirs = ProducerConfig::default();
        let delivery_timeout = theirs.delivery_timeout - theirs.outcome_timeout;
        assert_eq!(format!("{ours:?}"), format!("{:?}", ProducerConfig { delivery_timeout, ..theirs }));
    }

    /// With the question after records in doubt, and a linger that is allowed beside it.
    #[test]
    fn the_delivery_timeout_bounds_everything() {
        for given in ["1s", "8s", "2m", "6h"] {
            let args = Line::try_parse_from(["x", "--delivery-timeout", given]).unwrap().args;
            let config = args.config();
            assert_eq!(config.delivery_timeout + config.outcome_timeout, args.delivery_timeout);
            assert!(
                config.outcome_timeout >= Duration::from_millis(250)
                    && config.linger < config.delivery_timeout
            );
        }
    }

    #[test]
    fn limits() {
        assert_eq!(batch_bytes("128KiB").unwrap(), ByteSize::kib(128));
        assert!(batch_bytes("1000").is_err() && batch_bytes("2MiB").is_err() && batch_bytes("x").is_err());
        assert!(delivery_timeout("6h").is_ok());
        assert!(delivery_timeout("500ms").is_err() && delivery_timeout("7h").is_err());
    }
}
