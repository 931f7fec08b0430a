//! The values in the requests and responses about queues that only brokers use.

use serde::{Deserialize, Serialize};
use tidemill_broker_base::{
    api::{QueueAccounts, Record},
    error::RequestError,
    peers::Service,
};
use tidemill_queue::{Granted, SkipReason};
use tidemill_types::Settings;

/// One result for each position of a request.
pub(crate) type Outcomes = Vec<Result<(), SkipReason>>;

/// The response to a poll. The order of the fields is the format.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Leased {
    pub(crate) needs_update: bool,
    /// The queue's consumer timeout.
    pub(crate) timeout_ms: Option<u64>,
    /// A message has no record if it has left the queue, or waits for the bucket.
    pub(crate) messages: Vec<(Granted, Option<Record>)>,
}

/// What the coordinator knows about a queue. The order of the fields is the format.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Inspected {
    /// With the internal ones. The requester's mirror may lag, or have no record of a temporary queue.
    pub(crate) settings: Settings,
    pub(crate) accounts: QueueAccounts,
    pub(crate) consumers: u64,
}

pub(crate) fn unexpected() -> RequestError {
    Service::Queues.wrong_response()
}

/// A field whose default value is not sent. It must be the last one of its request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LastField<T>(pub(crate) T);

/// Whether the headers before the deduplication key of each record are a client's.
pub(crate) type FromClient = LastField<bool>;

/// How the records of a deduplicated write came about. The lowest bit of its number is `from_client`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u32", into = "u32")]
pub(crate) struct Origin {
    pub(crate) from_client: bool,
    /// The number of partitions over which they were routed by key, or 0. It is sent from feature level 20.
    pub(crate) routed_over: u32,
}

impl From<u32> for Origin {
    fn from(bits: u32) -> Self {
        Self { from_client: bits & 1 == 1, routed_over: bits >> 1 }
    }
}

impl From<Origin> for u32 {
    fn from(origin: Origin) -> Self {
        (origin.routed_over << 1) | Self::from(origin.from_client)
    }
}

impl<T: Serialize + Default + PartialEq> Serialize for LastField<T> {
    fn serialize<S: serde::Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        if self.0 == T::default() { output.serialize_unit() } else { self.0.serialize(output) }
    }
}

impl<'de, T: Deserialize<'de> + Default> Deserialize<'de> for LastField<T> {
    fn deserialize<D: serde::Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        Ok(Self(T::deserialize(input).unwrap_or_default()))
    }
}
