//! Runs a scan to its end: in place while that is cheap, and then in turns on blocking threads.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_record::{BatchError, Limits};
use tidemill_runtime::work;
use tidemill_types::{
    ErrorCode, Subcode,
    topic_schema::{Part, TopicSchema},
};
use tokio::{sync::oneshot, time::Instant};

use super::scan::{Allowance, Certainty, Input, Scan, Stop};
use crate::{
    access::{RequestContext, Work},
    error::RequestError,
    metadata::Topic,
    schemas::Schemas,
};

const ACTION: &str = "validate records";
pub(super) const SHORT_INFLATED_BYTES: usize = 2 << 20;
const IN_PLACE: Allowance = Allowance { cost: 256 << 10, inflated_bytes: 0, time: None };
const SHORT_TURN: Allowance =
    Allowance { cost: 4 << 20, inflated_bytes: SHORT_INFLATED_BYTES, time: Some(Duration::from_millis(10)) };
const LONG_TURN_TIME: Duration = Duration::from_millis(250);
/// After more work than this in place, other tasks run first.
const YIELD_COST: usize = 32 << 10;

/// A scan that could not finish in place.
struct Job {
    topic: Arc<str>,
    scan: Scan,
    input: Input<'static>,
    arrived: Instant,
}

impl Job {
    fn violation(&self, part: Part, why: &str) -> RequestError {
        let (Scan { batch, record, settings, .. }, name) = (&self.scan, part.name());
        let field = match self.input {
            Input::Batches(_) => format!("batches[{batch}].records[{record}].{name}"),
            Input::Records(Some(list), _) => format!("{list}[{record}].{name}"),
            Input::Records(None, _) => name.to_owned(),
        };
        let subject =
            settings.iter().find(|s| s.part == part).map(TopicSchema::subject_form).unwrap_or_default();
        let message = format!("{field} does not match the schema of topic {}: {why}", self.topic);
        RequestError::new(ErrorCode::InvalidArgument, message)
            .with_field(&field, &format!("a {name} that matches subject {subject:?}"))
            .with_subcode(Subcode::SCHEMA_VIOLATION)
    }
}

/// Whatever the cause, the client must learn that it can safely retry.
fn undecided(topic: &str, cause: &RequestError) -> RequestError {
    let why = format!("cannot validate records for topic {topic} now, so nothing was written: {cause}");
    RequestError::new(ErrorCode::NotWritten, why)
}

impl Schemas {
    /// Checks a client's write against the topic's schemas. A refusal is based on all versions that were registered before the
    /// write `arrived`. It fails with `SCHEMA_VIOLATION`, the error of a malformed batch, or `NOT_WRITTEN`.
    pub fn validate_records<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a Topic,
        input: Input<'a>,
        arrived: Instant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let Some(settings) = topic.schemas.clone() else { return Ok(()) };
            let (mut scan, mut left) = (Scan::new(settings, self.replica.cached()), IN_PLACE);
            let Err(stop) = self.advance_scan(&mut scan, &input, &mut left) else {
                if IN_PLACE.cost - left.cost > YIELD_COST {
                    tokio::task::yield_now().await;
                } else {
                    tokio::task::consume_budget().await;
                }
                return Ok(());
            };
            let job = Job { topic: topic.name.clone(), scan, input: input.into_owned(), arrived };
            let (schemas, own, (mut tx, rx)) = (self.clone(), ctx.clone(), oneshot::channel());
            // A caller is not polled while its client does not read, and must not keep a turn or a lock meanwhile.
            let task: BoxFuture<'static, ()> = Box::pin(async move {
                tokio::select! {
                    result = schemas.finish_scan(&own, job, stop) => drop(tx.send(result)),
                    () = tx.closed() => {}
                }
            });
            tokio::spawn(task);
            let result = ctx
                .deadline
                .bound(rx)
                .await
                .map_err(|_| undecided(&topic.name, &RequestError::deadline()))?;
            result.map_err(|_| RequestError::stopping())?
        })
    }

    fn advance_scan(&self, scan: &mut Scan, input: &Input<'_>, left: &mut Allowance) -> Result<(), Stop> {
        scan.advance(
            input,
            (&self.records.cache, &self.record_subjects, &self.records.node.pools().decoded),
            left,
        )
    }

    async fn finish_scan(
        self: &Arc<Self>,
        ctx: &RequestContext,
        mut job: Job,
        mut stop: Stop,
    ) -> Result<(), RequestError> {
        let (mut had_turn, mut is_long, mut is_current) = (false, false, false);
        loop {
            match stop {
                Stop::Paused => is_long = had_turn,
                // The short turn's limit may be the cause.
                Stop::Malformed(BatchError::Inflated { .. } | BatchError::CountForBytes { .. })
                    if !is_long =>
                {
                    is_long = true;
                }
                Stop::Malformed(error) => return Err(RequestError::batch(job.scan.batch, &error)),
                Stop::Unparsed(part, id) => {
                    let parsed = self.parsed(ctx, &job.scan.table, id).await;
                    job.scan.supply(part, id, parsed.map_err(|e| undecided(&job.topic, &e))?);
                }
                Stop::Invalid(part, certainty, why) if is_current || certainty == Certainty::Final => {
                    return Err(job.violation(part, &why));
                }
                Stop::Invalid(part, certainty, why) => match self.table_since(ctx, job.arrived).await {
                    Ok(table) if table.position() != job.scan.table.position() => {
                        (job.scan.table, is_current) = (table, true);
                    }
                    Err(error) if certainty == Certainty::Unknown => {
                        return Err(undecided(&job.topic, &error));
                    }
                    // Without the quorum, the latest version that this broker knows decides.
                    Ok(_) | Err(_) => return Err(job.violation(part, &why)),
                },
            }
            let (mut advanced, result) = self.take_turn(job, is_long).await?;
            ctx.principal.charge_work(Work::Inflated(std::mem::take(&mut advanced.scan.inflated_bytes)));
            let Err(next) = result else { return Ok(()) };
            (job, stop, had_turn) = (advanced, next, true);
        }
    }

    async fn take_turn(
        self: &Arc<Self>,
        mut job: Job,
        is_long: bool,
    ) -> Result<(Job, Result<(), Stop>), RequestError> {
        let (turns, mut left) = if is_long {
            let inflated_bytes = Limits::DEFAULT.inflated.min(self.records.node.memory().max_decoded_bytes());
            (
                &self.records.long_turns,
                Allowance { cost: usize::MAX, inflated_bytes, time: Some(LONG_TURN_TIME) },
            )
        } else {
            (&self.records.short_turns, SHORT_TURN)
        };
        let turn = turns.clone().acquire_owned().await.map_err(|_| RequestError::stopping())?;
        let schemas = self.clone();
        let done = work::blocking(move || {
            let result = schemas.advance_scan(&mut job.scan, &job.input, &mut left);
            drop(turn);
            (job, result)
        });
        done.await.map_err(|e| RequestError::internal(ACTION, &e.to_string()))
    }
}
