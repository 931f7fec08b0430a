//! The sections of the performance page.

use clap::ValueEnum;

/// A table of the page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Section {
    /// Keyed writes, replays and wide consumers beside Kafka, with the client's default settings.
    Defaults,
    /// Writes and replays of JSON events, with and without lz4, beside Kafka. Right after `defaults`, it uses the same warm servers.
    Events,
    /// The highest rate of batched writes with a p99 under 10 ms, and large batches, beside Kafka. Right after `defaults` or `events`,
    /// it uses the same warm servers.
    Batches,
    /// Writes and replays with our Go and Java libraries, beside franz-go and Kafka's Java client on Kafka. Needs Go. Right after
    /// `defaults`, `events` or `batches`, it uses the same warm servers.
    Libraries,
    /// Some loads of `defaults` with 1 ms of delay between hosts. Needs root.
    Network,
    /// Writes, reads, latency and transactions beside Kafka.
    Kafka,
    /// Writes and reads with TLS beside Kafka.
    Tls,
    /// Start time, idle memory and failover beside Kafka.
    Failover,
    /// Queues and AMQP clients beside RabbitMQ.
    Queues,
    /// The Messages service beside an empty gRPC call.
    Messages,
    /// Latency of the Rust client on one broker, at rising rates and at a million records per second.
    Paced,
    /// CPU use of an empty cluster, and what idle queues, partitions and mirrored partitions add to it.
    Idle,
    /// Keyed writes over 20,000 partitions.
    Partitions,
    /// Uploads to MinIO and reads from it. Needs `minio` on the path.
    Offload,
    /// The rate of a drain as a share of the disk's, idle and under writes.
    Drain,
    /// Catch-up and lag of a mirror.
    Mirror,
    /// Writes, reads and latency beside Pulsar.
    Pulsar,
}
