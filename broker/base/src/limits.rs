//! Fixed limits on everything that comes from outside. Configurable defaults are in [`tidemill_runtime::defaults`].

pub use tidemill_topic_config::limits::*;

/// Longest broker name and zone, bytes.
pub const MAX_NAME: usize = 249;
/// Batches in one produce request.
pub const MAX_BATCHES: usize = 10_000;
/// Records in one unary produce request.
pub const MAX_RECORDS: usize = 100_000;
/// Messages in one request to send, receive or settle.
pub const MAX_QUEUE_MESSAGES: usize = 10_000;
/// Messages on one page of a queue, and in one request to redrive or delete chosen ones.
pub const MAX_CHOSEN_MESSAGES: usize = 1_000;
/// Further routing keys of a message, for each of its two lists.
pub const MAX_ROUTING_KEYS: usize = 100;
/// Longest time to live of a message or an unused queue, and longest consumer timeout, ms.
pub const MAX_TIME_TO_LIVE_MS: u64 = tidemill_queue::MAX_DELAY_MS;
/// Largest value of `queue.max.deliveries`.
pub const MAX_DELIVERIES: u32 = tidemill_queue::MAX_DELIVERIES;
/// Headers of one record.
pub const MAX_HEADERS: usize = 1_000;
/// Largest produce credit, bytes.
pub const MAX_CREDIT: u64 = 1 << 30;
/// Frames of one stream that may be unacknowledged at once: bounds memory for frames that carry few bytes.
pub const MAX_FRAMES_IN_FLIGHT: usize = 16_384;
/// Results in one response of a produce stream.
pub const MAX_RESULTS: usize = 4_096;
/// Partitions of one fetch.
pub const MAX_FETCH_PARTITIONS: usize = 10_000;
/// Bytes of one fetch, over all partitions.
pub const MAX_FETCH_BYTES: u32 = 64 << 20;
/// The default. With its framing, a response stays under the 4 MiB that gRPC clients accept by default.
pub const DEFAULT_FETCH_BYTES: u32 = 2 << 20;
/// Bytes of one partition in a fetch when the request does not say.
pub const DEFAULT_PARTITION_FETCH_BYTES: u32 = 1 << 20;
/// Longest long poll, ms.
pub const MAX_FETCH_WAIT_MS: u32 = 300_000;
/// Partitions of one `ListOffsets`.
pub const MAX_LIST_OFFSETS: usize = 10_000;
/// Names in one `Describe`.
pub const MAX_DESCRIBE_TOPICS: usize = 10_000;
/// Partitions of a topic.
pub const MAX_PARTITIONS: u32 = 100_000;
/// Configuration keys of one request.
pub const MAX_CONFIG_KEYS: usize = 100;
/// Ledgers in one listing; the default is a tenth.
pub const MAX_LEDGERS: u32 = 10_000;
/// The same when the request does not say.
pub const DEFAULT_LEDGERS: u32 = 1_000;
/// Partitions in one request about a group's offsets.
pub const MAX_GROUP_PARTITIONS: usize = 10_000;
/// Topics or claims in one declarative request.
pub const MAX_CONTROL_ITEMS: usize = tidemill_types::meta::MAX_BATCH;
