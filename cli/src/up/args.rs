//! The flags of `tidemill up`.

use std::{net::SocketAddr, path::PathBuf};

use clap::Args;
use tidemill_cli_common::{store::StoreArgs, values};
use tidemill_offload::Location;
use tidemill_types::units;

use super::{child::Restart, listeners::Listen, mirror::MirrorArgs};

/// `tidemill up`.
#[derive(Clone, Debug, Args)]
pub(crate) struct UpArgs {
    /// Directory for the cluster's data.
    #[arg(long, default_value = "./tidemill-data", env = "TIDEMILL_DATA_DIR")]
    pub(crate) data_dir: PathBuf,
    /// Listen address of the first broker. Other brokers use free ports.
    #[arg(long, default_value = "127.0.0.1:7450", value_parser = units::parse_listen_address)]
    pub(crate) listen: SocketAddr,
    /// HTTP address for the console at /ui/, /metrics, /livez and /readyz.
    #[arg(long, default_value = "127.0.0.1:7451", value_parser = units::parse_listen_address)]
    pub(crate) http: SocketAddr,
    /// Address on which the first broker serves the Kafka protocol, or "off". [default: 127.0.0.1:9092 if that port is free]
    #[arg(long, value_name = "IP:PORT|off", value_parser = Listen::parse)]
    pub(crate) kafka: Option<Listen>,
    /// Address on which the first broker serves the SQS API, or "off". [default: 127.0.0.1:9324 if that port is free]
    #[arg(long, value_name = "IP:PORT|off", value_parser = Listen::parse)]
    pub(crate) sqs: Option<Listen>,
    /// Address on which the first broker serves AMQP 0-9-1, or "off". [default: 127.0.0.1:5672 if that port is free]
    #[arg(long, value_name = "IP:PORT|off", value_parser = Listen::parse)]
    pub(crate) amqp: Option<Listen>,
    /// Address on which the first broker serves RabbitMQ's management API, or "off". [default: 127.0.0.1:15672 if that port
    /// is free, and off with --amqp off]
    #[arg(long, value_name = "IP:PORT|off", value_parser = Listen::parse)]
    pub(crate) amqp_management: Option<Listen>,
    /// Address on which the first broker serves the schema registry, or "off". [default: 127.0.0.1:8081 if that port is free]
    #[arg(long, value_name = "IP:PORT|off", value_parser = Listen::parse)]
    pub(crate) schema_registry: Option<Listen>,
    /// Serve TLS only and require credentials. Writes tls/ca.crt and admin.token into the data directory.
    #[arg(long)]
    pub(crate) secure: bool,
    /// Give everybody who can connect full access to a new cluster beyond loopback, or to a restored one.
    #[arg(long, conflicts_with = "secure")]
    pub(crate) insecure: bool,
    /// With --secure, also accept passwords without TLS on these listeners, comma-separated. Their traffic is then readable on the network. [default: none]
    #[arg(long, value_name = "LISTENERS", requires = "secure", value_delimiter = ',')]
    #[arg(value_parser = tidemill_broker::BrokerConfig::PASSWORD_LISTENERS)]
    pub(crate) passwords_without_tls: Vec<String>,
    /// File with the bearer tokens that /metrics requires, one on each line. Changes apply at once. [default: none]
    #[arg(long, value_name = "FILE")]
    pub(crate) metrics_token_file: Option<PathBuf>,
    /// File to which audit lines are also appended, as JSON. It is reopened after it is rotated. [default: none]
    #[arg(long, value_name = "FILE")]
    pub(crate) audit_log_file: Option<PathBuf>,
    /// Erase the bytes of deleted records from bookies and bucket within this time, or 0 for none. Give it at every start. [default: 30d]
    #[arg(long, value_name = "DURATION", value_parser = parse_erasure_time)]
    pub(crate) erasure_time: Option<u64>,
    /// Number of bookies, 1 to 32. With fewer than 3, the replication factor is reduced to match.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub(crate) bookies: u8,
    /// Number of brokers, 1 to 32.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=32))]
    pub(crate) brokers: u8,
    /// Size of the metadata quorum: 1, 3 or 5. A larger value adds members to an existing quorum. [default: the
    /// size stored in the data directory, or 1]
    #[arg(long, value_parser = parse_metas)]
    pub(crate) metas: Option<u8>,
    /// Run each member as a separate process with its own log and pid file.
    #[arg(long)]
    pub(crate) processes: bool,
    /// With --processes, whether to restart a member that exits.
    #[arg(long, value_enum, default_value = "always")]
    pub(crate) restart: Restart,
    /// Set a configuration key for all members of a role, such as bookie.gc-pass-ms=1m, or for one member, such as
    /// bookie-0.zone=a. Comma-separated or repeated. [default: none]
    #[arg(long = "set", value_name = "ROLE.KEY=VALUE", value_parser = parse_sets)]
    pub(super) set: Vec<Settings>,
    /// Manifests to apply before the addresses are printed. Comma-separated or repeated. [default: none]
    #[arg(short = 'f', long = "filename", value_name = "FILE|DIR|-")]
    pub(crate) manifests: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) bucket: BucketArgs,
    #[command(flatten)]
    pub(crate) mirror: Box<MirrorArgs>,
}

impl UpArgs {
    /// `--amqp-management`, which `--amqp off` turns off unless it is given.
    pub(super) fn management(&self) -> Option<Listen> {
        self.amqp_management.or(self.amqp.filter(|amqp| *amqp == Listen::Off))
    }

    /// The settings of all `--set` flags, in order.
    pub(crate) fn settings(&self) -> Vec<Setting> {
        let erasure = self.erasure_time.into_iter().flat_map(|ms| {
            ["bookie", "broker"].map(|role| Setting {
                target: role.to_owned(),
                key: "erasure-time-ms".to_owned(),
                value: ms.to_string(),
            })
        });
        erasure.chain(self.set.iter().flat_map(|settings| settings.0.clone())).collect()
    }
}

/// The value of one `--set`.
#[derive(Clone, Debug)]
pub(super) struct Settings(Vec<Setting>);

/// One setting of `--set`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    /// A role, or the name of one member.
    pub(crate) target: String,
    pub(crate) key: String,
    pub(crate) value: String,
}

fn parse_sets(text: &str) -> Result<Settings, String> {
    let all = values::split_settings(text, |part| parse_set(part).is_ok());
    all.iter().map(|setting| parse_set(setting)).collect::<Result<_, _>>().map(Settings)
}

fn parse_set(text: &str) -> Result<Setting, String> {
    let (left, value) = text.split_once('=').ok_or("expected ROLE.KEY=VALUE")?;
    let (target, key) = left.split_once('.').ok_or("expected ROLE.KEY=VALUE")?;
    let role = target.split_once('-').map_or(target, |(role, _)| role);
    if !["meta", "bookie", "broker"].contains(&role) {
        return Err(format!("unknown role {role:?}: expected meta, bookie or broker"));
    }
    Ok(Setting {
        target: target.to_owned(),
        key: key.to_owned(),
        value: crate::roles::keys::plain_value(key, value),
    })
}

fn parse_erasure_time(text: &str) -> Result<u64, String> {
    let time = units::parse_duration(text).map_err(|error| error.to_string())?;
    let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    tidemill_types::erasure::ErasureTime::check_ms(ms)?;
    Ok(ms)
}

fn parse_metas(text: &str) -> Result<u8, String> {
    match text {
        "1" => Ok(1),
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err("expected 1, 3 or 5".to_owned()),
    }
}

/// The flags of tiered storage.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Tiered storage")]
pub(crate) struct BucketArgs {
    /// Offload topics to s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a folder. Give it at every start.
    /// [default: none]
    #[arg(long, value_name = "URL", env = "TIDEMILL_OFFLOAD")]
    pub(super) offload: Option<Location>,
    #[command(flatten)]
    pub(super) store: StoreArgs,
    /// ID, ARN or alias of the KMS key with which S3 encrypts new objects. [default: the bucket's own setting]
    #[arg(long, value_name = "KEY", env = "TIDEMILL_OFFLOAD_KMS_KEY")]
    pub(super) offload_kms_key: Option<String>,
    /// Whether uploads to S3 have a checksum: auto (if the bucket requires one), always or never. [default: auto]
    #[arg(long, value_name = "WHEN", env = "TIDEMILL_OFFLOAD_CHECKSUMS", value_parser = |text: &str| Ok::<_, String>(text.to_ascii_lowercase()))]
    pub(super) offload_checksums: Option<String>,
    /// Start a new cluster that serves what another one offloaded to this prefix. The prefix is never changed. [default: none]
    #[arg(long, value_name = "URL")]
    pub(super) restore_from: Option<Location>,
    /// In a restore, continue if objects or their bucket are missing or damaged. Their records are lost, and consumers get a gap.
    #[arg(long)]
    pub(super) restore_accept_gaps: bool,
    /// Rebuild this cluster's lost metadata quorum from an exported file, `-` for standard input, a folder of backups, a surviving member's directory, or its
    /// bucket. The value `none` rebuilds it from the bookies alone. [default: no restore]
    #[arg(long, value_name = "FILE|URL", conflicts_with = "restore_from")]
    pub(super) restore_metadata: Option<String>,
    /// Make the restore a drill: the cluster never writes to the bucket, to a backup folder or to a mirror's source.
    #[arg(long)]
    pub(super) drill: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings() {
        let want = Setting { target: "bookie".into(), key: "segment-bytes".into(), value: "1".into() };
        assert_eq!(parse_set("bookie.segment-bytes=1"), Ok(want));
        assert_eq!(parse_set("broker-2.zone=a").unwrap().target, "broker-2");
        let Settings(two) = parse_sets("bookie.data-dirs=a,b,broker-0.zone=c").unwrap();
        assert_eq!(two.iter().map(|setting| setting.value.as_str()).collect::<Vec<_>>(), ["a,b", "c"]);
        assert!(parse_set("x.y=1").is_err() && parse_set("bookie=1").is_err() && parse_metas("2").is_err());
    }
}
