//! Connections: one channel per broker address, made at first use, reconnected by itself.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidemill_runtime::net;
use tidemill_types::ErrorCode;
use tokio::time::Instant;
use tonic::transport::Endpoint;

use crate::{
    ClientConfig, ClientError,
    connection::{ClusterPin, Connection},
    security::{Transport, Trust, strip_https},
};

/// Most addresses that are kept; a cluster with more brokers is refused rather than an unbounded map.
const MAX_ADDRESSES: usize = 10_000;

/// How long a link counts as slow.
const SLOW_FOR: Duration = Duration::from_secs(60);
/// The HTTP/2 frame size on a slow link. Keepalive sees only whole frames, so a large one looks like a dead connection.
const SLOW_FRAME_BYTES: u32 = 16 << 10;

/// Channels by address.
#[derive(Debug)]
pub(crate) struct Pool {
    config: ClientConfig,
    transport: Transport,
    channels: Mutex<HashMap<Arc<str>, Connection>>,
    /// The channels for fetches over slow links, and until when each is used.
    slow: Mutex<HashMap<String, (Instant, Connection)>>,
    cluster: ClusterPin,
}

impl Pool {
    pub(crate) fn new(config: ClientConfig, transport: Transport) -> Self {
        Self {
            config,
            transport,
            channels: Mutex::new(HashMap::new()),
            slow: Mutex::default(),
            cluster: ClusterPin::default(),
        }
    }

    /// From now on only brokers of this cluster serve requests. Only the first call counts.
    pub(crate) fn pin_cluster(&self, id: &str) {
        if !id.is_empty()
            && let Ok(id) = id.parse()
        {
            self.cluster.get_or_init(|| id);
        }
    }

    /// Records that a response from `address` did not arrive in time, which may be due to a slow link.
    pub(crate) fn mark_slow(&self, address: &str) -> Result<(), ClientError> {
        let channel = self.open(address, Some(SLOW_FRAME_BYTES))?;
        let (now, mut slow) = (Instant::now(), self.slow.lock());
        slow.retain(|_, (until, _)| *until > now);
        slow.insert(address.to_owned(), (now + SLOW_FOR, channel));
        Ok(())
    }

    /// The channel with small frames, while the link to `address` counts as slow.
    pub(crate) fn slow_channel(&self, address: &str) -> Option<Connection> {
        let mut slow = self.slow.lock();
        let (until, channel) = slow.get(address)?;
        if *until > Instant::now() && !channel.is_misdirected() {
            return Some(channel.clone());
        }
        slow.remove(address);
        None
    }

    /// The channel of an address; does not wait for a connection.
    pub(crate) fn channel(&self, address: &str) -> Result<Connection, ClientError> {
        // A TLS connection is verified for one name, so two brokers that are reached at the same address cannot share it.
        let told = address;
        let address = if self.transport.is_encrypted() { told } else { self.config.reached(told) };
        let mut channels = self.channels.lock();
        if let Some(c) = channels.get(address).filter(|c| !c.is_misdirected()) {
            return Ok(c.clone());
        }
        if channels.len() >= MAX_ADDRESSES && !channels.contains_key(address) {
            return Err(ClientError::new(
                ErrorCode::Overloaded,
                format!(
                    "connect to {address}: the client already has connections to {MAX_ADDRESSES} addresses"
                ),
            ));
        }
        let channel = self.open(told, None)?;
        channels.insert(Arc::from(address), channel.clone());
        Ok(channel)
    }

    /// A new connection that is not shared.
    pub(crate) fn open(&self, told: &str, frame_bytes: Option<u32>) -> Result<Connection, ClientError> {
        let reached = self.config.reached(told);
        let mut endpoint = self.endpoint(reached)?.connect_timeout(self.config.connect_timeout);
        if let Some(bytes) = frame_bytes {
            endpoint = endpoint.max_frame_size(bytes);
        }
        let advertised = (reached != told).then(|| self.endpoint(told)).transpose()?;
        let dialer = self.transport.dialer(advertised.as_ref().and_then(|told| told.uri().host()))?;
        let (token, grace) = (self.transport.token.clone(), self.transport.grace.clone());
        Ok(Connection::new(dialer.lazy(&endpoint), self.cluster.clone(), token, grace, Trust::new(reached)))
    }

    fn endpoint(&self, address: &str) -> Result<Endpoint, ClientError> {
        let address = strip_https(address).filter(|_| self.transport.is_encrypted()).unwrap_or(address);
        net::endpoint(address).map_err(|e| ClientError::invalid(e.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn addresses_are_checked_and_channels_shared() {
        let pool = Pool::new(ClientConfig::default(), Transport::default());
        for bad in ["", "https://h:1", "http://h", "h", "a b:1"] {
            let e = pool.channel(bad).expect_err(bad);
            assert_eq!(e.code, Some(ErrorCode::InvalidArgument), "{bad}");
        }
        for good in ["127.0.0.1:7450", "http://h:1", "127.0.0.1:7450"] {
            assert!(pool.channel(good).is_ok(), "{good}");
        }
        assert_eq!(pool.channels.lock().len(), 2);
    }
}
