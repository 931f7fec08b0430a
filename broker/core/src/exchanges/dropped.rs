//! Counts and logs the copies that full queues refuse, when their publisher does not tell its client.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_types::exchange::Destination;
use tokio::time::Instant;

use super::Exchanges;
use crate::{error::RequestError, queues::sends::copies::Target};

/// A destination is logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// When each destination was last logged.
#[derive(Default)]
pub(super) struct DropLog(Mutex<BTreeMap<Destination, Instant>>);

impl DropLog {
    fn is_due(&self, destination: &Destination) -> bool {
        let mut logged = self.0.lock();
        if logged.get(destination).is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            return false;
        }
        logged.retain(|_, at| at.elapsed() < LOG_INTERVAL);
        logged.insert(destination.clone(), Instant::now());
        true
    }
}

impl Exchanges {
    /// `error` names the full queue.
    pub(super) fn note_dropped(&self, target: &Target, error: &RequestError) {
        self.node.metrics().exchanges.dropped.inc_by(target.destinations() as u64);
        if self.drop_log.is_due(target.destination()) {
            tracing::warn!(%error, "a full queue does not get published messages, and their publisher is not told");
        }
    }
}
