//! Charges the bytes of an admitted request and of its response.
//!
//! The usage belongs to the user, so a client gains nothing by ignoring a pause or by opening more connections.

use std::time::Duration;

use tidemill_broker_base::access::{Principal, Quota};

use super::Traffic;

/// The longest pause that a client is told, and after which its quota is read again.
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// A request or response up to this size never waits for a quota of bytes, unless it carries records.
pub(super) const SMALL: u64 = 64 << 10;

/// Charges one request to its user's quotas.
#[derive(Clone, Debug)]
pub struct Meter {
    pub(super) principal: Principal,
    pub(super) traffic: Traffic,
}

impl Meter {
    pub(super) fn new(principal: Principal, traffic: Traffic) -> Self {
        Self { principal, traffic }
    }

    /// Who is charged.
    #[must_use]
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Whether this broker charges the caller at all. It does not charge roles, or requests that another broker has charged.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.principal.is_metered()
    }

    /// Charges a body that was read after the request was admitted.
    pub fn charge_body(&self, bytes: usize) {
        self.principal.charge(Quota::BytesIn, bytes as u64);
    }

    /// Charges a response, and returns how long the client should pause before its next request.
    pub fn charge_response(&self, bytes: usize) -> Duration {
        let out = self.principal.charge(Quota::BytesOut, bytes as u64);
        let of_bytes = match self.traffic {
            Traffic { writes: true, .. } => self.debt(Quota::BytesIn),
            Traffic { reads: true, .. } => out,
            _ => Duration::ZERO,
        };
        of_bytes.max(self.debt(Quota::Requests)).min(MAX_PAUSE)
    }

    /// How many bytes of records a response may have: `None` while the user is over its quota, and else those of one second.
    #[must_use]
    pub fn record_allowance(&self) -> Option<u64> {
        self.debt(Quota::BytesOut).is_zero().then(|| self.principal.rate(Quota::BytesOut).unwrap_or(u64::MAX))
    }

    /// Waits until the user is within its quota of bytes out, for a front that pushes records. It is safe to cancel.
    pub async fn output_turn(&self) {
        self.pause(Quota::BytesOut, Duration::MAX).await;
    }

    /// Waits until a request of `bytes` may be read, and charges it. Its body is not read yet, so it holds no memory.
    pub(super) async fn delay(&self, bytes: usize) {
        // A request waits only for those that came before it, so a user's connections take turns.
        let turn = self.debt(Quota::Requests);
        self.principal.charge(Quota::Requests, 1);
        self.pause(Quota::Requests, turn).await;
        if self.traffic.reads {
            // If that is not enough, the response has no records.
            self.pause(Quota::BytesOut, MAX_PAUSE).await;
        }
        if self.traffic.writes || bytes as u64 > SMALL {
            self.pause(Quota::BytesIn, Duration::MAX).await;
        }
        self.charge_body(bytes);
    }

    /// The time until the user is within `quota` again.
    fn debt(&self, quota: Quota) -> Duration {
        self.principal.charge(quota, 0)
    }

    /// Waits until the user is within `quota`, but no longer than `limit`.
    async fn pause(&self, quota: Quota, mut limit: Duration) {
        while !limit.is_zero() {
            let pause = self.debt(quota).min(limit).min(MAX_PAUSE);
            if pause.is_zero() {
                return;
            }
            self.principal.pause(quota, pause).await;
            limit -= pause;
        }
    }
}
