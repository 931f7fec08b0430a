//! The context in which background tasks make their requests.

use std::time::Duration;

use tidemill_broker_base::{access::RequestContext, deadline::Deadline};

/// Timeout for one step of a background task.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

/// The context of one step of a background task.
pub(super) fn step_context() -> RequestContext {
    waiting_context(Duration::ZERO)
}

/// The same for a step that first waits up to `wait`.
pub(super) fn waiting_context(wait: Duration) -> RequestContext {
    RequestContext::system(Deadline::within(wait + STEP_TIMEOUT))
}
