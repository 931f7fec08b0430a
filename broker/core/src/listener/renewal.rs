//! Asks clients to reconnect after a broker was added, because a load balancer only spreads new connections.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_runtime::retry::random_delay;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Session;

/// Streams end this long after the client was asked to reconnect, so that it does not open their successors on this connection.
const STREAM_DELAY: Duration = Duration::from_millis(500);

/// Which brokers can serve a connection's requests. A later variant overrides an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Affinity {
    /// Its requests do not tell, and do not amount to a load that is worth moving.
    Unknown,
    /// Any broker can, so the connection is renewed when one is added.
    AnyBroker,
    /// The client has chosen this broker, and would only come back.
    ThisBroker,
}

impl Session {
    /// Notes what a request shows about the connection.
    pub fn note_affinity(&self, affinity: Affinity) {
        // Nearly every request repeats what is known, and reading takes no exclusive lock.
        if *self.affinity.borrow() < affinity {
            self.affinity.send_modify(|known| *known = affinity.max(*known));
        }
    }

    /// Cancels `go_away` at a random time after another broker has become live, and then ends the streams that allow it. The
    /// front must ask its client for a new connection then, and continue to serve the requests that it has.
    ///
    /// It resolves once that is done, or if the connection will never be renewed.
    pub fn renew<'a>(&'a self, go_away: &'a CancellationToken) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let slot = &self.listener().slot;
            let is_newer = |live_since: &Option<Instant>| *live_since > Some(self.client.opened());
            let (mut affinity, mut newest) = (self.affinity.subscribe(), slot.newest_broker().subscribe());
            if affinity.wait_for(|affinity| *affinity != Affinity::Unknown).await.is_err() {
                return;
            }
            while newest.wait_for(is_newer).await.is_ok() {
                let period = slot.peek().and_then(|broker| broker.node().config().connection_renewal());
                let Some(period) = period else { return };
                sleep(random_delay(period / 10, period)).await;
                if *affinity.borrow() == Affinity::ThisBroker || go_away.is_cancelled() {
                    return;
                }
                let is_still_live = is_newer(&newest.borrow());
                if is_still_live && self.make_room_for_successor() {
                    self.listener().renewed_connections.inc();
                    tracing::debug!(remote = ?self.info().remote_addr, "renewing a connection");
                    go_away.cancel();
                    sleep(STREAM_DELAY).await;
                    return self.client.renewed.cancel();
                }
            }
        })
    }
}
