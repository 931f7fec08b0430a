//! What a front with channels and consumers reports about its connections. Brokers send these types to each other, so the order of
//! their fields is the format.

use serde::{Deserialize, Serialize};

/// A connection that administrators can inspect and close.
pub trait ManagedConnection: Send + Sync {
    /// Its state, or `None` if it is closing or the filter leaves it out.
    fn describe(&self, filter: &ConnectionFilter) -> Option<ConnectionDetails>;

    /// Starts to close it, and tells its client why.
    fn close(&self, reason: &str);
}

/// Selects connections. By default it selects all, without their channels.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ConnectionFilter {
    /// Only the one with this name.
    pub name: Option<String>,
    /// Only those of this user.
    pub user: Option<String>,
    /// Only those in this virtual host.
    pub virtual_host: Option<String>,
    /// Only the consumers of the queue with this stored name, and their connections.
    pub queue: Option<String>,
    /// Whether channels are listed.
    pub with_channels: bool,
    /// Whether the listed channels have their consumers.
    pub with_consumers: bool,
}

/// An open connection.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConnectionDetails {
    /// Identifies it in the cluster.
    pub name: String,
    /// Its broker's name.
    pub broker: String,
    /// The broker's port.
    pub port: u16,
    /// The client's address.
    pub peer: Option<std::net::SocketAddr>,
    /// On an open listener, it is whichever the client gave.
    pub user: String,
    /// The virtual host's name.
    pub virtual_host: String,
    /// The SASL mechanism.
    pub mechanism: String,
    /// Whether it is encrypted.
    pub tls: bool,
    /// Whether its publishes wait.
    pub is_blocked: bool,
    /// Milliseconds since the Unix epoch.
    pub connected_ms: i64,
    /// The negotiated interval, or 0 for no heartbeats.
    pub heartbeat_secs: u16,
    /// The negotiated size of a frame.
    pub max_frame_bytes: u32,
    /// The negotiated number of channels.
    pub max_channels: u16,
    /// How the client describes itself.
    pub properties: Vec<(String, String)>,
    /// The number of open channels.
    pub channel_count: usize,
    /// The channels that the filter asks for.
    pub channels: Vec<ChannelDetails>,
}

/// An open channel.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChannelDetails {
    /// Its number in the connection.
    pub number: u16,
    /// What its client has selected.
    pub options: ChannelOptions,
    /// The deliveries that are not settled.
    pub unsettled: usize,
    /// The number of its consumers.
    pub consumer_count: usize,
    /// The consumers that the filter asks for.
    pub consumers: Vec<ConsumerDetails>,
}

/// What a client has selected for a channel.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ChannelOptions {
    /// Whether publishes are confirmed.
    pub confirms: bool,
    /// Whether it uses transactions.
    pub is_transactional: bool,
    /// For each new consumer. 0 is no limit.
    pub prefetch: u16,
    /// For all consumers together. 0 is no limit.
    pub shared_prefetch: u16,
}

/// A consumer of a queue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConsumerDetails {
    /// Identifies it in its channel.
    pub tag: String,
    /// The queue's name for the client.
    pub queue: String,
    /// The queue's stored name.
    pub stored_queue: String,
    /// Whether the client acknowledges its deliveries.
    pub acknowledges: bool,
    /// Whether it excludes other consumers.
    pub is_exclusive: bool,
    /// The prefetch with which it started. 0 is no limit.
    pub prefetch: u16,
}

impl super::RequestContext {
    /// Audits that the caller closes a connection. That needs no grant if the connection is the caller's own.
    pub fn audit_closing(&self, connection: &str) {
        self.principal.audit(self, "manage", || format!("connection:{connection}"), None);
    }
}
