//! The typed requests to a transaction coordinator, and what each does there.

use serde::{Serialize, de::DeserializeOwned};
use tidemill_transaction::{AbortReason, Init, Participant};
use tidemill_types::{ErrorCode, PartitionId};

use super::{
    Transactions,
    calls::TransactionRequest,
    local::Local,
    serve::summary,
    wire::{Operation, Request},
};
use crate::{
    access::RequestContext,
    api::{
        EndTransaction, Flow, InitTransactions, Producer, TransactionDescription, TransactionOutcome,
        TransactionalId,
    },
    error::RequestError,
    peers::Forwarded,
    routing::FullDisks,
};

/// A request that travels as an [`Operation`].
pub(super) trait CoordinatorRequest: Clone + Send + Sync + 'static {
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Whether it may be sent again after an attempt that may have taken effect.
    const REPEATABLE: bool = true;
    /// Whether it is refused at once, and not retried, while the disks are full.
    const NEEDS_DISK_SPACE: bool = false;

    fn into_wire(self) -> Operation;

    fn run(self, local: Local<'_>) -> Forwarded<'_, Self::Response>;
}

/// A request for the coordinator in a partition of the transactions topic.
#[derive(Clone)]
pub(super) struct ToCoordinator<R>(pub(super) PartitionId, pub(super) R);

impl<R: CoordinatorRequest> TransactionRequest for ToCoordinator<R> {
    type Response = R::Response;

    const REPEATABLE: bool = R::REPEATABLE;
    const FULL_DISKS: FullDisks = if R::NEEDS_DISK_SPACE { FullDisks::Stop } else { FullDisks::Retry };

    fn into_wire(self) -> Request {
        Request::Coordinator(self.0, self.1.into_wire())
    }

    fn run<'a>(self, transactions: &'a Transactions, ctx: &'a RequestContext) -> Forwarded<'a, R::Response> {
        let Self(partition, request) = self;
        Box::pin(async move {
            // Checked first, because a failed append makes the coordinator load its state again.
            if R::NEEDS_DISK_SPACE
                && transactions.ownership.owned().log(partition).is_some_and(|log| log.disks_are_full())
            {
                let why = "the bookies' disks are full, so the state of a transaction cannot be stored";
                return Err(RequestError::new(ErrorCode::DiskFull, why));
            }
            request.run(Local::open(transactions, ctx, partition).await?).await
        })
    }
}

impl CoordinatorRequest for InitTransactions {
    type Response = Producer;

    const NEEDS_DISK_SPACE: bool = true;

    fn into_wire(self) -> Operation {
        Operation::Init(self)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, Producer> {
        Box::pin(async move {
            let init = Init { flow: self.flow, timeout_ms: self.timeout_ms, current: self.current };
            let producer =
                local.run(Ok(self.id.clone()), move |c, id, fresh, now| c.init(id, init, fresh, now)).await?;
            local.markers_confirmed(&self.id).await;
            Ok(producer)
        })
    }
}

/// Adds participants, and returns the transaction's number.
#[derive(Clone)]
pub(super) struct Add(pub(super) TransactionalId, pub(super) Producer, pub(super) Vec<Participant>);

impl CoordinatorRequest for Add {
    type Response = u64;

    fn into_wire(self) -> Operation {
        Operation::Add(self.0, self.1, self.2)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, u64> {
        Box::pin(async move {
            let Self(id, producer, participants) = self;
            let connection = local.ctx.connection;
            let added = local.run(Ok(id), move |c, id, _, now| {
                let number = c.add(id, producer, &participants, now)?;
                if let Some(connection) = connection {
                    c.note_connection(id, connection);
                }
                Ok(number)
            });
            added.await
        })
    }
}

/// Enrols a participant, and returns the transaction's number. A partition knows only the producer id.
#[derive(Clone)]
pub(super) struct Enrol(
    pub(super) Option<TransactionalId>,
    pub(super) Producer,
    pub(super) Participant,
    pub(super) Flow,
);

impl CoordinatorRequest for Enrol {
    type Response = u64;

    fn into_wire(self) -> Operation {
        Operation::Enrol(self.0, self.1, self.2, self.3)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, u64> {
        Box::pin(async move {
            let Self(id, producer, participant, flow) = self;
            if id.is_none() {
                local.authorize_producer_id(producer.id).await?;
            }
            let enrolled = local.run(id.ok_or(producer.id), move |c, id, _, now| {
                c.use_flow(id, producer, flow, now);
                c.enrol(id, producer, participant.clone(), now)
            });
            enrolled.await
        })
    }
}

impl CoordinatorRequest for EndTransaction {
    type Response = Producer;

    fn into_wire(self) -> Operation {
        Operation::End(self)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, Producer> {
        Box::pin(async move {
            let (producer, decision, flow) = (self.producer, self.decision, self.flow);
            let admitted = match decision {
                tidemill_transaction::Decision::Commit => Some(local.transactions.gate.admit().await),
                tidemill_transaction::Decision::Abort => None,
            };
            let connection = local.ctx.connection;
            let next = local.run(Ok(self.id.clone()), move |c, id, fresh, now| {
                if let Some(connection) = connection {
                    c.check_connection(id, producer, connection)?;
                }
                c.use_flow(id, producer, flow, now);
                c.end(id, producer, decision, fresh, now)
            });
            let next = next.await?;
            drop(admitted);
            if self.wait_for_markers {
                local.markers_confirmed(&self.id).await;
            }
            Ok(next)
        })
    }
}

/// Asks how a producer's transaction ended.
#[derive(Clone)]
pub(super) struct Outcome(pub(super) TransactionalId, pub(super) Producer);

impl CoordinatorRequest for Outcome {
    type Response = TransactionOutcome;

    fn into_wire(self) -> Operation {
        Operation::Outcome(self.0, self.1)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, TransactionOutcome> {
        Box::pin(async move {
            let Self(id, producer) = self;
            local.run(Ok(id), move |c, id, _, _| Ok(c.entry(id)?.outcome(producer))).await
        })
    }
}

/// Describes a transactional id with its participants.
#[derive(Clone)]
pub(super) struct Describe(pub(super) TransactionalId);

impl CoordinatorRequest for Describe {
    type Response = TransactionDescription;

    fn into_wire(self) -> Operation {
        Operation::Describe(self.0)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, TransactionDescription> {
        Box::pin(async move {
            let entry = local.run(Ok(self.0.clone()), |c, id, _, _| c.entry(id).cloned()).await?;
            let transactions = local.transactions;
            let mut description =
                summary(&self.0, &entry, &transactions.coordinator_address(local.partition));
            for participant in entry.transaction.into_iter().flat_map(|t| t.participants) {
                match participant {
                    Participant::Partition(p) => description
                        .partitions
                        .extend(transactions.metadata.live_topic_name(p.topic).map(|name| (name, p.index))),
                    Participant::Group(group) => description.groups.push(group),
                }
            }
            Ok(description)
        })
    }
}

/// Aborts the open transaction, and returns whether there was one.
#[derive(Clone)]
pub(super) struct Abort(pub(super) TransactionalId);

impl CoordinatorRequest for Abort {
    type Response = bool;

    // A second abort could hit the producer's next transaction. All other requests name what they apply to.
    const REPEATABLE: bool = false;

    fn into_wire(self) -> Operation {
        Operation::Abort(self.0)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, bool> {
        Box::pin(async move {
            let aborted = local
                .run(Ok(self.0.clone()), |c, id, _, now| c.abort(id, AbortReason::Administrator, now))
                .await?;
            local.markers_confirmed(&self.0).await;
            Ok(aborted)
        })
    }
}

/// Asks whether the coordinator will send a marker to a participant.
#[derive(Clone)]
pub(super) struct OwesMarker(pub(super) Producer, pub(super) Participant);

impl CoordinatorRequest for OwesMarker {
    type Response = bool;

    fn into_wire(self) -> Operation {
        Operation::OwesMarker(self.0, self.1)
    }

    fn run(self, local: Local<'_>) -> Forwarded<'_, bool> {
        Box::pin(async move {
            let Self(producer, participant) = self;
            local.handle.query(local.ctx.deadline, move |m| m.state.owes_marker(producer, &participant)).await
        })
    }
}
