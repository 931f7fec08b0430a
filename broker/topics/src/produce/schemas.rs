//! Validates a client's write against its topic's schemas. The broker that receives it does so, before it merges or forwards it.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::RequestContext, api::Record, error::RequestError, metadata::Topic, schemas::Input,
};
use tidemill_partition_log::{BatchOutcome, PartitionLog, producers::Sequenced};
use tidemill_record::Batch;
use tidemill_types::{Subcode, TopicId};
use tokio::time::Instant;

use super::Writes;

/// Longest wait to learn whether an invalid batch is already stored.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(5);
/// A topic's violations are logged at most once in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// The most topics that are logged in that time.
const MAX_LOGGED: usize = 100;

/// When each topic was last logged.
#[derive(Default)]
pub(super) struct ViolationLog(Mutex<Vec<(TopicId, Instant)>>);

impl ViolationLog {
    fn is_due(&self, topic: TopicId) -> bool {
        let (mut logged, now) = (self.0.lock(), Instant::now());
        logged.retain(|(_, at)| now < *at + LOG_INTERVAL);
        let is_due = logged.len() < MAX_LOGGED && logged.iter().all(|(other, _)| *other != topic);
        logged.extend(is_due.then_some((topic, now)));
        is_due
    }
}

impl Writes {
    /// Checks records that are not encoded yet. `list` is their name in the request.
    pub fn check_record_schemas<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a Topic,
        (list, records): (Option<&'static str>, &'a [Record]),
        arrived: Instant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let input = Input::Records(list, records.into());
            self.schemas
                .validate_records(ctx, topic, input, arrived)
                .await
                .map_err(|e| self.report_violation(topic, e))
        })
    }

    /// Returns whether the batches may be stored as new ones. If not, they repeat a write that was stored before the settings
    /// or the subject changed, and the log must return its result.
    pub(super) fn check_batch_schemas<'a>(
        &'a self,
        ctx: &'a RequestContext,
        (topic, log): (&'a Topic, &'a Arc<PartitionLog>),
        batches: &'a [Batch],
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let input = Input::Batches(batches.into());
            let Err(error) = self.schemas.validate_records(ctx, topic, input, Instant::now()).await else {
                return Ok(true);
            };
            let last = batches.last().and_then(|batch| Sequenced::of(&batch.header));
            if let Some(last) = last.filter(|_| !error.code().retryable()) {
                let found = ctx.deadline.at_most(OUTCOME_TIMEOUT).bound(log.batch_outcome(last, false)).await;
                let found = found.map_err(|_| RequestError::deadline_unknown())?;
                let outcome = found.map_err(|e| self.ownership.read_error(topic, log.id(), &e))?;
                if matches!(outcome, BatchOutcome::Written { .. }) {
                    return Ok(false);
                }
            }
            Err(self.report_violation(topic, error))
        })
    }

    /// An AMQP nack has no reason, and some Kafka clients hide it, so the log has it too.
    fn report_violation(&self, topic: &Topic, error: RequestError) -> RequestError {
        if error.has_subcode(Subcode::SCHEMA_VIOLATION) {
            self.node.metrics().schema_violations.inc();
            if self.violation_log.is_due(topic.id) {
                tracing::warn!(topic = %topic.name, %error, "refused a write");
            }
        }
        error
    }
}
