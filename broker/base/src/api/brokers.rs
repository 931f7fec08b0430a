//! The state of brokers, and of the connections that have channels.

use serde::{Deserialize, Serialize};

pub use crate::access::channels::{
    ChannelDetails, ChannelOptions, ConnectionDetails, ConnectionFilter, ConsumerDetails, ManagedConnection,
};

/// A broker that the cluster knows.
#[derive(Clone, Debug)]
pub struct BrokerSummary {
    /// Its name.
    pub name: String,
    /// Whether it is being drained.
    pub is_draining: bool,
    /// `None` if it has no session or does not respond.
    pub load: Option<BrokerLoad>,
}

/// What a running broker reports. The order of the fields is the format between brokers.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct BrokerLoad {
    /// The time since it started.
    pub uptime_ms: u64,
    /// What its memory pools hold.
    pub used_bytes: u64,
    /// The memory that it stays within.
    pub max_bytes: u64,
    /// Whether publishers wait for memory.
    pub is_short_of_memory: bool,
    /// The free space of the fullest live bookie.
    pub free_disk_bytes: u64,
}
