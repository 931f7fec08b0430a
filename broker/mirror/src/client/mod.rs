//! A Kafka client that can only read.

mod configs;
mod connection;
mod error;
mod login;
mod offsets;
mod password;
mod pool;
mod versions;

use std::sync::Arc;

use tidemill_auth::login::TokenCache;
use tidemill_broker_core::{Memory, SourceConfig};

pub use self::password::PasswordCheck;
pub(crate) use self::{
    configs::{TopicConfigs, read_configs},
    connection::Connection,
    error::{SourceError, code_name},
    offsets::{Bound, listed_offsets, offsets_request},
    pool::{Pool, cluster_id, metadata_request},
};

/// What every connection to one source needs.
pub(crate) struct Source {
    pub(crate) config: SourceConfig,
    /// The source's quotas and logs know the mirror by it.
    pub(crate) client_id: String,
    pub(crate) memory: Arc<Memory>,
    tokens: TokenCache,
}

impl Source {
    pub(crate) fn new(config: SourceConfig, client_id: String, memory: Arc<Memory>) -> Self {
        if config.tls.is_none() && config.sasl.as_ref().is_some_and(|sasl| sasl.mechanism.sends_secret()) {
            tracing::warn!(source = %config.name, "the password or token for a mirror's source is sent without TLS");
        }
        Self { config, client_id, memory, tokens: TokenCache::default() }
    }
}
