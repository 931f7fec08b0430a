//! Reports a stored time that a wrong jump has left ahead of the clocks, and lowers it for an administrator.

use futures::future::BoxFuture;
use jiff::Timestamp;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    api::HealthReason as Reason,
    error::RequestError,
};
use tidemill_runtime::defaults::CLOCK_TOLERANCE;
use tidemill_types::meta::ControlAction;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

/// A smaller lead is over before an administrator could act.
const REPORTED_LEAD_MS: i64 = 60_000;

impl Diagnostics {
    /// The stored time, and the time on which the clocks agree.
    fn stored_and_agreed_ms(&self) -> (i64, i64) {
        let stored_ms = self.metadata.mirror().table().wall_ms();
        let (now_ms, jump) = self.node.clock().realtime_and_jump();
        (stored_ms, jump.map_or(now_ms, |jump| jump.agreed_ms(now_ms)))
    }

    pub(super) fn note_stored_time(&self) {
        let (stored_ms, agreed_ms) = self.stored_and_agreed_ms();
        self.node.metrics().stored_time_ahead.set(stored_ms.saturating_sub(agreed_ms).max(0) / 1_000);
    }

    /// Every broker has the same text, so that it is listed once.
    pub(super) fn stored_time_suspect(&self) -> Option<Finding> {
        let (stored_ms, agreed_ms) = self.stored_and_agreed_ms();
        (stored_ms.saturating_sub(agreed_ms) > REPORTED_LEAD_MS).then(|| {
            let stored = Timestamp::from_second(stored_ms / 1_000).unwrap_or(Timestamp::MAX);
            let text = format!(
                "has stored the time {stored}, which is ahead of its clocks, so retention is paused until then: \
                 if the clocks are right, run `tidemill admin lower-time`"
            );
            Finding::new(Reason::StoredTimeAhead, Subject::Cluster, text)
        })
    }

    /// Lowers the stored time to the agreed one. Returns it as it was and as it is then, in ms since the Unix epoch.
    ///
    /// # Errors
    /// The quorum's refusal if its leader cannot confirm this broker's time.
    pub fn lower_time<'a>(
        &'a self,
        ctx: &'a RequestContext,
        dry_run: bool,
    ) -> BoxFuture<'a, Result<(i64, i64), RequestError>> {
        Box::pin(async move {
            let action = "lower the stored time";
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Cluster).await?;
            let (stored_ms, wall_ms) = self.stored_and_agreed_ms();
            if i128::from(stored_ms.saturating_sub(wall_ms)) <= CLOCK_TOLERANCE.as_millis().cast_signed() {
                return Ok((stored_ms, stored_ms));
            }
            if !dry_run {
                self.metadata.control(ctx, action, ControlAction::LowerTime { wall_ms }).await?;
            }
            Ok((stored_ms, wall_ms))
        })
    }
}
