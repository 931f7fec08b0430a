//! Quotas. The listener layer reports what a user has used, and slows the client by the delay that it gets back.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::ErrorCode;
use tokio::time::Instant;

use super::{
    accounts::Account,
    metrics::AccessMetrics,
    principal::{Kind, Method, Principal},
    read_turn::Reads,
};
use crate::error::{RequestError, quoted};

/// A rate that is limited per user and broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quota {
    /// Bytes of requests, or of the records that they write.
    BytesIn,
    /// Bytes of responses, or of the records that are read for them.
    BytesOut,
    /// Requests.
    Requests,
}

impl Quota {
    /// Its name in metrics.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::BytesIn => "bytes_in",
            Self::BytesOut => "bytes_out",
            Self::Requests => "requests",
        }
    }

    /// What it counts, for people.
    pub(super) fn unit(self) -> &'static str {
        match self {
            Self::BytesIn => "bytes in",
            Self::BytesOut => "bytes out",
            Self::Requests => "requests",
        }
    }
}

/// A token bucket that can go into debt, so that a request larger than the burst is slowed and not refused.
#[derive(Default)]
pub(super) struct Bucket {
    /// Tokens taken and not yet refilled.
    pub(super) used: f64,
    /// Tokens refilled or given back so far.
    pub(super) repaid: f64,
    updated: Option<Instant>,
}

impl Bucket {
    fn refill(&mut self, rate: u64) {
        let now = Instant::now();
        let elapsed = self.updated.replace(now).map_or(0.0, |at| (now - at).as_secs_f64());
        self.repay(elapsed * rate as f64);
    }

    pub(super) fn repay(&mut self, tokens: f64) {
        let tokens = tokens.min(self.used);
        self.used -= tokens;
        self.repaid += tokens;
    }

    /// Takes `amount` from a bucket that holds one second of `rate`. Returns the time until it is out of debt.
    fn take(&mut self, amount: u64, rate: u64) -> Duration {
        self.refill(rate);
        self.used += amount as f64;
        Duration::try_from_secs_f64((self.used / rate as f64 - 1.0).max(0.0)).unwrap_or(Duration::MAX)
    }

    /// Takes one token unless the bucket is empty.
    pub(super) fn try_take(&mut self, rate: u64, burst: u64) -> bool {
        self.refill(rate);
        let has_room = self.used + 1.0 <= burst as f64;
        self.used += f64::from(u8::from(has_room));
        has_room
    }
}

/// What one user currently uses of this broker.
pub(super) struct Usage {
    buckets: [Mutex<Bucket>; 3],
    connections: AtomicU64,
    /// Renewed connections that still serve their old requests. They have a second quota of the same size.
    renewed_connections: AtomicU64,
    pub(super) reads: Reads,
    pub(super) metrics: AccessMetrics,
}

impl Usage {
    pub(super) fn new(metrics: &AccessMetrics) -> Self {
        let (buckets, connections, renewed_connections, reads) = Default::default();
        Self { buckets, connections, renewed_connections, reads, metrics: metrics.clone() }
    }

    fn connections(&self, is_renewed: bool) -> &AtomicU64 {
        if is_renewed { &self.renewed_connections } else { &self.connections }
    }
}

impl Account {
    /// The limit per second, or 0 for none.
    pub(super) fn rate(&self, quota: Quota) -> u64 {
        let quotas = self.record().quotas;
        match quota {
            Quota::BytesIn => quotas.bytes_in_per_second,
            Quota::BytesOut => quotas.bytes_out_per_second,
            Quota::Requests => quotas.requests_per_second,
        }
    }

    /// Calls `f` with the refilled bucket and the rate. Returns `None` if the user has no such quota.
    pub(super) fn with_bucket<T>(&self, quota: Quota, f: impl FnOnce(&mut Bucket, u64) -> T) -> Option<T> {
        let rate = Some(self.rate(quota)).filter(|rate| *rate > 0)?;
        let mut bucket = self.usage.buckets[quota as usize].lock();
        bucket.refill(rate);
        Some(f(&mut bucket, rate))
    }

    /// Takes `amount` from the bucket of `quota`. Returns the time until the user is within that quota again.
    pub(super) fn take(&self, quota: Quota, amount: u64) -> Duration {
        let rate = self.rate(quota);
        if rate == 0 {
            return Duration::ZERO;
        }
        self.usage.metrics.charged(quota, amount);
        self.usage.buckets[quota as usize].lock().take(amount, rate)
    }
}

/// Counts as one connection of a user until it is dropped.
pub struct ConnectionPermit {
    account: Option<Arc<Account>>,
    is_renewed: bool,
}

impl ConnectionPermit {
    /// `None` if the user has as many connections of this kind as its quota allows.
    fn take(account: Option<&Arc<Account>>, is_renewed: bool) -> Option<Self> {
        if let Some(account) = account {
            let limit = account.record().quotas.connections;
            let has_room = |open: u64| (limit == 0 || open < limit).then_some(open + 1);
            let open = account.usage.connections(is_renewed);
            open.try_update(Ordering::Relaxed, Ordering::Relaxed, has_room).ok()?;
        }
        Some(Self { account: account.cloned(), is_renewed })
    }

    /// A permit to replace this one when its connection is renewed, which leaves room for the successor. `None` if the user has
    /// too many renewed connections.
    pub fn renewed(&self) -> Option<Self> {
        Self::take(self.account.as_ref(), true)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        if let Some(account) = &self.account {
            account.usage.connections(self.is_renewed).fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Principal {
    pub(super) fn metered(&self) -> Option<&Arc<Account>> {
        match &self.0 {
            Kind::User(caller) if caller.method != Method::Forwarded => Some(&caller.account),
            _ => None,
        }
    }

    /// Counts a new connection of the user.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED` if it has as many as its quota allows.
    pub fn connect(&self) -> Result<ConnectionPermit, RequestError> {
        let Some(account) = self.metered() else {
            return Ok(ConnectionPermit { account: None, is_renewed: false });
        };
        ConnectionPermit::take(Some(account), false).ok_or_else(|| {
            account.usage.metrics.refused("connections");
            let (user, limit) = (quoted(self.name()), account.record().quotas.connections);
            let why = format!("user {user} has reached its quota of {limit} connections to this broker");
            RequestError::new(ErrorCode::QuotaExceeded, why)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_bucket_allows_one_second_at_once_and_then_the_rate() {
        let mut bucket = Bucket::default();
        assert_eq!(bucket.take(100, 100), Duration::ZERO);
        assert_eq!(bucket.take(250, 100), Duration::from_millis(2_500));
        tokio::time::advance(Duration::from_secs(2)).await;
        assert_eq!(bucket.take(0, 100), Duration::from_millis(500));
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!(bucket.take(200, 100), Duration::from_secs(1));
    }
}
