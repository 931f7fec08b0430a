//! The audit log: structured lines with the target `audit`, for administration, denials and failed authentication.

use parking_lot::Mutex;

use super::{RequestContext, metrics::AccessMetrics, principal::Method, quota::Bucket};
use crate::error::RequestError;

/// Lines per second for each principal, for its denials and for its allowed requests.
const RATE: u64 = 20;
/// Lines in a burst.
const BURST: u64 = 200;

/// Limits the lines of one principal, so that it can neither flood the log nor hide the lines of others.
pub(super) struct Auditor {
    metrics: AccessMetrics,
    allowed: Mutex<Limit>,
    denied: Mutex<Limit>,
}

#[derive(Default)]
struct Limit {
    bucket: Bucket,
    suppressed: u64,
}

impl Limit {
    /// If a line may be written, the number of lines that were dropped before it.
    fn pass(&mut self) -> Option<u64> {
        if self.bucket.try_take(RATE, BURST) {
            return Some(std::mem::take(&mut self.suppressed));
        }
        self.suppressed += 1;
        None
    }
}

impl Auditor {
    pub(super) fn new(metrics: &AccessMetrics) -> Self {
        Self { metrics: metrics.clone(), allowed: Mutex::default(), denied: Mutex::default() }
    }

    pub(super) fn decision(
        &self,
        ctx: &RequestContext,
        method: Method,
        permission: &str,
        resource: impl FnOnce() -> String,
        error: Option<&RequestError>,
    ) {
        self.metrics.denials.inc_by(error.is_some().into());
        let Some(suppressed) = if error.is_some() { &self.denied } else { &self.allowed }.lock().pass()
        else {
            return;
        };
        tracing::info!(
            target: "audit",
            principal = ctx.principal.name(),
            method = method.as_str(),
            listener = ctx.listener.0,
            remote = ctx.remote.map(tracing::field::display),
            operation = ctx.operation.as_deref(),
            permission,
            resource = resource(),
            code = error.map(|e| e.code().wire()),
            suppressed,
            "{}",
            if error.is_some() { "denied" } else { "allowed" },
        );
    }

    pub(super) fn failed_authentication(&self, ctx: &RequestContext, error: &RequestError) {
        self.metrics.failed_authentications.inc();
        let Some(suppressed) = self.denied.lock().pass() else { return };
        tracing::info!(
            target: "audit",
            listener = ctx.listener.0,
            remote = ctx.remote.map(tracing::field::display),
            operation = ctx.operation.as_deref(),
            code = error.code().wire(),
            reason = error.to_string(),
            suppressed,
            "authentication failed",
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_next_line_counts_the_dropped_ones() {
        let mut limit = Limit::default();
        assert_eq!((0..BURST + 7).filter_map(|_| limit.pass()).count() as u64, BURST);
        tokio::time::advance(std::time::Duration::from_secs(1)).await;
        assert_eq!([limit.pass(), limit.pass()], [Some(7), Some(0)]);
    }
}
