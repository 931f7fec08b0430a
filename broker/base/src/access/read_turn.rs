//! The quota of bytes out for reads, whose size is known only afterwards.
//!
//! A read waits until the user's debt is repaid, holding no memory meanwhile. Then it takes a small piece and is charged for it.

use std::{sync::Arc, time::Duration};

use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use super::{
    RequestContext,
    accounts::Account,
    pacing::{BURST, MAX_WAIT, Patience, longest_wait, tokens},
    principal::Principal,
    quota::Quota,
};
use crate::{deadline::Deadline, error::RequestError};

/// One read takes at most this part of a second's quota, unless its first batch or message is larger.
const READS_PER_SECOND: u64 = 25;
/// The smallest limit for one read, in bytes.
const MIN_READ: u64 = 16 << 10;
/// Reads of one user that are running and not charged yet.
const PARALLEL_READS: usize = 8;
/// A long poll that has not returned after this long is taken to be idle, and gives up its turn.
const IDLE_AFTER: Duration = Duration::from_millis(10);

/// The reads of one user.
pub(super) struct Reads {
    /// Held by the first read in the line.
    line: Mutex<()>,
    running: Arc<Semaphore>,
}

impl Default for Reads {
    fn default() -> Self {
        Self { line: Mutex::new(()), running: Arc::new(Semaphore::new(PARALLEL_READS)) }
    }
}

/// The right to read once. Charge the read with [`Principal::charge_read`] before dropping it.
#[derive(Default)]
pub struct ReadTurn(Option<Held>);

struct Held {
    account: Arc<Account>,
    /// Debt that keeps the next read waiting until this one is charged.
    deposit: f64,
    _running: Option<OwnedSemaphorePermit>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.account.with_bucket(Quota::BytesOut, |bucket, _| bucket.repay(self.deposit));
    }
}

impl ReadTurn {
    /// Waits for the turn of the request's user.
    ///
    /// # Errors
    /// `QUOTA_EXCEEDED` if that takes longer than `patience` allows, or `DEADLINE_EXCEEDED`.
    pub async fn wait(ctx: &RequestContext, patience: Patience) -> Result<Self, RequestError> {
        let Some(account) = ctx.principal.metered().filter(|account| account.rate(Quota::BytesOut) > 0)
        else {
            return Ok(Self(None));
        };
        let turn = || Box::pin(Self::take(account));
        let Patience::Until(deadline) = patience else {
            return ctx.deadline.bound(turn()).await.map_err(|_| RequestError::deadline());
        };
        let limit = longest_wait(deadline);
        if account.delay(Quota::BytesOut) <= limit
            && let Ok(turn) = Deadline::within(limit).bound(turn()).await
        {
            return Ok(turn);
        }
        account.with_bucket(Quota::Requests, |bucket, _| bucket.repay(1.0));
        Err(account.refuse(Quota::BytesOut))
    }

    async fn take(account: &Arc<Account>) -> Self {
        let reads = &account.usage.reads;
        let _first = reads.line.lock().await;
        // The semaphore is never closed.
        let running = reads.running.clone().acquire_owned().await.ok();
        while let Some(delay) = Some(account.delay(Quota::BytesOut)).filter(|delay| !delay.is_zero()) {
            account.sleep(Quota::BytesOut, delay).await;
        }
        // Far below the quota there is no deposit, or idle long polls would delay each other.
        let deposit = account.with_bucket(Quota::BytesOut, |bucket, rate| {
            let is_near = bucket.used > tokens(rate, BURST / 2);
            let deposit = if is_near { (rate / READS_PER_SECOND) as f64 } else { 0.0 };
            bucket.used += deposit;
            deposit
        });
        Self(Some(Held { account: account.clone(), deposit: deposit.unwrap_or(0.0), _running: running }))
    }

    /// Runs a read that may be a long poll.
    pub async fn long_poll<T>(&mut self, read: impl Future<Output = T>) -> T {
        let mut read = Box::pin(read);
        if self.0.is_some() {
            if let Ok(found) = tokio::time::timeout(IDLE_AFTER, &mut read).await {
                return found;
            }
            self.0 = None;
        }
        read.await
    }
}

impl Principal {
    /// The size limit of a read that asks for `max_bytes`.
    pub fn read_limit(&self, max_bytes: u32) -> u32 {
        let piece = self.rate(Quota::BytesOut).map(|rate| (rate / READS_PER_SECOND).max(MIN_READ));
        piece.and_then(|piece| u32::try_from(piece).ok()).map_or(max_bytes, |piece| piece.min(max_bytes))
    }

    /// Whether other reads have run up so much debt that the result of a long poll should be dropped and read again.
    pub fn is_overdrawn(&self) -> bool {
        self.metered().is_some_and(|account| account.delay(Quota::BytesOut) > MAX_WAIT)
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tidemill_types::{ErrorCode, user::Quotas};
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::access::{ListenerName, Method, test_users::user};

    async fn reader() -> RequestContext {
        let principal =
            user(Method::Token, Quotas { bytes_out_per_second: 1_000, ..Quotas::default() }).await;
        RequestContext { principal, ..RequestContext::anonymous(ListenerName::PRIMARY, Deadline::NONE) }
    }

    #[tokio::test(start_paused = true)]
    async fn however_many_reads_wait_few_run_before_they_are_charged() {
        let ctx = reader().await;
        let read = || async {
            let _turn = ReadTurn::wait(&ctx, Patience::Until(Deadline::NONE)).await?;
            sleep(Duration::from_millis(100)).await;
            ctx.principal.charge_read(1_000);
            Ok::<_, RequestError>(())
        };
        let results = join_all((0..500).map(|_| read())).await;
        let refused =
            results.iter().filter(|r| r.as_ref().is_err_and(|e| e.code() == ErrorCode::QuotaExceeded));
        assert_eq!(refused.count(), 500 - PARALLEL_READS);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_reads_at_the_rate_and_pays_for_each_byte_once() {
        let (ctx, began) = (reader().await, Instant::now());
        for _ in 0..6 {
            let _turn = ReadTurn::wait(&ctx, Patience::Unlimited).await.unwrap();
            ctx.principal.charge_read(4_000);
            ctx.principal.charge(Quota::BytesOut, 5_000);
        }
        assert_eq!(began.elapsed().as_secs_f64().round(), 25.0);
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_long_poll_gives_up_its_turn() {
        let (ctx, began) = (reader().await, Instant::now());
        let poll = || async {
            let mut turn = ReadTurn::wait(&ctx, Patience::Until(Deadline::NONE)).await.unwrap();
            turn.long_poll(sleep(Duration::from_secs(20))).await;
        };
        join_all((0..100).map(|_| poll())).await;
        assert_eq!(began.elapsed().as_secs(), 20);
    }
}
