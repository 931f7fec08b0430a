//! The configuration of a broker.

mod auth_mode;
mod bucket;
mod console;
mod passwords;
#[cfg(test)]
mod sources_tests;
mod stance;

use std::{net::SocketAddr, time::Duration};

use serde::{Deserialize, Deserializer, Serialize};
use tidemill_kafka_client::config::{self as sources, SourceConfig};
use tidemill_runtime::defaults;
pub use tidemill_types::member::parse_endpoint;
use tidemill_types::{Endpoint, ErrorCode, Replication, erasure::ErasureTime};

pub use self::{auth_mode::AuthMode, console::ConsoleMode};
use crate::limits;

/// A configuration value is not allowed.
#[derive(Debug, thiserror::Error)]
#[error("invalid configuration key {key:?}: {why}")]
pub struct ConfigError {
    /// The key.
    pub key: &'static str,
    /// What is wrong and what is allowed.
    pub why: String,
}

impl ConfigError {
    /// The stable error code.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        ErrorCode::InvalidArgument
    }
}

/// Configuration of one broker. Keys are flat and kebab-case; an unknown key is an error. Every number starts from
/// [`tidemill_runtime::defaults`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub struct BrokerConfig {
    /// Address on which the gRPC server listens. Port 0 picks a free port.
    pub listen: SocketAddr,
    /// The `host:port` that clients use to reach this broker. Defaults to the listen address.
    pub advertise: Option<String>,
    /// The origins, such as `https://app.example.com`, whose web pages may use plain HTTP on the gRPC port.
    pub cors_origins: Vec<String>,
    /// Address on which the SQS listener serves, if any.
    pub sqs_listen: Option<SocketAddr>,
    /// Start without the SQS listener if its address cannot be bound.
    pub sqs_optional: bool,
    /// The scheme and host of SQS queue URLs, such as `https://sqs.example.com`. Defaults to each request's `Host` header.
    pub sqs_public_url: Option<String>,
    /// Address on which the Kafka listener serves, if any.
    pub kafka_listen: Option<SocketAddr>,
    /// The `host:port` that Kafka clients use to reach this broker. Defaults to `kafka-listen`.
    pub kafka_advertise: Option<String>,
    /// Address of a second Kafka listener, for clients outside the brokers' network.
    pub kafka_external_listen: Option<SocketAddr>,
    /// The `host:port` that its clients use to reach this broker. Defaults to `kafka-external-listen`.
    pub kafka_external_advertise: Option<String>,
    /// Create a topic when a Kafka client asks for one that does not exist.
    pub kafka_auto_create_topics: bool,
    /// Start without the Kafka listener if `kafka-listen` cannot be bound.
    pub kafka_optional: bool,
    /// Address on which the AMQP listener serves, if any.
    pub amqp_listen: Option<SocketAddr>,
    /// Start without the AMQP listener if its address cannot be bound.
    pub amqp_optional: bool,
    /// Address on which the listener for RabbitMQ's management API serves, if any.
    pub amqp_management_listen: Option<SocketAddr>,
    /// Start without that listener if its address cannot be bound.
    pub amqp_management_optional: bool,
    /// Address on which the schema registry serves, if any.
    pub schema_registry_listen: Option<SocketAddr>,
    /// Start without that listener if its address cannot be bound.
    pub schema_registry_optional: bool,
    /// Who has to authenticate.
    pub auth: AuthMode,
    /// Ask for an open cluster if it is new or restored, or has stored no choice.
    pub insecure: bool,
    /// Where the process serves this broker's console, if it does. It is no key, because the address is the process's.
    #[serde(skip)]
    pub console_listen: Option<SocketAddr>,
    /// The listeners on which clients without TLS log in with a password.
    pub auth_passwords_without_tls: Vec<String>,
    /// A file with the token of the built-in user `admin`.
    pub auth_admin_token_file: Option<String>,
    /// The audience that ServiceAccount and OIDC tokens must have.
    pub auth_audience: String,
    /// The Kubernetes API server whose ServiceAccount tokens are accepted.
    pub auth_kubernetes_url: Option<String>,
    /// A folder with the `token` and `ca.crt` for reading that server's public keys.
    pub auth_kubernetes_dir: Option<String>,
    /// The URLs of the OIDC issuers whose tokens are accepted.
    pub auth_oidc_issuers: Vec<String>,
    /// Items of the form `ISSUER#AUDIENCE`. An issuer's audiences replace `auth_audience` for its tokens.
    pub auth_oidc_audiences: Vec<String>,
    /// Items of the form `ISSUER#POINTER`, for the issuers whose groups are in another claim than `/groups`.
    pub auth_oidc_group_claims: Vec<String>,
    /// Items of the form `ISSUER#POINTER`, for the issuers whose subjects are in another claim than `/sub`.
    pub auth_oidc_subject_claims: Vec<String>,
    /// The CAs of these issuers. Defaults to those of the system.
    pub auth_oidc_ca_file: Option<String>,
    /// Name of the broker, such as `broker-0`. It must be unique in the cluster.
    pub name: String,
    /// Failure zone of the broker. Empty if unknown.
    pub zone: String,
    /// The `host:port` of each member of the metadata quorum.
    pub meta: Vec<String>,
    /// Memory budget in bytes: 1/4 each for unacknowledged writes, the tail cache and catch-up reads, and 1/8 each for fetch
    /// responses and the Messages service. Request bodies may take another 1/8.
    pub memory_bytes: u64,
    /// How long a produce request waits for memory before it fails with `OVERLOADED`, in milliseconds.
    pub produce_wait_ms: u64,
    /// Maximum unacknowledged bytes per produce stream.
    pub stream_credit_bytes: u64,
    /// Maximum unacknowledged bytes per partition on one produce stream.
    pub partition_credit_bytes: u64,
    /// Default `max.message.bytes` of topics: the largest record batch, in bytes.
    pub max_message_bytes: u32,
    /// Upper limit on the replication factor of topics. Set it only in a cluster with fewer bookies than replicas.
    #[serde(deserialize_with = "optional_number")]
    pub max_copies: Option<u8>,
    /// How long a bookie may be unreachable before open ledgers replace it, in milliseconds.
    pub ensemble_change_delay_ms: u64,
    /// How long a bookie may be unreachable after it announced a restart, in milliseconds.
    pub ensemble_change_delay_restart_ms: u64,
    /// Default `roll.bytes` of topics: the size at which a new ledger starts, in bytes.
    pub roll_bytes: u64,
    /// Default `roll.ms` of topics: the age at which a new ledger starts, in milliseconds.
    pub roll_ms: u64,
    /// How long a ledger stays open without writes, in milliseconds.
    pub idle_close_ms: u64,
    /// The time within which deleted records are erased, in milliseconds. With 0, there is none.
    pub erasure_time_ms: u64,
    /// Default `retention.ms` of topics: how long records are kept, in milliseconds.
    pub retention_ms: u64,
    /// How long an undeclared group is idle before its offsets expire if it is Kafka's, or can be evicted, in milliseconds.
    pub offsets_retention_ms: u64,
    /// How long a group must not change before it swaps partitions between zones, in milliseconds. Six times that for owners.
    pub group_zone_settle_ms: u64,
    /// The longest transaction timeout that a producer may ask for, in milliseconds.
    pub transaction_max_timeout_ms: u32,
    /// How long the quorum's clock must run without a jump before time-based retention trusts it, in milliseconds.
    pub time_settle_ms: u64,
    /// Maximum number of series in the consumer group lag metric. 0 turns the metric off.
    pub group_lag_series: u32,
    /// Maximum size of a ledger that compaction writes, in bytes.
    pub compacted_ledger_bytes: u64,
    /// Size of a compaction's key table, in bytes. A partition with more keys takes several passes.
    pub compaction_keys_bytes: u64,
    /// Limit on what all compactions of this broker read and write, in bytes per second.
    pub compaction_bytes_per_second: u64,
    /// The prefix to offload to: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or a folder.
    pub offload: Option<String>,
    /// URL of a compatible service, such as MinIO.
    pub offload_endpoint: Option<String>,
    /// Region of an S3 bucket.
    pub offload_region: Option<String>,
    /// Where the bucket's credentials come from.
    pub offload_credentials: tidemill_offload::CredentialSource,
    /// A file with the store's CA certificates, which are trusted besides those of the system.
    pub offload_ca_file: Option<String>,
    /// The KMS key with which S3 encrypts new objects.
    pub offload_kms_key: Option<String>,
    /// Whether uploads to S3 carry a checksum.
    pub offload_checksums: tidemill_offload::Checksums,
    /// Limit on this broker's uploads, in bytes per second. 0 means no limit.
    pub offload_bytes_per_second: u64,
    /// Memory for blocks that are read from the bucket, in bytes. 0 takes half of the tail cache's share.
    pub offload_cache_bytes: u64,
    /// Time between two catalogs in the bucket, in milliseconds.
    pub offload_catalog_ms: u64,
    /// How long bookies keep a ledger after its upload, in milliseconds, unless its topic sets `local.retention.ms`.
    pub offload_deletion_lag_ms: u64,
    /// How long a record waits before its ledger is sealed for upload, in milliseconds, unless its topic sets `offload.max.wait.ms`.
    pub offload_max_wait_ms: u64,
    /// A bookie with less free space loses its offloaded ledgers at once, in bytes.
    pub offload_min_free_bytes: u64,
    /// The length of a run of tier-only ledgers that is moved into a manifest. It is not a key: only the simulation changes it.
    #[serde(skip)]
    pub offload_collapse_after: usize,
    /// The prefix of another cluster, from which a new cluster is restored.
    pub restore_from: Option<String>,
    /// A restore continues if objects are missing or damaged, and consumers get a gap for their records.
    pub restore_accept_gaps: bool,
    /// The cluster that `restore_from` creates is a drill, which writes nothing outside its own disks.
    pub restore_drill: bool,
    /// Names this deployment in the bucket, so that a copy of its disks in another place does not write there. Without it, the
    /// addresses of the quorum do.
    pub offload_site: Option<String>,
    /// The clusters that mirrors may copy from.
    #[serde(with = "sources")]
    pub mirror_sources: Vec<SourceConfig>,
    /// Number of partitions that are taken over at the same time.
    pub takeover_concurrency: usize,
    /// What the web console allows.
    pub console: ConsoleMode,
    /// Number of partitions of each internal topic. It applies when the topic is created and cannot change later.
    pub internal_partitions: u32,
    /// How long a stopping broker may take to hand its partitions over, in milliseconds.
    pub drain_deadline_ms: u64,
    /// After a broker is added, the connections of applications are renewed within this time, in milliseconds. 0 turns that off.
    pub connection_renewal_ms: u64,
}

impl Default for BrokerConfig {
    fn default() -> Self {
        let tier = tidemill_partition_log::tier::TierConfig::default();
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], defaults::PORT_GRPC)),
            console: ConsoleMode::default(),
            advertise: None,
            cors_origins: Vec::new(),
            sqs_listen: None,
            sqs_optional: false,
            sqs_public_url: None,
            kafka_listen: None,
            kafka_advertise: None,
            kafka_external_listen: None,
            kafka_external_advertise: None,
            kafka_auto_create_topics: false,
            kafka_optional: false,
            amqp_listen: None,
            amqp_optional: false,
            amqp_management_listen: None,
            amqp_management_optional: false,
            schema_registry_listen: None,
            schema_registry_optional: false,
            auth: AuthMode::Off,
            insecure: false,
            console_listen: None,
            auth_passwords_without_tls: Vec::new(),
            auth_admin_token_file: None,
            auth_audience: "tidemill".to_owned(),
            auth_kubernetes_url: None,
            auth_kubernetes_dir: None,
            auth_oidc_issuers: Vec::new(),
            auth_oidc_audiences: Vec::new(),
            auth_oidc_group_claims: Vec::new(),
            auth_oidc_subject_claims: Vec::new(),
            auth_oidc_ca_file: None,
            name: "broker-0".to_owned(),
            zone: String::new(),
            meta: vec![format!("127.0.0.1:{}", defaults::PORT_GRPC)],
            memory_bytes: defaults::BROKER_MEMORY,
            produce_wait_ms: ms(defaults::PRODUCE_WAIT),
            stream_credit_bytes: defaults::STREAM_CREDIT,
            partition_credit_bytes: defaults::PARTITION_CREDIT,
            max_message_bytes: defaults::MAX_MESSAGE_BYTES,
            max_copies: None,
            ensemble_change_delay_ms: ms(defaults::ENSEMBLE_CHANGE_DELAY),
            ensemble_change_delay_restart_ms: ms(defaults::ENSEMBLE_CHANGE_DELAY_RESTART),
            roll_bytes: defaults::ROLL_BYTES,
            roll_ms: ms(defaults::ROLL_AGE),
            idle_close_ms: ms(defaults::IDLE_CLOSE),
            erasure_time_ms: ErasureTime::DEFAULT_MS,
            retention_ms: ms(defaults::RETENTION),
            offsets_retention_ms: ms(defaults::OFFSETS_RETENTION),
            group_zone_settle_ms: ms(defaults::GROUP_ZONE_SETTLE),
            transaction_max_timeout_ms: tidemill_transaction::Settings::default().max_timeout_ms,
            time_settle_ms: ms(defaults::TIME_SETTLE),
            group_lag_series: defaults::GROUP_LAG_SERIES,
            compacted_ledger_bytes: defaults::COMPACTED_LEDGER_BYTES,
            compaction_keys_bytes: defaults::COMPACTION_KEYS_BYTES,
            compaction_bytes_per_second: defaults::COMPACTION_BYTES_PER_SECOND,
            offload: None,
            offload_endpoint: None,
            offload_region: None,
            offload_credentials: tidemill_offload::CredentialSource::Env,
            offload_ca_file: None,
            offload_kms_key: None,
            offload_checksums: tidemill_offload::Checksums::Auto,
            // About a gigabit, which leaves a node's network to producers and consumers while a backlog is uploaded.
            offload_bytes_per_second: 128 << 20,
            offload_cache_bytes: 0,
            // A restore loses at most this much of the commits. It costs three requests a minute.
            offload_catalog_ms: 60_000,
            offload_deletion_lag_ms: ms(tier.deletion_lag),
            offload_max_wait_ms: ms(tier.max_wait),
            offload_min_free_bytes: tier.min_free_bytes,
            offload_collapse_after: tier.collapse_after,
            restore_from: None,
            restore_accept_gaps: false,
            restore_drill: false,
            offload_site: None,
            mirror_sources: Vec::new(),
            takeover_concurrency: 256,
            internal_partitions: defaults::INTERNAL_PARTITIONS,
            drain_deadline_ms: 20_000,
            // Long enough to spread the rebalances of many consumers, and to let a new broker prove that it stays.
            connection_renewal_ms: 300_000,
        }
    }
}

impl BrokerConfig {
    /// The erasure time, if one is set.
    pub fn erasure(&self) -> Option<ErasureTime> {
        ErasureTime::from_ms(self.erasure_time_ms)
    }

    /// The time between two catalogs. An object is deleted only after one, so the erasure time limits it.
    pub fn catalog_interval(&self) -> Duration {
        ErasureTime::limit(self.erasure(), Duration::from_millis(self.offload_catalog_ms))
    }

    /// Checks ranges and how the values fit together.
    ///
    /// # Errors
    /// [`ConfigError`] with the key and what is allowed.
    pub fn check(&self) -> Result<(), ConfigError> {
        let refuse = |key: &'static str, why: String| Err(ConfigError { key, why });
        if !(1..=limits::MAX_NAME).contains(&self.name.len()) {
            return refuse("name", format!("expected 1 to {} bytes", limits::MAX_NAME));
        }
        if self.zone.len() > limits::MAX_NAME {
            return refuse("zone", format!("expected at most {} bytes", limits::MAX_NAME));
        }
        if self.meta.is_empty() {
            return refuse("meta", "expected at least one host:port of the metadata quorum".to_owned());
        }
        if let Some(text) = &self.advertise
            && parse_endpoint(text).is_none()
        {
            return refuse("advertise", format!("{text:?} is not host:port"));
        }
        if self.advertise.is_none() && self.listen.ip().is_unspecified() {
            return refuse(
                "advertise",
                format!("required, because clients cannot connect to the listen address {}", self.listen),
            );
        }
        if let Some(text) = self.sqs_public_url.as_deref().filter(|text| !is_base_url(text)) {
            return refuse(
                "sqs-public-url",
                format!("{text:?} is not http://HOST[:PORT] or https://HOST[:PORT]"),
            );
        }
        if let Some(text) = self.cors_origins.iter().find(|text| !is_base_url(text)) {
            return refuse(
                "cors-origins",
                format!("{text:?} is not http://HOST[:PORT] or https://HOST[:PORT]"),
            );
        }
        self.listener_addresses()?;
        passwords::check(self)?;
        stance::check(self)?;
        bucket::check(self)?;
        ErasureTime::check_ms(self.erasure_time_ms)
            .or_else(|why| refuse("erasure-time-ms", why.to_owned()))?;
        sources::check(&self.mirror_sources).map_err(|why| ConfigError { key: sources::KEY, why })?;
        let largest = limits::MAX_PRODUCE_BYTES as u64;
        for (key, value, min, max) in [
            ("memory-bytes", self.memory_bytes, 8 * largest, u64::MAX / 2),
            ("stream-credit-bytes", self.stream_credit_bytes, 1, limits::MAX_CREDIT),
            ("partition-credit-bytes", self.partition_credit_bytes, 1, limits::MAX_CREDIT),
            ("max-message-bytes", self.max_message_bytes.into(), 1_024, limits::MAX_MESSAGE_CEILING.into()),
            ("max-copies", self.max_copies.unwrap_or(1).into(), 1, Replication::MAX_COPIES.into()),
            ("ensemble-change-delay-ms", self.ensemble_change_delay_ms, 1, limits::MAX_MS),
            ("ensemble-change-delay-restart-ms", self.ensemble_change_delay_restart_ms, 1, limits::MAX_MS),
            ("roll-bytes", self.roll_bytes, limits::MIN_ROLL_BYTES, limits::MAX_ROLL_BYTES),
            ("roll-ms", self.roll_ms, limits::MIN_ROLL_MS, limits::MAX_MS),
            ("idle-close-ms", self.idle_close_ms, 1, limits::MAX_MS),
            ("retention-ms", self.retention_ms, 1, limits::MAX_MS),
            ("offsets-retention-ms", self.offsets_retention_ms, 1, limits::MAX_MS),
            ("group-zone-settle-ms", self.group_zone_settle_ms, 1, limits::MAX_MS),
            // Kafka's protocol has 31 bits for it.
            ("transaction-max-timeout-ms", self.transaction_max_timeout_ms.into(), 1_000, (1 << 31) - 1),
            ("time-settle-ms", self.time_settle_ms, 1, limits::MAX_MS),
            ("group-lag-series", self.group_lag_series.into(), 0, 100_000),
            ("compacted-ledger-bytes", self.compacted_ledger_bytes, limits::MIN_ROLL_BYTES, 1 << 30),
            ("compaction-keys-bytes", self.compaction_keys_bytes, 1 << 10, 1 << 40),
            ("compaction-bytes-per-second", self.compaction_bytes_per_second, 1 << 10, 1 << 40),
            ("takeover-concurrency", self.takeover_concurrency as u64, 1, 10_000),
            ("internal-partitions", self.internal_partitions.into(), 1, 1_024),
            ("produce-wait-ms", self.produce_wait_ms, 0, 600_000),
            ("drain-deadline-ms", self.drain_deadline_ms, 0, 600_000),
            ("connection-renewal-ms", self.connection_renewal_ms, 0, 86_400_000),
        ] {
            if !(min..=max).contains(&value) {
                return refuse(key, format!("{value} is out of range; expected {min} to {max}"));
            }
        }
        Ok(())
    }

    /// The advertised address, or else `bound`.
    pub fn endpoint(&self, bound: SocketAddr) -> Endpoint {
        self.advertise
            .as_deref()
            .and_then(parse_endpoint)
            .unwrap_or_else(|| Endpoint { host: bound.ip().to_string(), port: bound.port() })
    }

    /// `produce_wait_ms` as a duration.
    pub fn produce_wait(&self) -> Duration {
        Duration::from_millis(self.produce_wait_ms)
    }

    pub(crate) fn drain_deadline(&self) -> Duration {
        Duration::from_millis(self.drain_deadline_ms)
    }

    /// `None` if connections are never renewed.
    pub fn connection_renewal(&self) -> Option<Duration> {
        (self.connection_renewal_ms > 0).then(|| Duration::from_millis(self.connection_renewal_ms))
    }

    /// Clamps what a topic asks for to what this cluster can hold.
    pub fn clamp(&self, asked: Replication) -> Replication {
        let copies = self.max_copies.map_or(asked.copies, |max| asked.copies.min(max.max(1)));
        Replication { copies, ack_quorum: asked.ack_quorum.min(copies) }
    }
}

fn ms(d: Duration) -> u64 {
    u64::try_from(d.as_millis()).unwrap_or(u64::MAX)
}

/// A URL with a scheme and a host, and no path.
fn is_base_url(text: &str) -> bool {
    let host = text.strip_prefix("http://").or_else(|| text.strip_prefix("https://")).unwrap_or_default();
    let host = host.strip_suffix('/').unwrap_or(host);
    (1..=255).contains(&host.len())
        && host.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_:[]".contains(&b))
}

/// A number, its text (flags and variables come as text), or nothing.
fn optional_number<'de, D: Deserializer<'de>>(d: D) -> Result<Option<u8>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Given {
        Number(u8),
        Text(String),
    }
    match Option::<Given>::deserialize(d)? {
        None => Ok(None),
        Some(Given::Number(n)) => Ok(Some(n)),
        Some(Given::Text(t)) if t.is_empty() => Ok(None),
        Some(Given::Text(t)) => t.parse().map(Some).map_err(serde::de::Error::custom),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_allowed_and_a_bad_value_is_named() {
        BrokerConfig::default().check().unwrap();
        let bad = BrokerConfig { takeover_concurrency: 0, ..BrokerConfig::default() };
        assert!(bad.check().unwrap_err().to_string().contains("takeover-concurrency"));
        let bad = BrokerConfig { advertise: Some("x".into()), ..BrokerConfig::default() };
        assert!(bad.check().unwrap_err().to_string().contains("host:port"));
    }

    #[test]
    fn max_copies_comes_from_a_flag_or_a_file() {
        let mut layers = tidemill_runtime::config::Layers::new(&BrokerConfig::default()).unwrap();
        assert_eq!(layers.build::<BrokerConfig>().unwrap(), BrokerConfig::default());
        layers.flag("max-copies", "2").unwrap();
        assert_eq!(layers.build::<BrokerConfig>().unwrap().max_copies, Some(2));
    }

    #[test]
    fn replication_is_clamped_only_when_asked() {
        let asked = Replication { copies: 3, ack_quorum: 2 };
        let mut c = BrokerConfig::default();
        assert_eq!(c.clamp(asked), asked);
        c.max_copies = Some(1);
        assert_eq!(c.clamp(asked), Replication { copies: 1, ack_quorum: 1 });
        c.max_copies = Some(7);
        assert_eq!(c.clamp(asked), asked);
    }

    #[test]
    fn endpoints() {
        assert_eq!(parse_endpoint("[::1]:80"), Some(Endpoint { host: "::1".into(), port: 80 }));
        assert_eq!(parse_endpoint("h.example:7450").map(|e| e.port), Some(7450));
        for bad in ["", "h", "h:", "h:0", ":1", "::1:80", "h:x"] {
            assert_eq!(parse_endpoint(bad), None, "{bad}");
        }
    }
}
