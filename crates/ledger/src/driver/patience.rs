//! Decides when to stop waiting for a bookie.
//!
//! A request that waits behind others is not lost, and sending it again would only lengthen the queue. So it is given up only when the
//! bookie has stopped responding to all requests. The transport notices a dead or frozen bookie sooner, and fails the request.

use std::{collections::HashMap, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_types::BookieId;
use tokio::time::{Instant, timeout_at};

use super::shared::Shared;

/// The longest wait for one request while the bookie responds to others, as when one of its disks hangs.
const MAX_WAIT: Duration = Duration::from_mins(5);

/// The responses that show progress.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Evidence {
    Any,
    /// A bookie whose syncs hang still responds to reads.
    Synced,
}

/// When each bookie last responded to a read, a fence or a recovery add.
#[derive(Default)]
pub(crate) struct LastResponses(Mutex<HashMap<(BookieId, Evidence), Instant>>);

impl LastResponses {
    pub(super) fn retain(&self, is_needed: impl Fn(BookieId) -> bool) {
        self.0.lock().retain(|(bookie, _), _| is_needed(*bookie));
    }
}

impl Shared {
    /// The response to `call`, or `None` if `bookie` has been silent for [`super::LedgerConfig::silence_timeout`].
    pub(super) fn response<T>(
        &self,
        bookie: BookieId,
        call: BoxFuture<'static, T>,
    ) -> impl Future<Output = Option<T>> {
        self.wait_for(bookie, Evidence::Any, call)
    }

    /// The same for a call that needs a sync. Only responses to other such calls extend its wait.
    pub(super) fn synced_response<T>(
        &self,
        bookie: BookieId,
        call: BoxFuture<'static, T>,
    ) -> impl Future<Output = Option<T>> {
        self.wait_for(bookie, Evidence::Synced, call)
    }

    async fn wait_for<T>(
        &self,
        bookie: BookieId,
        evidence: Evidence,
        mut call: BoxFuture<'static, T>,
    ) -> Option<T> {
        let start = Instant::now();
        let mut heard = start;
        loop {
            if let Ok(response) = timeout_at(heard + self.config.silence_timeout, &mut call).await {
                let now = Instant::now();
                self.last_responses
                    .0
                    .lock()
                    .extend([((bookie, Evidence::Any), now), ((bookie, evidence), now)]);
                return Some(response);
            }
            let latest = self.last_responses.0.lock().get(&(bookie, evidence)).copied();
            heard = latest.filter(|latest| *latest > heard && start.elapsed() < MAX_WAIT)?;
        }
    }
}
