//! The requests to a transaction coordinator, and what each does there.

use tidemill_broker_base::{
    api::{
        EndTransaction, Flow, InitTransactions, Producer, TransactionDescription, TransactionOutcome,
        TransactionalId,
    },
    error::RequestError,
    peers::Service,
    routing::{Owner, declare_requests},
};
use tidemill_transaction::{AbortReason, Init, Participant};
use tidemill_types::{ErrorCode, PartitionId};

use super::{Transactions, local::Local, serve::summary};

/// The first byte of a request to the coordinator in a partition of the transactions topic.
pub(super) const TAG: u8 = 0;

declare_requests! {
    service = Service::Transactions, scope_tag = [TAG];
    pub(super) fn dispatch(transactions: &Transactions, ctx, partition: PartitionId);

    /// Starts a producer.
    Initialize(request: InitTransactions) -> Producer
    where tag = [0], target = Owner(partition), repeatable = true, needs_disk_space = true
    {
        // Checked first, because a failed append makes the coordinator load its state again.
        if transactions.ownership.owned().log(partition).is_some_and(|log| log.disks_are_full()) {
            let why = "the bookies' disks are full, so the state of a transaction cannot be stored";
            return Err(RequestError::new(ErrorCode::DiskFull, why));
        }
        Local::open(transactions, ctx, partition).await?.init(request).await
    }

    /// Adds participants, and returns the transaction's number.
    Add(id: TransactionalId, producer: Producer, participants: Vec<Participant>) -> u64
    where tag = [1], target = Owner(partition), repeatable = true
    { Local::open(transactions, ctx, partition).await?.add(id, producer, participants).await }

    /// Enrols a participant, and returns the transaction's number. A partition knows only the producer id.
    Enrol(id: Option<TransactionalId>, producer: Producer, participant: Participant, flow: Flow) -> u64
    where tag = [2], target = Owner(partition), repeatable = true
    { Local::open(transactions, ctx, partition).await?.enrol(id, producer, participant, flow).await }

    /// Commits or aborts a transaction, and returns the producer for the next one.
    End(request: EndTransaction) -> Producer
    where tag = [3], target = Owner(partition), repeatable = true
    { Local::open(transactions, ctx, partition).await?.end(request).await }

    /// Asks how a producer's transaction ended.
    Outcome(id: TransactionalId, producer: Producer) -> TransactionOutcome
    where tag = [4], target = Owner(partition), repeatable = true
    {
        let local = Local::open(transactions, ctx, partition).await?;
        local.run(Ok(id), move |c, id, _, _| Ok(c.entry(id)?.outcome(producer))).await
    }

    /// Describes a transactional id with its participants.
    Describe(id: TransactionalId) -> TransactionDescription
    where tag = [5], target = Owner(partition), repeatable = true
    { Local::open(transactions, ctx, partition).await?.describe(id).await }

    /// Aborts the open transaction, and returns whether there was one. A second attempt could hit the producer's next
    /// transaction. All other requests name what they apply to.
    Abort(id: TransactionalId) -> bool
    where tag = [6], target = Owner(partition), repeatable = false
    {
        let local = Local::open(transactions, ctx, partition).await?;
        let aborted =
            local.run(Ok(id.clone()), |c, id, _, now| c.abort(id, AbortReason::Administrator, now)).await?;
        local.markers_confirmed(&id).await;
        Ok(aborted)
    }

    /// Asks whether the coordinator will send a marker to a participant.
    OwesMarker(producer: Producer, participant: Participant) -> bool
    where tag = [7], target = Owner(partition), repeatable = true
    {
        let local = Local::open(transactions, ctx, partition).await?;
        local.handle.query(ctx.deadline, move |m| m.state.owes_marker(producer, &participant)).await
    }
}

impl Local<'_> {
    async fn init(self, request: InitTransactions) -> Result<Producer, RequestError> {
        let init = Init { flow: request.flow, timeout_ms: request.timeout_ms, current: request.current };
        let producer =
            self.run(Ok(request.id.clone()), move |c, id, fresh, now| c.init(id, init, fresh, now)).await?;
        self.markers_confirmed(&request.id).await;
        Ok(producer)
    }

    async fn add(
        self,
        id: TransactionalId,
        producer: Producer,
        participants: Vec<Participant>,
    ) -> Result<u64, RequestError> {
        let connection = self.ctx.connection;
        let added = self.run(Ok(id), move |c, id, _, now| {
            let number = c.add(id, producer, &participants, now)?;
            if let Some(connection) = connection {
                c.note_connection(id, connection);
            }
            Ok(number)
        });
        added.await
    }

    pub(super) async fn enrol(
        self,
        id: Option<TransactionalId>,
        producer: Producer,
        participant: Participant,
        flow: Flow,
    ) -> Result<u64, RequestError> {
        if id.is_none() {
            self.authorize_producer_id(producer.id).await?;
        }
        let enrolled = self.run(id.ok_or(producer.id), move |c, id, _, now| {
            c.use_flow(id, producer, flow, now);
            c.enrol(id, producer, participant.clone(), now)
        });
        enrolled.await
    }

    pub(super) async fn end(self, request: EndTransaction) -> Result<Producer, RequestError> {
        let EndTransaction { id, producer, decision, wait_for_markers, flow } = request;
        let admitted = match decision {
            tidemill_transaction::Decision::Commit => Some(self.transactions.gate.admit().await),
            tidemill_transaction::Decision::Abort => None,
        };
        let connection = self.ctx.connection;
        let next = self.run(Ok(id.clone()), move |c, id, fresh, now| {
            if let Some(connection) = connection {
                c.check_connection(id, producer, connection)?;
            }
            c.use_flow(id, producer, flow, now);
            c.end(id, producer, decision, fresh, now)
        });
        let next = next.await?;
        drop(admitted);
        if wait_for_markers {
            self.markers_confirmed(&id).await;
        }
        Ok(next)
    }

    async fn describe(self, id: TransactionalId) -> Result<TransactionDescription, RequestError> {
        let entry = self.run(Ok(id.clone()), |c, id, _, _| c.entry(id).cloned()).await?;
        let transactions = self.transactions;
        let mut description = summary(&id, &entry, &transactions.coordinator_address(self.partition));
        for participant in entry.transaction.into_iter().flat_map(|t| t.participants) {
            match participant {
                Participant::Partition(p) => description
                    .partitions
                    .extend(transactions.metadata.live_topic_name(p.topic).map(|name| (name, p.index))),
                Participant::Group(group) => description.groups.push(group),
            }
        }
        Ok(description)
    }
}
