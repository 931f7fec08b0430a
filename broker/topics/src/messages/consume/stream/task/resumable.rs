//! What a stream does so that its member can outlive it.

use std::time::Duration;

use bytes::Bytes;
use tidemill_broker_base::{api::Delivered, error::RequestError};
use tidemill_group::Hold;
use tokio::sync::mpsc;

use super::StreamTask;
use crate::messages::consume::stream::{
    Demand, End,
    resumption::{ResumeToken, encode},
};

/// How long a member whose connection has closed waits for its client. A proxy's cut looks like a crash.
const DISCONNECT_HOLD: Duration = Duration::from_secs(1);
/// A confirmation that could not be sent within this time is dropped. The client relies on one for 5 seconds, and the session lasts 6.
const CONFIRMATION_AGE: Duration = Duration::from_millis(500);
/// A client that takes no response for this long is slow, but connected.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl StreamTask {
    /// Whether the stream has assignments of an earlier one, about which the coordinator has yet to decide.
    pub(super) fn is_resuming(&self) -> bool {
        self.options.is_resumable
            && self.membership.assignment.is_none()
            && self.assignments.slots().next().is_some()
    }

    /// The token, if it differs from the one that the client has.
    pub(super) fn take_token(&mut self) -> Result<Bytes, RequestError> {
        let key = self.membership.resume_key;
        match self.membership.assignment.as_ref().filter(|_| self.options.is_resumable) {
            Some(a) if self.sent_token.replace(key) != Some(key) => {
                encode(&ResumeToken { member: a.member.to_string(), key, unused: [0; 2] })
            }
            _ => Ok(Bytes::new()),
        }
    }

    pub(super) fn take_confirmation(&mut self) -> bool {
        self.membership.confirmed_at.take().is_some_and(|at| at.elapsed() < CONFIRMATION_AGE)
    }

    /// How the stream has ended, given that its requests have. They also end like that if the client has cancelled the stream, but
    /// the front then takes no further response.
    pub(super) async fn end_of_requests(&mut self, demands: &mut mpsc::Receiver<Demand>) -> End {
        if !self.options.is_resumable || !self.assignments.is_busy() {
            return End::Closed;
        }
        let is_taken = async {
            let demand = match self.demand.take() {
                Some(demand) => demand,
                None => demands.recv().await?,
            };
            demand.send(Delivered::default()).ok()?;
            demands.recv().await
        };
        match tokio::time::timeout(PROBE_TIMEOUT, is_taken).await {
            Ok(None) => End::Disconnected,
            Ok(demand @ Some(_)) => {
                // A transform has a last response.
                self.demand = demand;
                End::Closed
            }
            Err(_) => End::Closed,
        }
    }

    /// How the member waits to be resumed if it has unfinished work. `None` if its client will not resume it.
    pub(in crate::messages::consume::stream) fn hold(&self, end: &End) -> Option<Hold> {
        let (time, crashes) = match end {
            _ if !self.options.is_resumable => return None,
            End::Closed => return None,
            End::Failed(error) if !error.code().retryable() => return None,
            End::Failed(_) => (self.options.consume.revoke_timeout.max(DISCONNECT_HOLD), Vec::new()),
            End::Disconnected if self.options.dead_letter_topic.is_none() => (DISCONNECT_HOLD, Vec::new()),
            End::Disconnected => (DISCONNECT_HOLD, self.assignments.crashes()),
        };
        Some(Hold { ms: u32::try_from(time.as_millis()).unwrap_or(u32::MAX), crashes })
    }

    pub(in crate::messages::consume::stream) fn is_busy(&self) -> bool {
        self.assignments.is_busy()
    }
}
