//! A request at a transaction coordinator of this broker.

use futures::FutureExt;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, deny, permits},
    api::TransactionalId,
    coordinator::handle::Handle,
    error::{RequestError, quoted},
    metadata::Topic,
    producer_ids::in_cluster,
};
use tidemill_transaction::{Coordinator, Entry, Now, TransactionError};
use tidemill_types::{PartitionId, user::ResourceKind};

use super::{
    Transactions,
    machine::{TransactionMachine, now_of},
    serve::bounded_wait,
};

/// The transactional id of an operation, or the producer id that leads to it.
type Subject = Result<TransactionalId, i64>;

fn rejected(id: &TransactionalId, e: &TransactionError) -> RequestError {
    let error = RequestError::new(e.code(), format!("transactional id {}: {e}", quoted(id.as_str())));
    match e {
        TransactionError::Invalid { field, allowed } => error.with_field(field, allowed),
        TransactionError::TooManyIds(max) => error.with_field("transactional_ids", &format!("at most {max}")),
        TransactionError::NoMemory => error.with_field("transactional_ids", "as many as fit memory-bytes"),
        _ => error,
    }
}

/// Whether the id has no decided transaction that waits for its markers.
fn has_no_marker(machine: &TransactionMachine, id: &TransactionalId) -> bool {
    machine.state.entry(id).ok().and_then(Entry::marker).is_none()
}

/// A request at a coordinator of this broker.
pub(super) struct Local<'a> {
    pub(super) transactions: &'a Transactions,
    pub(super) ctx: &'a RequestContext,
    topic: Topic,
    pub(super) partition: PartitionId,
    pub(super) handle: Handle<TransactionMachine>,
}

impl<'a> Local<'a> {
    /// Waits for a short while until the coordinator in `partition` has loaded.
    pub(super) async fn open(
        transactions: &'a Transactions,
        ctx: &'a RequestContext,
        partition: PartitionId,
    ) -> Result<Self, RequestError> {
        let (topic, handle) = transactions.transaction_coordinator(partition, bounded_wait(ctx)).await?;
        Ok(Self { transactions, ctx, topic, partition, handle })
    }

    /// A batch names only its producer id, so the grant on its transactional id is checked here.
    pub(super) async fn authorize_producer_id(&self, producer_id: i64) -> Result<(), RequestError> {
        if self.ctx.is_unrestricted(ResourceKind::Transaction) {
            return Ok(());
        }
        let id = self.run(Err(producer_id), |_, id, _, _| Ok(id.clone())).await?;
        if permits(self.ctx, Permission::Write, Resource::Transaction(id.as_str())) {
            return Ok(());
        }
        let what = format!("the transactional id of producer {producer_id}");
        Err(deny(self.ctx, Permission::Write, ResourceKind::Transaction, &what))
    }

    /// Applies an operation. Repeats it with a new producer id if it needs one, and after the previous transaction's markers.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        subject: Subject,
        operation: impl Fn(&mut Coordinator, &TransactionalId, Option<i64>, Now) -> Result<T, TransactionError>
        + Clone
        + Send
        + Sync
        + 'static,
    ) -> Result<T, RequestError> {
        let (mut fresh, mut completing) = (None, None::<TransactionalId>);
        loop {
            let (subject, operation) = (subject.clone(), operation.clone());
            let attempt = move |machine: &mut TransactionMachine, now: tidemill_group::Now| {
                machine.update_pressure(now);
                let state = &machine.state;
                let id = subject.or_else(|producer_id| state.id_of(producer_id).map_err(|_| producer_id));
                let result = id.map(|id| (operation(&mut machine.state, &id, fresh, now_of(now)), id));
                (machine.state.take_effects(), result)
            };
            let applied = match completing.take() {
                None => self.handle.apply(self.ctx.deadline, attempt).await?,
                // One write then ends the previous transaction and enrols all the participants that wait for the next.
                Some(id) => {
                    let (until, key) = (bounded_wait(self.ctx).wait().boxed(), id.clone());
                    let is_ready = move |m: &TransactionMachine| has_no_marker(m, &key);
                    let applied =
                        self.handle.apply_when(self.ctx.deadline, until, id.clone(), is_ready, attempt);
                    applied.await?.ok_or_else(|| rejected(&id, &TransactionError::Completing))?
                }
            };
            let (result, id) = applied.map_err(|producer_id| {
                let why = format!(
                    "producer id {producer_id} belongs to no transactional id; initialise the producer again"
                );
                RequestError::new(TransactionError::Unknown.code(), why)
            })?;
            match result {
                Err(TransactionError::NeedsProducerId) if fresh.is_none() => {
                    let next = self.transactions.producer_ids.next_of(self.partition.index, self.topic.count);
                    let next = self.ctx.deadline.bound(next).await??;
                    fresh = Some(in_cluster(next, self.transactions.node.cluster_id(), self.topic.count));
                }
                Err(TransactionError::Completing) => completing = Some(id),
                Err(e @ TransactionError::ReplacedConnection) => {
                    let error = rejected(&id, &e);
                    tracing::info!(remote = ?self.ctx.remote, %error, "closing a producer's connection");
                    // A producer that still uses this connection would otherwise retry on it for ever.
                    if let Some(holder) = &self.ctx.holder {
                        holder.disconnected().cancel();
                    }
                    return Err(error);
                }
                result => return result.map_err(|e| rejected(&id, &e)),
            }
        }
    }

    /// Waits for a short while until the id has no decided transaction left.
    pub(super) async fn markers_confirmed(&self, id: &TransactionalId) -> bool {
        let key = id.clone();
        let confirmed = move |m: &TransactionMachine| has_no_marker(m, &key).then_some(());
        matches!(bounded_wait(self.ctx).bound(self.handle.park(id.clone(), confirmed)).await, Ok(Ok(())))
    }
}

#[cfg(test)]
mod tests {
    use std::{num::NonZeroU32, sync::Arc};

    use futures::future::join_all;
    use tidemill_broker_base::{
        api::EndTransaction,
        coordinator::test_support::{NOW, Stepped},
        node::test_support::system,
    };
    use tidemill_transaction::{Decision, Flow, Init, Participant, Pressure, Producer, TRANSACTIONS_TOPIC};
    use tidemill_types::TopicId;

    use super::*;
    use crate::transactions::tests::transactions;

    const COORDINATOR: PartitionId = PartitionId { topic: TopicId(7), index: 0 };

    fn topic() -> Topic {
        Topic {
            id: COORDINATOR.topic,
            name: TRANSACTIONS_TOPIC.into(),
            count: NonZeroU32::MIN,
            max_batch: 1 << 20,
            compacted: true,
            stamps: false,
            merges_batches: false,
            schemas: None,
            deletes: false,
            retention_ms: None,
            has_default_retention: false,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_new_ids_are_refused_while_their_memory_is_full() {
        let transactions = Arc::new(transactions());
        let pool = transactions.node.pools().transactional_ids.clone();
        let mut machine = TransactionMachine::new(transactions, COORDINATOR);
        let [known, new] = ["known", "new"].map(|id| TransactionalId::new(id).unwrap());
        machine.state.init(&known, Init::default(), Some(9), now_of(NOW)).unwrap();
        assert_eq!(machine.update_pressure(NOW), Pressure::None);
        assert!(pool.used() > 0);
        let _others = pool.count(None, usize::try_from(pool.room()).unwrap());
        assert_eq!(machine.update_pressure(NOW), Pressure::Full);
        let mut init = |id| machine.state.init(id, Init::default(), Some(10), now_of(NOW));
        assert_eq!(init(&new), Err(TransactionError::NoMemory));
        assert_eq!(init(&known), Ok(Producer { id: 9, epoch: 1 }));
    }

    #[tokio::test(start_paused = true)]
    async fn back_to_back_transactions_take_two_coordinator_writes_each() {
        let (transactions, ctx) = (Arc::new(transactions()), system());
        let (mut coordinator, handle) = Stepped::<TransactionMachine>::new();
        let local = || Local {
            transactions: &transactions,
            ctx: &ctx,
            topic: topic(),
            partition: COORDINATOR,
            handle: handle.clone(),
        };
        let id = TransactionalId::new("payments").unwrap();
        let mut machine = TransactionMachine::new(transactions.clone(), COORDINATOR);
        let mut producer = machine.state.init(&id, Init::default(), Some(9), now_of(NOW)).unwrap();
        machine.state.take_effects();

        for number in 1..=3_u64 {
            let mut enrolments = Box::pin(join_all((0..8).map(|index| {
                let participant = Participant::Partition(PartitionId { topic: TopicId(8), index });
                local().enrol(Some(id.clone()), producer, participant, Flow::Implicit)
            })));
            if number > 1 {
                assert_eq!(
                    coordinator.run(&mut machine, &mut enrolments),
                    (None, 0),
                    "they wait for the markers"
                );
                let id = id.clone();
                let completed = handle.submit(move |machine, now| {
                    machine.state.complete(&id, number - 1, now_of(now));
                    machine.state.take_effects()
                });
                completed.unwrap();
            }
            let (enrolled, writes) = coordinator.run(&mut machine, &mut enrolments);
            assert_eq!(enrolled, Some(vec![Ok(number); 8]));
            assert_eq!(
                writes, 1,
                "writes for the enrolments of transaction {number} and the previous completion"
            );

            let commit = EndTransaction {
                id: id.clone(),
                producer,
                decision: Decision::Commit,
                wait_for_markers: false,
                flow: Flow::Implicit,
            };
            let (next, writes) = coordinator.run(&mut machine, &mut Box::pin(local().end(commit)));
            assert_eq!(writes, 1, "writes for the decision of transaction {number}");
            producer = next.unwrap().unwrap();
        }
    }
}
