//! The connections to other brokers, and which of them are reached through a relay.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use parking_lot::Mutex;
use tidemill_broker_core::RequestError;
use tidemill_runtime::net;
use tidemill_types::{ErrorCode, role::Role};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

/// A cache of addresses is cleared when it grows beyond this many.
const MAX_ADDRESSES: usize = 1_000;
/// A connection takes no further request while this many run on it. That is half of the streams that a broker allows, because
/// the polls of idle consumers run for minutes, and must not make other requests wait for a stream.
const MAX_REQUESTS: usize = 512;

pub(crate) fn unreachable(address: &str, why: impl std::fmt::Display) -> RequestError {
    RequestError::new(ErrorCode::NoOwner, format!("cannot reach the broker at {address}: {why}"))
}

/// The connections to each other broker, opened when they are needed.
#[derive(Default)]
pub(crate) struct Channels(Mutex<HashMap<String, Vec<Arc<Channel>>>>);

impl Channels {
    /// A request counts as running until the result is dropped.
    pub(crate) fn get(&self, address: &str) -> Result<Arc<Channel>, RequestError> {
        let mut channels = self.0.lock();
        let mut open = channels.get(address).into_iter().flatten();
        if let Some(channel) = open.find(|channel| Arc::strong_count(channel) <= MAX_REQUESTS) {
            return Ok(channel.clone());
        }
        let endpoint = net::endpoint(address).map_err(|e| unreachable(address, e))?;
        let channel = Arc::new(net::Dialer::to(Role::Broker).lazy(&endpoint));
        if channels.len() >= MAX_ADDRESSES {
            channels.clear();
        }
        channels.entry(address.to_owned()).or_default().push(channel.clone());
        Ok(channel)
    }

    /// The next request opens a new connection, and so resolves the address again.
    pub(crate) fn forget(&self, address: &str) {
        self.0.lock().remove(address);
    }
}

/// The way to one broker.
#[derive(Clone, Default)]
pub(crate) struct Route {
    pub(crate) relay: Option<String>,
    /// Cancelled when a relay replaces this route. A channel makes one attempt to connect for each waiting request in turn, so
    /// those requests would otherwise wait until their deadlines.
    pub(crate) abandoned: CancellationToken,
}

/// The route to each other broker, and those that have failed.
#[derive(Default)]
pub(crate) struct Routes {
    current: Mutex<HashMap<String, Route>>,
    failed: Mutex<BTreeSet<String>>,
    failures: watch::Sender<()>,
}

impl Routes {
    pub(crate) fn get(&self, address: &str) -> Route {
        let mut routes = self.current.lock();
        if let Some(route) = routes.get(address) {
            return route.clone();
        }
        if routes.len() >= MAX_ADDRESSES {
            routes.retain(|_, route| route.relay.is_some());
        }
        routes.entry(address.to_owned()).or_default().clone()
    }

    pub(crate) fn set_relay(&self, address: &str, relay: Option<&str>) {
        let route = Route { relay: relay.map(str::to_owned), ..Route::default() };
        let old = self.current.lock().insert(address.to_owned(), route);
        // A relay that is no longer needed finishes its requests.
        if let Some(old) = old.filter(|_| relay.is_some()) {
            old.abandoned.cancel();
        }
    }

    pub(crate) fn note_failure(&self, address: &str) {
        if self.failed.lock().insert(address.to_owned()) {
            self.failures.send_replace(());
        }
    }

    pub(crate) fn failures(&self) -> watch::Receiver<()> {
        self.failures.subscribe()
    }

    pub(crate) fn take_failed(&self) -> Vec<String> {
        std::mem::take(&mut *self.failed.lock()).into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_second_connection_is_used_only_while_the_first_is_busy() {
        let channels = Channels::default();
        let get = || channels.get("127.0.0.1:1").unwrap();
        let mut running: Vec<_> = (0..MAX_REQUESTS).map(|_| get()).collect();
        assert!(running.iter().all(|channel| Arc::ptr_eq(channel, &running[0])));
        assert!(!Arc::ptr_eq(&get(), &running[0]));
        running.pop();
        assert!(Arc::ptr_eq(&get(), &running[0]));
    }

    #[test]
    fn only_a_new_relay_ends_the_requests_on_the_old_route() {
        let routes = Routes::default();
        let (direct, other) = (routes.get("b:1"), routes.get("c:1"));
        routes.set_relay("b:1", Some("c:1"));
        let relayed = routes.get("b:1");
        routes.set_relay("b:1", None);
        assert_eq!(
            [&direct, &other, &relayed].map(|route| route.abandoned.is_cancelled()),
            [true, false, false]
        );
        assert_eq!((relayed.relay.as_deref(), routes.get("b:1").relay), (Some("c:1"), None));
    }
}
