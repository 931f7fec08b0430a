//! Background tasks that keep failing.

use jiff::Timestamp;
use tidemill_broker_base::{access::RequestContext, api::HealthReason as Reason};
use tidemill_runtime::background::Failure;
use tidemill_types::user::ResourceKind;

use super::{
    Diagnostics,
    finding::{Finding, Subject},
};

impl Diagnostics {
    /// Suspects, so that a task has time to retry after an outage. There are none without a session: most tasks need the
    /// quorum, and its failure is reported as such.
    pub(super) fn failing_tasks(&self, ctx: &RequestContext) -> Vec<Finding> {
        if !self.metadata.may_route() {
            return Vec::new();
        }
        self.node.background().lasting_failures().iter().map(|failure| of_task(ctx, failure)).collect()
    }
}

/// An error can name anything, even a generated queue whose name is its secret, so only administrators see it.
fn of_task(ctx: &RequestContext, failure: &Failure) -> Finding {
    let kinds = [ResourceKind::Topic, ResourceKind::Group, ResourceKind::Exchange, ResourceKind::Subject];
    let is_shown = kinds.into_iter().all(|kind| ctx.is_unrestricted(kind));
    let error = if is_shown { failure.error.as_str() } else { "the broker's log has the error" };
    let since = Timestamp::from_second(failure.since_ms / 1_000).unwrap_or(Timestamp::MAX);
    Finding::new(
        Reason::BackgroundTaskFailing,
        Subject::Task(failure.task),
        format!("has been failing since {since}"),
    )
    .with_detail(error)
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::node::test_support::{system, without_grants};

    use super::*;

    #[tokio::test]
    async fn only_an_administrator_sees_the_error() {
        let error = "queue jobs\u{1b}[2J".to_owned();
        let failure = Failure { task: "policies", since_ms: 86_400_500, error };
        let message = |ctx: &RequestContext| of_task(ctx, &failure).message("b", |_| None);
        let start = "task \"policies\" on broker b has been failing since 1970-01-02T00:00:00Z";
        assert_eq!(message(&system()), format!("{start}: queue jobs [2J"));
        assert_eq!(message(&without_grants().await), format!("{start}: the broker's log has the error"));
    }
}
