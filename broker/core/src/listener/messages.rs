//! Quotas for a protocol whose requests and responses are streams of messages on a shared connection.
//!
//! A waiting message stays in the connection's flow-control window, which slows the client.
//! Reads wait for the quota of bytes out in the core's operations.

use std::time::Duration;

use futures::FutureExt;
use tidemill_broker_base::{
    access::{Patience, Pause, Quota},
    deadline::Deadline,
    error::RequestError,
};

use super::{Meter, meter::SMALL, window::Window};

/// The longest wait of a message for which its connection's window has no room.
const CROWDED_WAIT: Duration = Duration::from_millis(100);

/// Charges the messages of one request.
pub struct MessageMeter {
    meter: Meter,
    /// For the next message.
    patience: Patience,
    window: Window,
    /// The bytes that the client may send after a waiting message.
    backlog: u64,
}

impl MessageMeter {
    pub(super) fn new(meter: Meter, deadline: Deadline, window: Window) -> Self {
        let traffic = meter.traffic;
        let patience = if traffic.streams { Patience::Unlimited } else { Patience::Until(deadline) };
        let backlog = if traffic.streams && traffic.writes { meter.principal.stream_credit() } else { 0 };
        Self { meter, patience, window, backlog }
    }

    /// Charges the next message. Returns the pause that must come before it is read, if any.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`.
    pub fn charge(&mut self, bytes: u64) -> Result<Option<Pause>, RequestError> {
        let patience = std::mem::replace(&mut self.patience, Patience::Unlimited);
        let Meter { principal, traffic } = &self.meter;
        if (!traffic.writes && bytes <= SMALL) || principal.rate(Quota::BytesIn).is_none() {
            let pause = principal.pace(&[(Quota::Requests, 1)], patience)?;
            principal.charge_without_wait(Quota::BytesIn, bytes);
            return Ok(pause);
        }
        let share = self.window.share(bytes.max(self.backlog));
        let patience = match (&share, patience) {
            (Some(_), _) => patience,
            (None, Patience::Until(deadline)) => Patience::Until(deadline.at_most(CROWDED_WAIT)),
            (None, Patience::Unlimited) => Patience::Until(Deadline::within(CROWDED_WAIT)),
        };
        let pause = principal.pace(&[(Quota::Requests, 1), (Quota::BytesIn, bytes)], patience)?;
        Ok(pause.map(|pause| pause.map(move |()| drop(share)).boxed()))
    }
}

impl Meter {
    /// Charges a part of a response. Returns the pause before a large one that the core has not paced.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED`.
    pub fn charge_response_part(&self, bytes: u64) -> Result<Option<Pause>, RequestError> {
        if self.traffic.reads {
            self.principal.charge(Quota::BytesOut, bytes);
        } else if self.traffic.writes || bytes <= SMALL {
            self.principal.charge_without_wait(Quota::BytesOut, bytes);
        } else {
            // The request has been carried out, so it is too late to refuse it.
            return self.principal.pace(&[(Quota::BytesOut, bytes)], Patience::Unlimited);
        }
        Ok(None)
    }
}
