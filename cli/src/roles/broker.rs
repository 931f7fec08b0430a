//! `tidemill broker`.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
};

use tidemill_broker::{BrokerConfig, BrokerHandle};
use tidemill_cli_common::error::{CliError, start_failed};
use tidemill_console::Console;
use tidemill_runtime::{Metrics, Supervisor, SystemClock};

use super::role::Role;

/// The smallest budget that has room for the largest write.
const MIN_MEMORY: u64 = 64 << 20;

/// A process has one HTTP port, and so one console.
static CONSOLE: LazyLock<Console> = LazyLock::new(Console::default);

/// Serves partitions.
pub(crate) struct Broker;

impl Role for Broker {
    type Config = BrokerConfig;
    type Handle = BrokerHandle;
    const NAME: &'static str = "broker";
    const SERVES_READERS: bool = true;
    const KEYS: &'static [(&'static str, &'static str)] = &[
        ("listen", "Listen address of the gRPC server"),
        ("advertise", "Address that clients connect to [default: the listen address]"),
        ("cors-origins", "Origins whose web pages may use plain HTTP on the gRPC port, comma-separated"),
        ("sqs-listen", "Listen address of the SQS API [default: disabled]"),
        ("sqs-optional", "Start without the SQS API if its address is in use, instead of failing"),
        ("sqs-public-url", "Scheme and host of SQS queue URLs [default: the Host header of each request]"),
        ("kafka-listen", "Listen address of the Kafka protocol [default: disabled]"),
        ("kafka-advertise", "Address that Kafka clients connect to [default: the Kafka listen address]"),
        (
            "kafka-external-listen",
            "Listen address of a second Kafka listener, for outside clients [default: disabled]",
        ),
        ("kafka-external-advertise", "Address that its clients connect to [default: its listen address]"),
        ("kafka-auto-create-topics", "Create a missing topic when a Kafka client asks for it"),
        ("kafka-optional", "Start without the Kafka listener if its address is in use, instead of failing"),
        ("amqp-listen", "Listen address of AMQP 0-9-1, the protocol of RabbitMQ [default: disabled]"),
        ("amqp-optional", "Start without the AMQP listener if its address is in use, instead of failing"),
        ("amqp-management-listen", "Listen address of RabbitMQ's management API [default: disabled]"),
        ("amqp-management-optional", "Start without that API if its address is in use, instead of failing"),
        ("schema-registry-listen", "Listen address of the schema registry [default: disabled]"),
        (
            "schema-registry-optional",
            "Start without the registry if its address is in use, instead of failing",
        ),
        ("auth", "Who must authenticate: off (nobody), optional (clients with TLS) or required (everybody)"),
        (
            "insecure",
            "Give everybody who can connect full access to a new or restored cluster; it never opens one that requires credentials",
        ),
        (
            "auth-passwords-without-tls",
            "Listeners that accept passwords without TLS, comma-separated: kafka, kafka-external, amqp, amqp-management, schema-registry",
        ),
        ("auth-admin-token-file", "File with the token of the built-in user admin, who may do everything"),
        ("auth-audience", "Audience that ServiceAccount and OIDC tokens must have"),
        ("auth-kubernetes-url", "Kubernetes API server whose ServiceAccount tokens are accepted"),
        ("auth-kubernetes-dir", "Folder with the token and ca.crt for reading that server's public keys"),
        ("auth-oidc-issuers", "OIDC issuers whose tokens are accepted, comma-separated"),
        (
            "auth-oidc-audiences",
            "Audiences that replace auth-audience for an OIDC issuer, as ISSUER#AUDIENCE, comma-separated",
        ),
        (
            "auth-oidc-group-claims",
            "Claim with an OIDC issuer's groups if it is not /groups, as ISSUER#JSON_POINTER, comma-separated",
        ),
        (
            "auth-oidc-subject-claims",
            "Claim with an OIDC issuer's subjects if it is not /sub, as ISSUER#JSON_POINTER, comma-separated",
        ),
        ("auth-oidc-ca-file", "CA certificates of the OIDC issuers [default: those of the system]"),
        ("name", "Name that identifies the broker; it must be unique in the cluster"),
        ("zone", "Failure zone of the broker"),
        ("meta", "Addresses of the metadata quorum's members, comma-separated"),
        (
            "memory-bytes",
            "Memory budget; the process needs 1.5 times this plus 64MiB, and the default is lowered to fit a container limit",
        ),
        ("produce-wait-ms", "How long a write waits for memory before it fails with OVERLOADED"),
        ("stream-credit-bytes", "Maximum unacknowledged data per produce stream"),
        ("partition-credit-bytes", "Maximum unacknowledged data per partition of a produce stream"),
        ("max-message-bytes", "Default maximum batch size of a topic (max.message.bytes)"),
        (
            "max-copies",
            "Upper limit for the replication factor, for clusters with few bookies [default: no limit]",
        ),
        ("ensemble-change-delay-ms", "How long a bookie can be unreachable before a ledger replaces it"),
        (
            "ensemble-change-delay-restart-ms",
            "How long a bookie that announced a restart can be unreachable before a ledger that can write without it replaces it",
        ),
        ("roll-bytes", "Default size at which a partition starts a new ledger (roll.bytes)"),
        ("roll-ms", "Default age at which a partition starts a new ledger (roll.ms)"),
        ("idle-close-ms", "How long a ledger stays open without writes"),
        (
            "erasure-time-ms",
            "Time within which deleted records are erased; give all bookies and brokers the same value, or 0 for none",
        ),
        (
            "time-settle-ms",
            "How long the quorum's clock must run without a jump before time-based retention deletes data",
        ),
        (
            "internal-partitions",
            "Number of partitions of __consumer_offsets; fixed when that topic is created",
        ),
        ("retention-ms", "Default retention time of a topic (retention.ms)"),
        (
            "offsets-retention-ms",
            "How long an undeclared Kafka group without members keeps its offsets. Other groups lose theirs after this time only if memory is full",
        ),
        (
            "group-zone-settle-ms",
            "How long a group must be unchanged before it swaps partitions between zones; six times that for their owners",
        ),
        (
            "transaction-max-timeout-ms",
            "Longest transaction timeout that a producer may set; a dead producer blocks read_committed consumers that long",
        ),
        (
            "group-lag-series",
            "Maximum number of series in each of the metrics of consumer lag, queues and usage; 0 disables them",
        ),
        ("compacted-ledger-bytes", "Maximum size of a ledger that compaction writes"),
        ("compaction-keys-bytes", "Memory for a compaction's key table; more keys need several passes"),
        (
            "compaction-bytes-per-second",
            "Maximum combined read and write rate of all compactions, per second",
        ),
        (
            "offload",
            "Prefix to offload topics to: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a folder",
        ),
        (
            "offload-endpoint",
            "URL of an S3-compatible service [default: AWS_ENDPOINT_URL, or the provider's own]",
        ),
        ("offload-region", "Region of an S3 bucket [default: AWS_REGION, or us-east-1]"),
        ("offload-credentials", "Source of the bucket's credentials: env, workload-identity or instance"),
        ("offload-ca-file", "CA certificates of a store with a private CA [default: AWS_CA_BUNDLE for S3]"),
        (
            "offload-kms-key",
            "ID, ARN or alias of the KMS key with which S3 encrypts new objects [default: the bucket's own setting]",
        ),
        (
            "offload-checksums",
            "Whether uploads to S3 have a checksum: auto (if the bucket requires one, as with Object Lock), always or never",
        ),
        ("offload-bytes-per-second", "Maximum upload rate of this broker, per second; 0 disables the limit"),
        (
            "offload-cache-bytes",
            "Memory for reads from the bucket, in addition to memory-bytes [default: an eighth of memory-bytes, taken from it]",
        ),
        ("offload-catalog-ms", "Time between two catalogs in the bucket, from which a cluster is restored"),
        (
            "offload-deletion-lag-ms",
            "How long bookies keep a ledger after its upload, unless its topic sets local.retention.ms",
        ),
        (
            "offload-max-wait-ms",
            "Time until a record's ledger is sealed for upload, unless its topic sets offload.max.wait.ms",
        ),
        ("offload-min-free-bytes", "A bookie with less free space loses its offloaded ledgers at once"),
        (
            "restore-from",
            "Prefix of another cluster that a new cluster is restored from; give it to all brokers",
        ),
        ("restore-accept-gaps", "Restore even if objects are missing or damaged; their records are lost"),
        (
            "restore-drill",
            "Make the cluster that restore-from creates a drill, which writes nothing outside its own disks",
        ),
        (
            "offload-site",
            "Name of this deployment in the bucket; a copy of its disks with another name never writes there [default: the quorum's addresses]",
        ),
        (
            "mirror-sources",
            "Clusters that mirrors may copy from, as a JSON list of name, bootstrap-servers, tls and sasl [default: none]",
        ),
        ("takeover-concurrency", "Maximum number of partitions that are opened concurrently"),
        ("console", "What the web console at /ui/ on the HTTP port allows: off, read-only or actions"),
        ("drain-deadline-ms", "Time limit for handing over partitions at shutdown"),
        (
            "connection-renewal-ms",
            "Time within which applications are asked to reconnect after a broker is added; 0 turns that off",
        ),
    ];

    fn defaults_within(memory_limit: u64) -> BrokerConfig {
        let config = BrokerConfig::default();
        BrokerConfig {
            memory_bytes: tidemill_broker::budget_within(memory_limit).clamp(MIN_MEMORY, config.memory_bytes),
            ..config
        }
    }

    fn allocator_settings(config: &BrokerConfig) -> Option<String> {
        Some(super::allocator::for_broker(config.memory_bytes, super::allocator::cpus()))
    }

    fn routes(listen: SocketAddr) -> axum::Router {
        CONSOLE.routes(listen)
    }

    fn serves_routes(config: &mut BrokerConfig, listen: SocketAddr) {
        config.console_listen = (config.console != tidemill_broker::ConsoleMode::Off).then_some(listen);
    }

    fn check(config: &BrokerConfig) -> Result<(), CliError> {
        config.check().map_err(|e| start_failed(Self::NAME, &e.to_string(), e.code()))
    }

    fn check_with_tls(config: &BrokerConfig) -> Result<(), CliError> {
        config.check_access().map_err(|e| start_failed(Self::NAME, &e.to_string(), e.code()))
    }

    async fn start(
        mut config: BrokerConfig,
        sup: &Supervisor,
        metrics: &Metrics,
    ) -> Result<BrokerHandle, CliError> {
        let mut fronts = super::fronts::bind(&mut config).await?;
        fronts.push(CONSOLE.front(config.name.clone(), config.console));
        tidemill_broker::start_with_fronts(Arc::new(SystemClock), config, fronts, sup, metrics)
            .await
            .map_err(|e| start_failed(Self::NAME, &e.to_string(), e.code()))
    }

    async fn stop(handle: BrokerHandle) {
        handle.stop().await;
    }

    fn describe(handle: &BrokerHandle) -> String {
        format!("broker on {}", handle.addr())
    }
}
