//! The transactions that this broker runs for its clients, under a bounded set of its own transactional ids.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::{PUBLISH_TRANSACTIONS, RequestContext},
    api::{Decision, EndTransaction, Flow, InitTransactions, OpenTransaction, Producer, TransactionalId},
    error::RequestError,
    routing::RetryPolicy,
};
use tidemill_types::ErrorCode;
use tokio::{sync::Semaphore, time::Instant};

use super::transactional::abort;
use crate::messages::Messages;

/// Transactions that one pool runs at the same time. Each needs its own transactional id.
const SLOTS: usize = 64;
/// A producer that was idle for longer is initialised again, because its id may have been forgotten. It is below
/// [`tidemill_transaction::MIN_IDLE_MS`].
const IDLE: Duration = Duration::from_secs(90);

/// Transactional ids of this broker. They are reused, so that a transaction rarely has to initialise one.
pub(in crate::messages) struct ProducerPool {
    /// Precedes the slot's number in each id.
    infix: &'static str,
    /// If this broker dies, `read_committed` consumers wait at most this long for its open transactions to be aborted.
    timeout: Duration,
    permits: Arc<Semaphore>,
    /// One for each free permit. The last is used first.
    free: Mutex<Vec<Slot>>,
}

struct Slot {
    number: usize,
    /// The producer for the next transaction, and when it was handed out.
    next: Option<(Producer, Instant)>,
}

impl ProducerPool {
    pub(in crate::messages) fn new(infix: &'static str, timeout: Duration) -> Arc<Self> {
        let free = (0..SLOTS).rev().map(|number| Slot { number, next: None }).collect();
        Arc::new(Self { infix, timeout, permits: Arc::new(Semaphore::new(SLOTS)), free: Mutex::new(free) })
    }

    /// Commits what `write` adds to a transaction, or aborts it if that fails. `ctx` must be the broker's own.
    ///
    /// After `OUTCOME_UNKNOWN`, either everything is committed or nothing. After any other error, nothing.
    pub(in crate::messages) async fn transact<T: Send + 'static>(
        self: &Arc<Self>,
        messages: &Arc<Messages>,
        ctx: RequestContext,
        write: impl FnOnce(OpenTransaction) -> BoxFuture<'static, Result<T, RequestError>> + Send + 'static,
    ) -> Result<T, RequestError> {
        let busy = || RequestError::overloaded("too many transactions are in progress; nothing was written");
        let permit = ctx.deadline.bound(self.permits.clone().acquire_owned()).await;
        let permit = permit.ok().and_then(Result::ok).ok_or_else(busy)?;
        let mut slot = self.free.lock().pop().ok_or_else(busy)?;
        let (pool, messages) = (self.clone(), messages.clone());
        // A task, so that the transaction ends even if the caller goes away.
        let task = tokio::spawn(async move {
            let result = async {
                let transaction = pool.begin(&messages, &ctx, &mut slot).await?;
                let written = write(transaction.clone()).await;
                let (value, next) = finish(&messages, &ctx, transaction, written).await?;
                slot.next = Some((next, Instant::now()));
                Ok(value)
            };
            let result = result.await;
            pool.free.lock().push(slot);
            drop(permit);
            result
        });
        task.await
            .map_err(|e| RequestError::outcome_unknown(format!("the transaction was interrupted: {e}")))?
    }

    async fn begin(
        &self,
        messages: &Messages,
        ctx: &RequestContext,
        slot: &mut Slot,
    ) -> Result<OpenTransaction, RequestError> {
        let name = format!("{PUBLISH_TRANSACTIONS}{}-{}{}", messages.node.member(), self.infix, slot.number);
        let id = TransactionalId::new(&name)
            .map_err(|e| RequestError::internal("name a transaction", &e.to_string()))?;
        let producer = match slot.next.take().filter(|(_, since)| since.elapsed() < IDLE) {
            Some((producer, _)) => producer,
            None => {
                let timeout_ms = u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX);
                let init = InitTransactions {
                    id: id.clone(),
                    flow: Flow::Implicit,
                    timeout_ms: Some(timeout_ms.min(messages.transactions.max_timeout_ms())),
                    current: None,
                };
                let attempt = |_: bool| messages.transactions.init_transactions(ctx, init.clone());
                RetryPolicy::IDEMPOTENT
                    .run(ctx.deadline, messages.node.stopping(), attempt)
                    .await
                    .map_err(not_written)?
            }
        };
        Ok(OpenTransaction { id, producer, sequences: BTreeMap::new() })
    }
}

/// Commits if everything is `written`, and then also returns the producer for the next transaction.
async fn finish<T>(
    messages: &Arc<Messages>,
    ctx: &RequestContext,
    transaction: OpenTransaction,
    written: Result<T, RequestError>,
) -> Result<(T, Producer), RequestError> {
    let value = match written {
        Ok(value) => value,
        Err(cause) => {
            if let Err(error) = abort(messages, ctx, &transaction).await {
                tracing::debug!(id = %transaction.id, %error, "cannot abort a transaction; its timeout will");
            }
            return Err(not_written(cause));
        }
    };
    let end = EndTransaction {
        id: transaction.id,
        producer: transaction.producer,
        decision: Decision::Commit,
        wait_for_markers: true,
        flow: Flow::Implicit,
    };
    let attempt = |_: bool| messages.transactions.end_transaction(ctx, end.clone());
    match RetryPolicy::IDEMPOTENT.run(ctx.deadline, messages.node.stopping(), attempt).await {
        Ok(next) => Ok((value, next)),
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
