//! Publishing all records of a request or none, in a transaction that this broker runs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_record::Provenance;
use tidemill_types::ErrorCode;
use tokio::{sync::Semaphore, time::Instant};

use super::{
    Routed,
    transactional::{abort, write_all},
};
use crate::{
    access::{PUBLISH_TRANSACTIONS, RequestContext},
    api::{
        Decision, EndTransaction, Flow, InitTransactions, OpenTransaction, Producer, Published, Record,
        TransactionalId,
    },
    error::RequestError,
    messages::Messages,
    produce::LengthCheck,
    routing::RetryPolicy,
};

/// Atomic requests that a broker runs at the same time. Each needs its own transactional id.
const SLOTS: usize = 64;
/// If this broker dies, `read_committed` consumers wait at most this long for its open transactions to be aborted.
const TIMEOUT_MS: u32 = 15_000;
/// A producer that was idle for longer is initialised again, because its id may have been forgotten. It is below
/// [`tidemill_transaction::MIN_IDLE_MS`].
const IDLE: Duration = Duration::from_secs(90);

/// The transactional ids of this broker. They are reused, so that a request rarely has to initialise one.
pub(in crate::messages) struct AtomicProducers {
    permits: Arc<Semaphore>,
    /// One for each free permit. The last is used first.
    free: Mutex<Vec<Slot>>,
}

struct Slot {
    number: usize,
    /// The producer for the next transaction, and when it was handed out.
    next: Option<(Producer, Instant)>,
}

impl Default for AtomicProducers {
    fn default() -> Self {
        let free = (0..SLOTS).rev().map(|number| Slot { number, next: None }).collect();
        Self { permits: Arc::new(Semaphore::new(SLOTS)), free: Mutex::new(free) }
    }
}

impl Messages {
    /// Like [`Self::publish`], but `read_committed` consumers see all of the records or none.
    ///
    /// # Errors
    /// After `OUTCOME_UNKNOWN`, either all records are committed or none. After any other error, none.
    pub fn publish_atomically<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>> {
        Box::pin(async move {
            let routing = super::Routing { partition, ..super::Routing::default() };
            let mut routed = self
                .route_records(ctx, topic, records, routing, LengthCheck::Needed, Provenance::Client)
                .await?;
            // The transaction is the broker's own.
            routed.ctx = routed.ctx.elevated();
            let busy =
                || RequestError::overloaded("too many atomic requests are in progress; nothing was written");
            let producers = &self.atomic;
            let permit = routed.ctx.deadline.bound(producers.permits.clone().acquire_owned()).await;
            let permit = permit.ok().and_then(Result::ok).ok_or_else(busy)?;
            let mut slot = producers.free.lock().pop().ok_or_else(busy)?;
            let messages = self.clone();
            // A task, so that the transaction ends even if the caller goes away.
            let task = tokio::spawn(async move {
                let result = transact(&messages, routed, &mut slot).await;
                messages.atomic.free.lock().push(slot);
                drop(permit);
                result
            });
            task.await
                .map_err(|e| RequestError::outcome_unknown(format!("the transaction was interrupted: {e}")))?
        })
    }
}

async fn transact(
    messages: &Arc<Messages>,
    routed: Routed,
    slot: &mut Slot,
) -> Result<Vec<Published>, RequestError> {
    let ctx = routed.ctx.clone();
    let id =
        TransactionalId::new(&format!("{PUBLISH_TRANSACTIONS}{}-{}", messages.node.member(), slot.number))
            .map_err(|e| RequestError::internal("name a transaction", &e.to_string()))?;
    let producer = match slot.next.take().filter(|(_, since)| since.elapsed() < IDLE) {
        Some((producer, _)) => producer,
        None => {
            let init = InitTransactions {
                id: id.clone(),
                flow: Flow::Implicit,
                timeout_ms: Some(TIMEOUT_MS.min(messages.transactions.max_timeout_ms())),
                current: None,
            };
            let attempt = |_: bool| messages.transactions.init_transactions(&ctx, init.clone());
            RetryPolicy::IDEMPOTENT
                .run(ctx.deadline, messages.node.stopping(), attempt)
                .await
                .map_err(not_written)?
        }
    };
    let mut transaction = OpenTransaction { id: id.clone(), producer, sequences: BTreeMap::new() };
    let results = match write_all(messages, routed, &mut transaction).await {
        Ok(results) => results,
        Err(cause) => {
            if let Err(error) = abort(messages, &ctx, &transaction).await {
                tracing::debug!(%id, %error, "cannot abort an atomic publish; its timeout will");
            }
            return Err(not_written(cause));
        }
    };
    let end = EndTransaction {
        id,
        producer,
        decision: Decision::Commit,
        wait_for_markers: true,
        flow: Flow::Implicit,
    };
    let attempt = |_: bool| messages.transactions.end_transaction(&ctx, end.clone());
    match RetryPolicy::IDEMPOTENT.run(ctx.deadline, messages.node.stopping(), attempt).await {
        Ok(next) => {
            slot.next = Some((next, Instant::now()));
            Ok(results)
        }
        Err(e) if e.code() == ErrorCode::TransactionAborted => Err(not_written(e)),
        Err(e) => Err(RequestError::outcome_unknown(format!(
            "either all records are written or none: {e} ({})",
            e.code()
        ))),
    }
}

/// The error of a transaction that never commits. Trouble with the broker's own producer is nothing that the caller can fix.
fn not_written(cause: RequestError) -> RequestError {
    use ErrorCode as C;
    let code = cause.code();
    let ours = matches!(
        code,
        C::TransactionAborted
            | C::ProducerFenced
            | C::UnknownTransaction
            | C::InvalidTransactionState
            | C::OutOfOrderSequence
            | C::UnknownProducer
    );
    if ours || code.retryable() {
        return RequestError::new(C::NotWritten, format!("no record was written: {cause} ({code})"));
    }
    cause
}
