//! Slows a user that is over a quota: a request waits for a short delay, and is refused if the delay is longer.
//!
//! Nothing here charges. A request is charged once it is verified and can no longer be refused.

use std::time::Duration;

use tidemill_broker_core::{Deadline, Patience, Pause, Principal, Quota};

use crate::error::Result;

/// The longest delay that a request waits for.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(1);

/// Waits until `principal` may send another request.
pub(crate) async fn await_turn(principal: &Principal, max_wait: Duration) -> Result<()> {
    let costs = [(Quota::Requests, 0), (Quota::BytesIn, 0)];
    if let Some(pause) = principal.pace(&costs, Patience::Until(Deadline::within(max_wait)))? {
        pause.await;
    }
    Ok(())
}

/// The pause before `principal` may receive more data.
pub(crate) fn output_pause(principal: &Principal) -> Result<Option<Pause>> {
    Ok(principal.pace(&[(Quota::BytesOut, 0)], Patience::Until(Deadline::within(MAX_WAIT)))?)
}
