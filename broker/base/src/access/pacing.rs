//! Quotas for a front that makes a request wait before it is served.
//!
//! A request waits until the user's earlier debt is repaid, and its own cost delays the next one. So a request of any size
//! gets through, and requests pass in the order of their arrival.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use tidemill_types::ErrorCode;
use tokio::time::Instant;

use super::{accounts::Account, bill::Measure, principal::Principal, quota::Quota};
use crate::{
    deadline::Deadline,
    error::{RequestError, quoted},
};

/// The debt that delays nobody, as time at the quota's rate. It is short, so that work is spread evenly.
pub(super) const BURST: Duration = Duration::from_millis(20);
/// Nothing more is charged while a new request would wait longer than this.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(3);
/// How often a waiting request looks for a changed quota.
const RECHECK: Duration = Duration::from_millis(250);
/// The longest retry delay. The quota may be raised meanwhile.
const MAX_RETRY: Duration = Duration::from_secs(10);
/// The smallest credit of a stream of writes, in bytes.
const MIN_CREDIT: u64 = 64 << 10;

/// What happens to a request that would have to wait long.
#[derive(Clone, Copy, Debug)]
pub enum Patience {
    /// It is refused if the wait would pass this deadline or a few seconds.
    Until(Deadline),
    /// It waits, as a message of a stream does.
    Unlimited,
}

/// Resolves when the request may continue.
pub type Pause = BoxFuture<'static, ()>;

/// For each quota that delays a request, the total repayment at which it is the request's turn.
type Places = Vec<(Quota, f64)>;

/// The longest wait of a request with this deadline.
pub(super) fn longest_wait(deadline: Deadline) -> Duration {
    deadline.remaining().map_or(MAX_WAIT, |left| left.min(MAX_WAIT))
}

pub(super) fn tokens(rate: u64, time: Duration) -> f64 {
    rate as f64 * time.as_secs_f64()
}

fn time(tokens: f64, rate: u64) -> Duration {
    Duration::try_from_secs_f64(tokens.max(0.0) / rate as f64).unwrap_or(Duration::MAX)
}

impl Account {
    /// How long a new request would wait for `quota`.
    pub(super) fn delay(&self, quota: Quota) -> Duration {
        self.with_bucket(quota, |bucket, rate| time(bucket.used - tokens(rate, BURST), rate))
            .unwrap_or_default()
    }

    /// Charges every cost, or none if a quota would delay the request by more than `limit`.
    fn reserve(&self, costs: &[(Quota, u64)], limit: Duration) -> Result<Places, Quota> {
        if let Some((quota, _)) = costs.iter().find(|(quota, _)| self.delay(*quota) > limit) {
            return Err(*quota);
        }
        let place = |&(quota, amount): &(Quota, u64)| {
            self.with_bucket(quota, |bucket, rate| {
                let ahead = bucket.used - tokens(rate, BURST);
                bucket.used += amount as f64;
                self.usage.metrics.charged(quota, amount);
                (ahead > 0.0).then_some((quota, bucket.repaid + ahead))
            })?
        };
        Ok(costs.iter().filter_map(place).collect())
    }

    async fn reach(&self, places: Places) {
        for (quota, place) in places {
            let left = || self.with_bucket(quota, |b, rate| time((place - b.repaid).min(b.used), rate));
            while let Some(left) = left().filter(|left| !left.is_zero()) {
                self.sleep(quota, left).await;
            }
        }
    }

    /// Sleeps for `time`, or until it is time to look for a changed quota.
    pub(super) async fn sleep(&self, quota: Quota, time: Duration) {
        let began = Instant::now();
        tokio::time::sleep(time.min(RECHECK)).await;
        self.usage.metrics.throttled(quota.label(), began.elapsed());
    }

    /// Counts a refusal and returns its error.
    pub(super) fn refuse(&self, quota: Quota) -> RequestError {
        self.usage.metrics.refused(quota.label());
        let (user, rate, unit) = (quoted(self.name.as_str()), self.rate(quota), quota.unit());
        let message = format!("user {user} is over its quota of {rate} {unit} per second on this broker");
        RequestError::new(ErrorCode::QuotaExceeded, message)
            .with_retry(self.delay(quota).clamp(RECHECK, MAX_RETRY))
    }
}

impl Principal {
    /// The largest credit for a new stream of writes: a quarter of a second's quota. The client then keeps its backlog to itself.
    #[must_use]
    pub fn stream_credit(&self) -> u64 {
        self.rate(Quota::BytesIn).map_or(u64::MAX, |rate| (rate / 4).max(MIN_CREDIT))
    }

    /// Whether this broker charges its quotas, including those that it is given later.
    pub fn is_metered(&self) -> bool {
        self.metered().is_some()
    }

    /// The current limit per second, if there is one.
    pub fn rate(&self, quota: Quota) -> Option<u64> {
        self.metered().map(|account| account.rate(quota)).filter(|rate| *rate > 0)
    }

    /// Charges the `costs` of a request. Returns the pause that must come before the request is served, if any.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED` if the pause would be longer than `patience` allows. Nothing is charged then.
    pub fn pace<const N: usize>(
        &self,
        costs: &[(Quota, u64); N],
        patience: Patience,
    ) -> Result<Option<Pause>, RequestError> {
        let costs = &costs.map(|(quota, amount)| (quota, self.due(quota, Measure::Transferred, amount)));
        let Some(account) = self.limited() else { return Ok(None) };
        let limit = match patience {
            Patience::Until(deadline) => longest_wait(deadline),
            Patience::Unlimited => MAX_WAIT,
        };
        Ok(match (account.reserve(costs, limit), patience) {
            (Ok(places), _) if places.is_empty() => None,
            (Err(quota), Patience::Until(_)) => return Err(account.refuse(quota)),
            (Ok(places), Patience::Until(_)) => {
                // The request is charged, so it is served even if the quota is lowered meanwhile.
                let account = account.clone();
                Some(
                    async move { Deadline::within(limit).bound(account.reach(places)).await }
                        .map(drop)
                        .boxed(),
                )
            }
            (reserved, Patience::Unlimited) => {
                Some(persist(account.clone(), costs.to_vec(), reserved).boxed())
            }
        })
    }

    /// As [`Self::pace`], and waits for the pause.
    ///
    /// # Errors
    /// As [`Self::pace`].
    pub async fn await_turn<const N: usize>(
        &self,
        costs: &[(Quota, u64); N],
        patience: Patience,
    ) -> Result<(), RequestError> {
        if let Some(pause) = self.pace(costs, patience)? {
            pause.await;
        }
        Ok(())
    }

    /// Sleeps for `time`, and counts it as a wait for `quota`.
    pub async fn pause(&self, quota: Quota, time: Duration) {
        tokio::time::sleep(time).await;
        if let Some(account) = self.metered() {
            account.usage.metrics.throttled(quota.label(), time);
        }
    }

    /// Charges a request that must not wait. It never raises the debt to where other requests are refused.
    pub fn charge_without_wait(&self, quota: Quota, amount: u64) {
        let Some(account) = self.metered() else { return };
        let amount = self.due(quota, Measure::Transferred, amount);
        account.with_bucket(quota, |bucket, rate| {
            account.usage.metrics.charged(quota, amount);
            bucket.used = (bucket.used + amount as f64).min(tokens(rate, MAX_WAIT)).max(bucket.used);
        });
    }

    fn limited(&self) -> Option<&Arc<Account>> {
        self.metered().filter(|account| account.record().quotas != Default::default())
    }
}

/// Waits until the costs can be charged, and then for their turn.
async fn persist(account: Arc<Account>, costs: Vec<(Quota, u64)>, mut reserved: Result<Places, Quota>) {
    loop {
        match reserved {
            Ok(places) => return account.reach(places).await,
            Err(quota) => account.sleep(quota, RECHECK).await,
        }
        reserved = account.reserve(&costs, MAX_WAIT);
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tidemill_types::user::{Quotas, UserRecord};

    use super::*;
    use crate::access::{Method, test_users::user};

    const CALL: Patience = Patience::Until(Deadline::NONE);

    fn bytes_in(rate: u64) -> Quotas {
        Quotas { bytes_in_per_second: rate, ..Quotas::default() }
    }

    /// When a request of `bytes` was let through, in tenths of a second.
    async fn passes(user: &Principal, bytes: u64, patience: Patience) -> Result<u128, RequestError> {
        let began = Instant::now();
        if let Some(pause) = user.pace(&[(Quota::Requests, 1), (Quota::BytesIn, bytes)], patience)? {
            pause.await;
        }
        Ok((began.elapsed() + BURST).as_millis() / 100)
    }

    #[tokio::test(start_paused = true)]
    async fn parallel_calls_are_spread_evenly_and_the_refused_ones_cost_nothing() {
        let user = user(Method::Token, Quotas { requests_per_second: 10, ..bytes_in(1_000) }).await;
        let results = join_all((0..500).map(|_| passes(&user, 500, CALL))).await;
        assert_eq!(results[..7], [0, 5, 10, 15, 20, 25, 30].map(Ok));
        for refused in &results[7..] {
            let error = refused.as_ref().unwrap_err().details();
            assert_eq!((error.code, error.retry_after_ms), (ErrorCode::QuotaExceeded, Some(3_480)));
        }
        assert_eq!(passes(&user, 1, CALL).await, Ok(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_is_refused_at_once_if_its_deadline_would_pass() {
        let user = user(Method::Token, bytes_in(1_000)).await;
        assert_eq!(passes(&user, 1_000, CALL).await, Ok(0));
        let within = |ms| Patience::Until(Deadline::within(Duration::from_millis(ms)));
        assert!(user.pace(&[(Quota::BytesIn, 1)], within(900)).is_err());
        assert_eq!(passes(&user, 1, within(1_100)).await, Ok(10));
    }

    #[tokio::test(start_paused = true)]
    async fn streams_wait_without_adding_to_the_debt() {
        let user = user(Method::Token, bytes_in(1_000)).await;
        let streams = join_all((0..20).map(|_| passes(&user, 1_000, Patience::Unlimited)));
        let (passed, debt) = tokio::join!(streams, async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            user.metered().unwrap().delay(Quota::BytesIn)
        });
        assert!(debt <= MAX_WAIT + Duration::from_secs(1), "{debt:?}");
        let mut passed: Vec<u128> = passed.into_iter().map(Result::unwrap).collect();
        passed.sort_unstable();
        assert!(passed.iter().copied().eq((0..20).map(|second| second * 10)), "{passed:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiting_message_follows_a_changed_quota() {
        for raised in [0, 1_000_000_000] {
            let user = user(Method::Token, bytes_in(1)).await;
            assert_eq!(passes(&user, 1_000_000, Patience::Unlimited).await, Ok(0));
            let account = user.metered().unwrap();
            let (passed, ()) = tokio::join!(passes(&user, 1, Patience::Unlimited), async {
                tokio::time::sleep(Duration::from_millis(9_900)).await;
                account.update(UserRecord { quotas: bytes_in(raised), ..(**account.record()).clone() });
            });
            assert_eq!(passed, Ok(100));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_counts_as_throttled_time() {
        let user = user(Method::Token, bytes_in(1_000)).await;
        user.pause(Quota::BytesIn, Duration::from_secs(2)).await;
        let (mut registry, mut text) = (prometheus_client::registry::Registry::default(), String::new());
        user.metered().unwrap().usage.metrics.fill(&mut registry);
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        assert!(text.contains("throttled_seconds_total{quota=\"bytes_in\"} 2.0"), "{text}");
    }

    #[tokio::test(start_paused = true)]
    async fn small_requests_delay_others_but_never_lock_them_out() {
        let user = user(Method::Token, bytes_in(1_000)).await;
        (0..1_000).for_each(|_| user.charge_without_wait(Quota::BytesIn, 100));
        assert_eq!(passes(&user, 1, CALL).await, Ok(30));
    }

    #[tokio::test(start_paused = true)]
    async fn forwarded_calls_and_users_without_quotas_never_wait() {
        for user in [user(Method::Forwarded, bytes_in(1)).await, user(Method::Token, bytes_in(0)).await] {
            assert!((0..3).all(|_| user.pace(&[(Quota::BytesIn, 1 << 20)], CALL).unwrap().is_none()));
        }
    }
}
