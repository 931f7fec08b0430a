//! Submits a coordinator's entries to its log, and sends their responses in order as they become durable.

use std::sync::Arc;

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, ready},
    stream::FuturesUnordered,
};
use tidemill_partition_log::{
    PartitionLog, ProduceError, ProduceHandle,
    pipeline::{Pipeline, Released, Weight},
};
use tidemill_record::Batch;
use tidemill_types::ErrorCode;

use super::{
    inbox::{Entry, QUEUE},
    machine::{Effects, StateMachine},
};
use crate::error::RequestError;

/// What may be in flight. Operations that arrive beyond it wait, and then share an entry.
const LIMIT: Weight = Weight { writes: 16, bytes: 4 << 20, responses: QUEUE };

pub(super) type Outcome = Result<(), RequestError>;

/// The coordinator must stop, because its state in memory may be ahead of its log.
pub(super) struct Stop;

pub(super) struct Writer<M: StateMachine> {
    log: Arc<PartitionLog>,
    pub(super) pipeline: Pipeline<Entry<M::Effects>, RequestError>,
    /// The outcomes that the pipeline waits for, each with the number of its entry.
    outcomes: FuturesUnordered<BoxFuture<'static, (u64, Outcome)>>,
    /// The error of the oldest entry that has failed.
    failure: Option<RequestError>,
}

impl<M: StateMachine> Writer<M> {
    pub(super) fn new(log: Arc<PartitionLog>) -> Self {
        Self { log, pipeline: Pipeline::new(LIMIT), outcomes: FuturesUnordered::new(), failure: None }
    }

    /// Submits the entry's records, and returns their size. For responses without records, it checks ownership instead.
    pub(super) async fn submit(
        &mut self,
        entry: Entry<M::Effects>,
        machine: &mut M,
        now_ms: i64,
    ) -> Result<u64, Stop> {
        let (batches, mut refusal) = match entry.effects.encode(now_ms) {
            Ok(batches) => (batches, None),
            Err(why) => (Vec::new(), Some(RequestError::internal("encode a coordinator's records", &why))),
        };
        let (writes, bytes) = (batches.len(), batches.iter().map(|batch| batch.bytes.len()).sum());
        let mut appends = Vec::with_capacity(writes);
        for batch in batches {
            match self.append(batch, machine).await {
                Ok(append) => appends.push(append),
                Err(error) => {
                    refusal = Some(error);
                    break;
                }
            }
        }
        let (is_refused, needs_check) = (refusal.is_some(), writes == 0 && !entry.replies.is_empty());
        let weight = Weight { writes, bytes, responses: entry.replies.len().max(1) };
        let number = self.pipeline.push(entry, weight);
        let outcome = match refusal {
            None if needs_check => confirm_ownership(self.log.clone()).boxed(),
            None if writes == 0 => {
                return self.complete((number, Ok(())), machine).map(|()| 0);
            }
            Some(error) if appends.is_empty() => ready(Err(error)).boxed(),
            refusal => written(appends, refusal).boxed(),
        };
        self.outcomes.push(outcome.map(move |outcome| (number, outcome)).boxed());
        // K2: nothing may follow a refused append.
        if is_refused { Err(Stop) } else { Ok(bytes as u64) }
    }

    /// Gives a batch its place in the log. After an error it is not written.
    async fn append(&mut self, batch: Batch, machine: &mut M) -> Result<ProduceHandle, RequestError> {
        let log = self.log.clone();
        let mut reserving = Box::pin(log.reserve(batch.bytes.len()));
        // Earlier responses do not wait for memory or disk space.
        let reservation = loop {
            tokio::select! {
                biased;
                reserved = &mut reserving => break reserved.map_err(|e| append_error(&e))?,
                completed = self.completed() => {
                    self.complete(completed, machine).map_err(|Stop| append_error(&ProduceError::NotWritten))?;
                }
            }
        };
        log.submit(vec![batch], reservation).accepted().map_err(|e| append_error(&e))
    }

    /// The next outcome, for [`Self::complete`]. It is cancel safe, and never resolves while nothing is in flight.
    pub(super) async fn completed(&mut self) -> (u64, Outcome) {
        match self.outcomes.next().await {
            Some(completed) => completed,
            None => std::future::pending().await,
        }
    }

    /// Sends the responses, and starts the effects, of all entries that this outcome releases (K1).
    pub(super) fn complete(
        &mut self,
        (number, outcome): (u64, Outcome),
        machine: &mut M,
    ) -> Result<(), Stop> {
        self.pipeline.complete(number, outcome);
        while let Some(released) = self.pipeline.release() {
            let (entry, error) = match released {
                Released::Durable(entry) => (entry, None),
                Released::Failed(entry, error) => {
                    tracing::debug!(partition = %self.log.id(), %error, "a coordinator stops");
                    self.failure.get_or_insert_with(|| error.clone());
                    (entry, Some(error))
                }
                // A log acknowledges in order, so it has no records. It fails as if it had shared the failed entry.
                Released::Orphaned(entry) => (
                    entry,
                    Some(self.failure.clone().unwrap_or_else(|| append_error(&ProduceError::Unknown))),
                ),
            };
            for reply in entry.replies {
                reply(error.clone());
            }
            if error.is_none() {
                machine.durable(&entry.effects);
            }
        }
        if self.pipeline.has_failed() { Err(Stop) } else { Ok(()) }
    }

    /// Waits until another entry may be applied.
    pub(super) async fn wait_for_room(&mut self, machine: &mut M) -> Result<(), Stop> {
        while !self.pipeline.has_room() {
            let completed = self.outcomes.next().await.ok_or(Stop)?;
            self.complete(completed, machine)?;
        }
        Ok(())
    }

    /// Waits until every entry is released, also after a failure.
    pub(super) async fn flush(&mut self, machine: &mut M) -> Result<(), Stop> {
        let mut result = Ok(());
        while let Some(completed) = self.outcomes.next().await {
            result = self.complete(completed, machine);
        }
        result
    }
}

async fn confirm_ownership(log: Arc<PartitionLog>) -> Outcome {
    let confirmed = log.confirm_ownership().await;
    confirmed.map_err(|e| RequestError::new(e.code(), format!("the coordinator moved: {e}")))
}

/// The outcome of an entry, once all of its accepted appends have ended. `refusal` is the error of a further one.
async fn written(appends: Vec<ProduceHandle>, refusal: Option<RequestError>) -> Outcome {
    let (mut error, mut is_partly_written) = (None, false);
    for append in appends {
        match append.await {
            Ok(_) => is_partly_written = true,
            Err(e) => error = error.or_else(|| Some(append_error(&e))),
        }
    }
    match error.or(refusal) {
        None => Ok(()),
        Some(error) if is_partly_written => Err(RequestError::outcome_unknown(error.to_string())),
        Some(error) => Err(error),
    }
}

fn append_error(e: &ProduceError) -> RequestError {
    let code = match e {
        ProduceError::Unknown => ErrorCode::OutcomeUnknown,
        ProduceError::NotOwner | ProduceError::NotWritten | ProduceError::Overloaded { .. } => {
            ErrorCode::NotReady
        }
        ProduceError::DiskFull { .. } => ErrorCode::DiskFull,
        _ => ErrorCode::Internal,
    };
    RequestError::new(code, format!("the coordinator cannot write its log: {e}"))
}
