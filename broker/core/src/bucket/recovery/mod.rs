//! Recovery points (`docs/protocol/recovery.md`, whose rules are named C1 to C5 here). The live broker with the lowest ID takes
//! them on schedule, and any broker takes one on request.
//!
//! ```text
//! schedule ──> cut ──> steps, on every broker
//!     └──────> save ──> the bucket
//! ```

mod cut;
mod save;
pub(crate) mod schedule;
mod steps;

use std::{sync::Arc, time::Duration};

use tidemill_broker_base::{deadline::Deadline, error::RequestError};
use tidemill_broker_queues::Machines;
use tidemill_broker_topics::transactions::Transactions;
use tidemill_types::ErrorCode;
use tokio::sync::watch;

use super::{Bucket, Offload};

/// How long a request without a deadline waits for its recovery point.
const DEFAULT_WAIT: Duration = Duration::from_secs(60);

/// Takes the consistent points that a restore returns to.
pub struct Recovery {
    pub(super) offload: Arc<Offload>,
    pub(super) queues: Arc<Machines>,
    transactions: Arc<Transactions>,
}

impl Recovery {
    pub(crate) fn new(offload: Arc<Offload>, transactions: Arc<Transactions>, queues: Arc<Machines>) -> Self {
        Self { offload, queues, transactions }
    }
}

/// Counts the requests for a recovery point on this broker.
#[derive(Default)]
pub(super) struct Requests {
    made: watch::Sender<u64>,
    ended: watch::Sender<Ended>,
}

/// The last recovery point that was saved or given up.
#[derive(Clone, Copy, Default)]
struct Ended {
    /// The requests that were made before it was begun.
    requests: u64,
    is_saved: bool,
}

impl Bucket {
    /// Returns once the bucket has a recovery point that was begun after the call. A retry needs yet another one, so this waits
    /// for as long as the deadline allows.
    pub(super) async fn request_point(&self, deadline: Deadline) -> Result<(), RequestError> {
        let mut number = 0;
        self.point_requests.made.send_modify(|made| {
            *made += 1;
            number = *made;
        });
        // Leaves time to respond with the reason.
        let wait = deadline.remaining().map_or(DEFAULT_WAIT, |left| left * 3 / 4);
        let mut ended = self.point_requests.ended.subscribe();
        let waiting = async { ended.wait_for(|e| e.requests >= number).await.is_ok_and(|e| e.is_saved) };
        if matches!(tokio::time::timeout(wait, waiting).await, Ok(true)) {
            return Ok(());
        }
        let why = self.health.lock().recovery.held_back_by();
        Err(RequestError::new(ErrorCode::NotReady, format!("the recovery point is not saved yet: {why}")))
    }
}
