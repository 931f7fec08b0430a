//! Sizes, rates, lag, connections and recent traffic, gathered from all brokers. Rates are averages over the last 30 seconds.

use tidemill_queue::QueueActivity;

use super::{ApplicationName, QueueInfo, QueueStats};

/// Selects one page of a list.
#[derive(Clone, Debug, Default)]
pub struct ListQuery {
    /// Only rows that contain this text, in any case.
    pub search: String,
    /// The column to sort by. If it is empty, the list's first one.
    pub sort_by: String,
    /// Reverses the order, which is ascending for text and descending for numbers. Unknown values are always last.
    pub reverse: bool,
    /// The number of rows to skip.
    pub offset: usize,
    /// The most rows: 1 to 1,000, or 0 for 100.
    pub limit: usize,
}

/// One page of a list.
#[derive(Clone, Debug)]
pub struct ListPage<T> {
    /// The rows on this page.
    pub rows: Vec<T>,
    /// The number of rows on all pages.
    pub total: usize,
    /// The brokers that did not contribute.
    pub missing: Vec<MissingBroker>,
    /// Whether rows may be absent, because a broker or a coordinator did not respond.
    pub incomplete: bool,
}

/// A broker whose figures are not included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingBroker {
    /// Its name.
    pub name: String,
    /// Why they are not.
    pub reason: String,
}

/// The size and the write rate of a topic. Sizes are those of one replica.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicStatistics {
    /// Its name.
    pub name: String,
    /// What an application has called the queue of the same name, if the caller may describe that queue.
    pub declared: Option<ApplicationName>,
    /// Its number of partitions.
    pub partitions: u32,
    /// How many of them the sizes include.
    pub measured_partitions: u32,
    /// Bytes on the bookies.
    pub local_bytes: u64,
    /// Bytes on the bookies or in the bucket. What is in both counts once.
    pub stored_bytes: u64,
    /// Records written per second.
    pub records_per_second: f64,
    /// Bytes written per second.
    pub bytes_per_second: f64,
    /// The largest lag in it among the groups that the caller may describe. `None` without such a group, or if a lag is unknown.
    pub largest_lag: Option<u64>,
}

/// The progress of a consumer group in the topics that the caller may describe.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupStatistics {
    /// Its name.
    pub name: String,
    /// Its number of members.
    pub members: usize,
    /// False during a rebalance.
    pub settled: bool,
    /// The records that it has not committed. `None` if the owner of a partition did not respond.
    pub lag: Option<u64>,
    /// How fast its committed offsets advance.
    pub records_per_second: f64,
}

/// The counts, the size and the rates of a stored queue.
#[derive(Clone, Debug)]
pub struct QueueStatistics {
    /// Its definition.
    pub info: QueueInfo,
    /// The name that an application has declared, if that is not the stored one.
    pub declared: Option<ApplicationName>,
    /// Its counts, about 2 seconds old. `None` until its coordinator has reported them.
    pub stats: Option<QueueStats>,
    /// The stored bytes of its topics. `None` unless all of their partitions are measured.
    pub stored_bytes: Option<u64>,
    /// Records written to its topics per second.
    pub written_per_second: f64,
    /// Messages acknowledged per second.
    pub acknowledged_per_second: f64,
}

impl QueueInfo {
    /// The queue's state with these counts: `empty`, `waiting`, `active`, `paused` or `unknown`.
    #[must_use]
    pub fn state(&self, stats: Option<QueueStats>) -> String {
        let counts = stats.map(|s| (s.in_flight, s.available + s.unread + s.delayed + s.moving));
        QueueActivity::word(self.paused, counts)
    }
}

/// One user of a connection. A proxy's connection can have several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConnection {
    /// The name of the broker that it is connected to.
    pub broker: String,
    /// The name of the listener.
    pub protocol: String,
    /// The client's IP address and port.
    pub address: String,
    /// Empty before the client has authenticated, or if the caller may not describe users.
    pub user: String,
    /// Kafka's client ID or AMQP's connection name. Empty if there is none, or if the user is not shown.
    pub name: String,
    /// What the client has authenticated with, such as `token:ID`. Empty if the user is not shown.
    pub credential: String,
    /// The name of the person in its OIDC token. Empty if there is none, or if the user is not shown.
    pub person: String,
    /// Whether it uses TLS.
    pub tls: bool,
    /// How long it has been open.
    pub age_ms: u64,
    /// For a queue's worker, the time since it last asked for messages. It is 0 while the worker waits or is subscribed.
    pub idle_ms: Option<u64>,
}

/// The recent backlog of a queue, or the recent lag of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacklogSamples {
    /// The oldest first. `None` is unknown.
    pub values: Vec<Option<u64>>,
    /// The time between two values.
    pub step_ms: u64,
}

/// The cluster's recent traffic.
#[derive(Clone, Debug, PartialEq)]
pub struct TrafficHistory {
    /// The oldest first. They begin when the oldest broker started, if that is within the requested span.
    pub points: Vec<TrafficPoint>,
    /// The time that each point covers.
    pub step_ms: u64,
    /// Bytes that wait for their upload to the bucket now.
    pub offload_backlog_bytes: u64,
    /// The brokers that did not contribute.
    pub missing: Vec<MissingBroker>,
}

/// The cluster's traffic during one step.
#[derive(Clone, Debug, PartialEq)]
pub struct TrafficPoint {
    /// When the step ended, in ms since the Unix epoch.
    pub end_ms: i64,
    /// The number of brokers that remember this time.
    pub brokers: u32,
    /// Records written per second.
    pub records_in_per_second: f64,
    /// Bytes written per second.
    pub bytes_in_per_second: f64,
    /// Bytes read per second.
    pub bytes_out_per_second: f64,
    /// The median latency of writes, rounded up to 0.5 ms times a power of two. `None` without writes.
    pub write_p50_ms: Option<f64>,
    /// Its 99th percentile, in the same way.
    pub write_p99_ms: Option<f64>,
}
