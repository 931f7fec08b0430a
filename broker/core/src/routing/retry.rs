//! How long and how often a request to another broker is retried.

use std::time::Duration;

use tidemill_runtime::retry::Backoff;

use crate::{access::RequestContext, deadline::Deadline};

/// Short, because a failover often takes less than a second.
pub(crate) const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

/// The longest that a request is retried.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// Retries stop this long before the caller's deadline, so that it still receives the results.
const RESPONSE_MARGIN: Duration = Duration::from_millis(250);

/// The context in which a request is retried.
pub(crate) fn with_retry_deadline(ctx: &RequestContext) -> RequestContext {
    let time = ctx
        .deadline
        .remaining()
        .map_or(RETRY_FOR, |left| left.saturating_sub(RESPONSE_MARGIN.min(left / 10)));
    ctx.with_deadline(Deadline::within(time.min(RETRY_FOR)))
}
