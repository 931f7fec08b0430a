//! The context in which background tasks make their requests.

use std::time::Duration;

use crate::{access::RequestContext, deadline::Deadline};

/// Timeout for one step of a background task.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

/// The context of one step of a background task.
pub(super) fn step_context() -> RequestContext {
    RequestContext::system(Deadline::within(STEP_TIMEOUT))
}
