//! The loop that retries a request to an owner, and decides whether its caller learns "not written" or "outcome unknown".

use std::time::Duration;

use tidemill_runtime::retry::Backoff;
use tidemill_types::{ErrorCode, Subcode};
use tokio_util::sync::CancellationToken;

use crate::{access::RequestContext, deadline::Deadline, error::RequestError};

/// Short, because a failover often takes less than a second.
pub const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

/// The longest that a request is retried.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// Retries stop this long before the caller's deadline, so that it still receives the results.
const RESPONSE_MARGIN: Duration = Duration::from_millis(250);

/// The context in which a request is retried.
pub fn with_retry_deadline(ctx: &RequestContext) -> RequestContext {
    let time = ctx
        .deadline
        .remaining()
        .map_or(RETRY_FOR, |left| left.saturating_sub(RESPONSE_MARGIN.min(left / 10)));
    ctx.with_deadline(Deadline::within(time.min(RETRY_FOR)))
}

/// Whether a request that failed with this error may have taken effect.
pub fn leaves_doubt(error: &RequestError) -> bool {
    matches!(error.code(), ErrorCode::OutcomeUnknown | ErrorCode::DeadlineExceeded)
}

/// One try of a request. A closure that takes `in_doubt` is enough for most requests.
pub trait Attempt: Send {
    /// The result of a successful attempt.
    type Output: Send;

    /// `in_doubt` says whether an earlier attempt may have taken effect.
    fn attempt(&mut self, in_doubt: bool) -> impl Future<Output = Result<Self::Output, RequestError>> + Send;

    /// Whether another attempt can succeed after this error.
    fn can_retry(&self, error: &RequestError, _in_doubt: bool) -> bool {
        error.code().retryable()
    }

    /// Whether nobody waits for the result any more.
    fn is_abandoned(&self) -> bool {
        false
    }

    /// Called before the pause that follows a failed attempt.
    fn prepare_retry(&mut self, _error: &RequestError) {}
}

impl<T, R, F> Attempt for F
where
    T: Send,
    R: Future<Output = Result<T, RequestError>> + Send,
    F: FnMut(bool) -> R + Send,
{
    type Output = T;

    fn attempt(&mut self, in_doubt: bool) -> impl Future<Output = Result<T, RequestError>> + Send {
        self(in_doubt)
    }
}

/// What `DISK_FULL` does. Full disks usually outlast a request, so it is better that the client learns the cause.
#[derive(Clone, Copy, Debug)]
pub enum FullDisks {
    /// The request is retried.
    Retry,
    /// The request fails.
    Stop,
    /// Retrying would turn a clear refusal into an unknown outcome at the deadline. Once in doubt, only a retry can help.
    StopUnlessInDoubt,
}

/// What happens when the next pause would reach the deadline.
#[derive(Clone, Copy, Debug)]
pub enum LastPause {
    /// The request fails at once.
    Skip,
    /// The request fails at the deadline.
    Wait,
}

/// How a request fails after an attempt that may have taken effect. The function builds the error from the last attempt's.
#[derive(Clone, Copy, Debug)]
pub enum Doubt {
    /// With the last attempt's error. The caller resolves the doubt, for example by aborting a transaction.
    LeftToCaller,
    /// As unknown, unless the last attempt was refused with an error that no retry can change.
    UnknownUnlessRefused(fn(RequestError) -> RequestError),
    /// As unknown, whatever the last attempt's error is.
    Unknown(fn(RequestError) -> RequestError),
}

/// What differs between the requests that are retried.
#[derive(Clone, Copy, Debug)]
pub struct RetryPolicy {
    /// Whether the request may be sent again after an attempt that may have taken effect.
    pub repeatable: bool,
    /// What `DISK_FULL` does.
    pub full_disks: FullDisks,
    /// What happens when the next pause would reach the deadline.
    pub last_pause: LastPause,
    /// How the request fails after an attempt that may have taken effect.
    pub doubt: Doubt,
}

impl RetryPolicy {
    /// For a request that can be repeated freely: retries every retryable error, and returns the last one.
    pub const IDEMPOTENT: Self = Self {
        repeatable: true,
        full_disks: FullDisks::Retry,
        last_pause: LastPause::Skip,
        doubt: Doubt::LeftToCaller,
    };

    /// Repeats `request` until it succeeds or is refused, the deadline nears, or the broker stops.
    pub async fn run<A: Attempt>(
        self,
        deadline: Deadline,
        stopping: &CancellationToken,
        mut request: A,
    ) -> Result<A::Output, RequestError> {
        let (mut backoff, mut in_doubt) = (BACKOFF.start(), false);
        loop {
            let error = match request.attempt(in_doubt).await {
                Ok(output) => return Ok(output),
                Err(error) => error,
            };
            in_doubt |= leaves_doubt(&error);
            let refused = !request.can_retry(&error, in_doubt);
            if !(refused
                || self.forbids_retry(&error, in_doubt)
                || request.is_abandoned()
                || stopping.is_cancelled())
            {
                request.prepare_retry(&error);
                if self.pause(deadline, backoff.next_delay()).await && !stopping.is_cancelled() {
                    continue;
                }
            }
            return Err(match self.doubt {
                // The owner has no earlier attempt, and will refuse any that is still on its way.
                _ if error.is_outdated() => error,
                Doubt::Unknown(unknown) if in_doubt => unknown(error),
                Doubt::UnknownUnlessRefused(unknown) if in_doubt && !refused => unknown(error),
                _ => error,
            });
        }
    }

    fn forbids_retry(self, error: &RequestError, in_doubt: bool) -> bool {
        let stops_if_full = match self.full_disks {
            FullDisks::Retry => false,
            FullDisks::Stop => true,
            FullDisks::StopUnlessInDoubt => !in_doubt,
        };
        // A queue stays full for longer than most clients wait, and they would never learn why.
        let is_queue_full = !in_doubt && error.has_subcode(Subcode::QUEUE_FULL);
        is_queue_full
            || (in_doubt && !self.repeatable)
            || (stops_if_full && error.code() == ErrorCode::DiskFull)
    }

    /// Returns whether there is time for another attempt.
    async fn pause(self, deadline: Deadline, delay: Duration) -> bool {
        match self.last_pause {
            LastPause::Skip if deadline.remaining().is_some_and(|left| left <= delay) => false,
            LastPause::Skip => {
                tokio::time::sleep(delay).await;
                true
            }
            LastPause::Wait => deadline.bound(tokio::time::sleep(delay)).await.is_ok() && !deadline.passed(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use ErrorCode::{DeadlineExceeded, DiskFull, NoOwner, OutcomeUnknown, UnknownTopic};
    use tokio::time::Instant;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(5);
    const PLAIN: RetryPolicy = RetryPolicy::IDEMPOTENT;
    const UNLESS_REFUSED: RetryPolicy = RetryPolicy { doubt: Doubt::UnknownUnlessRefused(unknown), ..PLAIN };
    const ALWAYS: RetryPolicy = RetryPolicy { doubt: Doubt::Unknown(unknown), ..PLAIN };

    fn unknown(_last: RequestError) -> RequestError {
        RequestError::outcome_unknown("in doubt")
    }

    /// Runs attempts that fail with `errors` and then succeed. Returns the result, and the `in_doubt` of each attempt.
    async fn run(
        policy: RetryPolicy,
        stopping: &CancellationToken,
        errors: impl IntoIterator<Item = ErrorCode, IntoIter: Send>,
    ) -> (Result<(), ErrorCode>, Vec<bool>) {
        let (mut errors, mut attempts) = (errors.into_iter(), Vec::new());
        let attempt = |in_doubt: bool| {
            attempts.push(in_doubt);
            ready(errors.next().map_or(Ok(()), |code| Err(RequestError::new(code, "failed"))))
        };
        let result = policy.run(Deadline::within(TIMEOUT), stopping, attempt).await;
        (result.map_err(|error| error.code()), attempts)
    }

    async fn result(policy: RetryPolicy, errors: &[ErrorCode]) -> Result<(), ErrorCode> {
        run(policy, &CancellationToken::new(), errors.iter().copied()).await.0
    }

    /// The result if the partition never has an owner after the `first` error.
    async fn result_without_owner(policy: RetryPolicy, first: ErrorCode) -> Result<(), ErrorCode> {
        run(policy, &CancellationToken::new(), [first].into_iter().chain(std::iter::repeat(NoOwner))).await.0
    }

    #[tokio::test(start_paused = true)]
    async fn each_attempt_learns_whether_an_earlier_one_may_have_taken_effect() {
        let outcome = run(ALWAYS, &CancellationToken::new(), [NoOwner, DeadlineExceeded, NoOwner]).await;
        assert_eq!(outcome, (Ok(()), vec![false, false, true, true]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_never_took_effect_fails_with_its_own_error() {
        for policy in [PLAIN, UNLESS_REFUSED, ALWAYS] {
            assert_eq!(result_without_owner(policy, NoOwner).await, Err(NoOwner));
            assert_eq!(result(policy, &[NoOwner, UnknownTopic]).await, Err(UnknownTopic));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn later_failures_do_not_remove_a_doubt() {
        for first in [OutcomeUnknown, DeadlineExceeded] {
            assert_eq!(result_without_owner(UNLESS_REFUSED, first).await, Err(OutcomeUnknown));
            assert_eq!(result_without_owner(ALWAYS, first).await, Err(OutcomeUnknown));
            assert_eq!(result_without_owner(PLAIN, first).await, Err(NoOwner));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_policy_decides_whether_a_refusal_removes_a_doubt() {
        assert_eq!(result(UNLESS_REFUSED, &[OutcomeUnknown, UnknownTopic]).await, Err(UnknownTopic));
        assert_eq!(result(ALWAYS, &[OutcomeUnknown, UnknownTopic]).await, Err(OutcomeUnknown));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_is_not_repeatable_is_retried_only_while_it_had_no_effect() {
        let once = RetryPolicy { repeatable: false, ..UNLESS_REFUSED };
        assert_eq!(result(once, &[NoOwner]).await, Ok(()));
        assert_eq!(result(once, &[NoOwner, DeadlineExceeded]).await, Err(OutcomeUnknown));
    }

    #[tokio::test(start_paused = true)]
    async fn full_disks_end_the_retries_as_the_policy_says() {
        for (full_disks, at_first, in_doubt) in [
            (FullDisks::Retry, Ok(()), Ok(())),
            (FullDisks::StopUnlessInDoubt, Err(DiskFull), Ok(())),
            (FullDisks::Stop, Err(DiskFull), Err(OutcomeUnknown)),
        ] {
            let policy = RetryPolicy { full_disks, ..UNLESS_REFUSED };
            assert_eq!(result(policy, &[DiskFull]).await, at_first, "{full_disks:?}");
            assert_eq!(result(policy, &[OutcomeUnknown, DiskFull]).await, in_doubt, "{full_disks:?}");
        }
    }

    #[test]
    fn a_full_queue_ends_the_retries_unless_an_attempt_may_have_taken_effect() {
        let busy = RequestError::overloaded("busy");
        let full = busy.clone().with_subcode(Subcode::QUEUE_FULL);
        let cases = [(&full, false), (&full, true), (&busy, false)];
        assert_eq!(cases.map(|(error, in_doubt)| PLAIN.forbids_retry(error, in_doubt)), [true, false, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_stops_makes_one_attempt() {
        let stopping = CancellationToken::new();
        stopping.cancel();
        assert_eq!(run(ALWAYS, &stopping, [NoOwner]).await, (Err(NoOwner), vec![false]));
        assert_eq!(run(ALWAYS, &stopping, [DeadlineExceeded]).await, (Err(OutcomeUnknown), vec![false]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_that_stops_during_a_pause_makes_no_further_attempt() {
        let stopping = CancellationToken::new();
        // `join!` polls in order, so the first attempt has failed and its pause has begun.
        let (outcome, ()) =
            tokio::join!(biased; run(ALWAYS, &stopping, [NoOwner]), async { stopping.cancel() });
        assert_eq!(outcome, (Err(NoOwner), vec![false]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_that_would_reach_the_deadline_is_skipped_or_cut_short() {
        for (last_pause, waits) in [(LastPause::Skip, false), (LastPause::Wait, true)] {
            let (policy, start) = (RetryPolicy { last_pause, ..PLAIN }, Instant::now());
            assert!(!policy.pause(Deadline::within(TIMEOUT), 2 * TIMEOUT).await);
            assert_eq!(start.elapsed() >= TIMEOUT, waits, "{last_pause:?}");
            assert!(start.elapsed() < 2 * TIMEOUT, "{last_pause:?}");
        }
    }
}
