//! Executes a request on the broker that it was routed to.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidemill_group::{Commit, Enrolment};
use tidemill_transaction::{AbortReason, Coordinator, Entry, Init, Now, Participant, TransactionError};
use tidemill_types::{Epoch, ErrorCode, PartitionId, user::ResourceKind};

use super::{
    Transactions,
    machine::{TransactionMachine, now_of},
    route::ask,
    topic,
    wire::{Operation, Request, Stage, decode, encode},
};
use crate::{
    access::{Permission, RequestContext, Resource, deny, permits, require_broker},
    api::{
        ProducerDescription, TRANSACTIONS_TOPIC, TransactionDescription, TransactionList, TransactionalId,
    },
    coordinator::handle::Handle,
    deadline::Deadline,
    error::{RequestError, quoted},
    metadata::{Topic, name_of},
};

/// Longest wait for a coordinator to load, or for the markers of a transaction.
const WAIT: Duration = Duration::from_secs(5);
/// Producers in one description of a partition.
const MAX_PRODUCERS: usize = 10_000;
/// Bytes of one broker's list of ids.
const MAX_LIST_BYTES: usize = 3 << 20;

/// The transactional id of an operation, or the producer id that leads to it.
type Subject = Result<TransactionalId, i64>;

/// The end of a wait that leaves time to respond.
fn bounded_wait(ctx: &RequestContext) -> Deadline {
    Deadline::within(ctx.deadline.remaining().map_or(WAIT, |left| WAIT.min(left / 2)))
}

fn rejected(id: &TransactionalId, e: &TransactionError) -> RequestError {
    let error = RequestError::new(e.code(), format!("transactional id {}: {e}", quoted(id.as_str())));
    match e {
        TransactionError::Invalid { field, allowed } => error.with_field(field, allowed),
        _ => error,
    }
}

impl Transactions {
    /// Serves what another broker sent with [`Peers::transaction`](crate::Peers::transaction).
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the request is malformed, or the error of its operation.
    pub fn serve_transaction_request<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        Box::pin(async move {
            require_broker(ctx)?;
            self.serve_transaction(ctx, decode(&request)?).await
        })
    }

    pub(super) fn serve_transaction<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: Request,
    ) -> BoxFuture<'a, Result<Bytes, RequestError>> {
        match request {
            Request::Coordinator(partition, operation) => {
                Box::pin(self.coordinate(ctx, partition, operation))
            }
            Request::List => Box::pin(async move { encode(&self.list_own_transactions(ctx).await?) }),
            Request::Markers(marker, participants) => {
                Box::pin(
                    async move { encode(&self.write_markers(bounded_wait(ctx), marker, participants).await) },
                )
            }
            Request::Stage(stage) => Box::pin(async move { encode(&self.stage(ctx, stage).await?) }),
            Request::Producers(partition) => {
                Box::pin(async move { encode(&self.own_producers(ctx, partition).await?) })
            }
        }
    }

    /// The coordinator in a partition of the transactions topic, if it runs on this broker.
    pub(super) async fn transaction_coordinator(
        &self,
        partition: PartitionId,
        deadline: Deadline,
    ) -> Result<(Topic, Handle<TransactionMachine>), RequestError> {
        let topic = self
            .metadata
            .topic(TRANSACTIONS_TOPIC)
            .map_err(|_| RequestError::not_ready("its metadata is out of date"))?;
        let id = topic.partition(partition.index)?;
        let log = self.ownership.ready_log(&topic, id, Epoch(0), deadline).await?;
        let handle = self.coordinators.get(&log, &name_of(&topic, id), deadline).await?;
        Ok((topic, handle))
    }

    async fn coordinate(
        &self,
        ctx: &RequestContext,
        partition: PartitionId,
        operation: Operation,
    ) -> Result<Bytes, RequestError> {
        // Checked first, because a failed append makes the coordinator load its state again.
        if matches!(operation, Operation::Init(_))
            && self.ownership.owned().log(partition).is_some_and(|log| log.disks_are_full())
        {
            let why = "the bookies' disks are full, so the state of a transaction cannot be stored";
            return Err(RequestError::new(ErrorCode::DiskFull, why));
        }
        let (topic, handle) = self.transaction_coordinator(partition, bounded_wait(ctx)).await?;
        let local = Local { transactions: self, ctx, topic, partition, handle };
        match operation {
            Operation::Init(r) => {
                let init = Init { flow: r.flow, timeout_ms: r.timeout_ms, current: r.current };
                let producer = local
                    .run(Ok(r.id.clone()), move |c, id, fresh, now| c.init(id, init, fresh, now))
                    .await?;
                local.markers_confirmed(&r.id).await;
                encode(&producer)
            }
            Operation::Add(id, producer, participants) => encode(
                &local.run(Ok(id), move |c, id, _, now| c.add(id, producer, &participants, now)).await?,
            ),
            Operation::Enrol(id, producer, participant, flow) => {
                if id.is_none() {
                    local.authorize_producer_id(producer.id).await?;
                }
                let enrolled = local.run(id.ok_or(producer.id), move |c, id, _, now| {
                    c.use_flow(id, producer, flow, now);
                    c.enrol(id, producer, participant.clone(), now)
                });
                encode(&enrolled.await?)
            }
            Operation::End(r) => {
                let (producer, decision, flow) = (r.producer, r.decision, r.flow);
                let next = local.run(Ok(r.id.clone()), move |c, id, fresh, now| {
                    c.use_flow(id, producer, flow, now);
                    c.end(id, producer, decision, fresh, now)
                });
                let next = next.await?;
                if r.wait_for_markers {
                    local.markers_confirmed(&r.id).await;
                }
                encode(&next)
            }
            Operation::Outcome(id, producer) => {
                encode(&local.run(Ok(id), move |c, id, _, _| Ok(c.entry(id)?.outcome(producer))).await?)
            }
            Operation::Describe(id) => {
                let entry = local.run(Ok(id.clone()), |c, id, _, _| c.entry(id).cloned()).await?;
                let mut description = summary(&id, &entry, &self.coordinator_address(partition));
                for participant in entry.transaction.into_iter().flat_map(|t| t.participants) {
                    match participant {
                        Participant::Partition(p) => description
                            .partitions
                            .extend(self.metadata.live_topic_name(p.topic).map(|name| (name, p.index))),
                        Participant::Group(group) => description.groups.push(group),
                    }
                }
                encode(&description)
            }
            Operation::Abort(id) => {
                let aborted = local
                    .run(Ok(id.clone()), |c, id, _, now| c.abort(id, AbortReason::Administrator, now))
                    .await?;
                local.markers_confirmed(&id).await;
                encode(&aborted)
            }
            Operation::OwesMarker(producer, participant) => encode(
                &local
                    .handle
                    .query(ctx.deadline, move |m| m.state.owes_marker(producer, &participant))
                    .await?,
            ),
        }
    }

    fn coordinator_address(&self, partition: PartitionId) -> String {
        self.transaction_coordinator_of(partition).map(|c| c.address).unwrap_or_default()
    }

    pub(super) async fn list_own_transactions(
        &self,
        ctx: &RequestContext,
    ) -> Result<TransactionList, RequestError> {
        let topic = self.metadata.topic(TRANSACTIONS_TOPIC)?;
        let mut list =
            TransactionList { transactions: Vec::new(), missing: (0..topic.count.get()).collect() };
        let (mut bytes, deadline) = (0, bounded_wait(ctx));
        for index in 0..topic.count.get() {
            let partition = topic.partition(index)?;
            let Ok((_, handle)) = self.transaction_coordinator(partition, deadline).await else { continue };
            let address = self.coordinator_address(partition);
            let read = move |m: &TransactionMachine| {
                m.state.entries().map(|(id, e)| summary(id, e, &address)).collect::<Vec<_>>()
            };
            let Ok(own) = handle.query(deadline, read).await else { continue };
            list.transactions.extend(own.into_iter().take_while(|d| {
                bytes += 64 + d.id.as_str().len() + d.coordinator.len();
                bytes <= MAX_LIST_BYTES
            }));
            if bytes > MAX_LIST_BYTES {
                break;
            }
            list.missing.retain(|i| *i != index);
        }
        Ok(list)
    }

    async fn own_producers(
        &self,
        ctx: &RequestContext,
        id: PartitionId,
    ) -> Result<Vec<ProducerDescription>, RequestError> {
        let name = self
            .metadata
            .live_topic_name(id.topic)
            .ok_or_else(|| RequestError::not_ready("it does not know the topic"))?;
        let topic = self.metadata.topic(&name)?.with_id(Some(id.topic))?;
        let log = self.ownership.ready_log(&topic, id, Epoch(0), bounded_wait(ctx)).await?;
        log.confirm_ownership().await.map_err(|e| self.ownership.read_error(&topic, id, &e))?;
        let describe = |p: tidemill_partition_log::producers::ProducerSummary| ProducerDescription {
            producer: p.producer,
            last_sequence: p.last_sequence,
            last_append_ms: p.last_append_ms,
            transaction_start: p.transaction_start,
        };
        Ok(log.producers(MAX_PRODUCERS).into_iter().map(describe).collect())
    }

    /// Takes a guard, enrols the group, and stages the offsets unless a marker has voided the guard meanwhile (T8).
    async fn stage(&self, ctx: &RequestContext, stage: Stage) -> Result<(), RequestError> {
        let Stage { id, producer, group, member, member_optional, offsets, flow } = stage;
        let commit = Commit { group: group.clone(), member, number: 0, offsets };
        let staging = self.groups.begin_staging(ctx, commit, producer.id).await?;
        let partition = topic::partition_of_id(&topic::existing(self, ctx).await?, &id);
        let enrol = Operation::Enrol(Some(id), producer, Participant::Group(group), flow);
        let number: u64 = ask(self, ctx, partition, enrol).await?;
        let enrolment = Enrolment {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            number,
            guard: staging.guard,
            member_optional,
        };
        staging.finish(ctx, enrolment).await
    }
}

/// A description without partitions and groups.
fn summary(id: &TransactionalId, entry: &Entry, coordinator: &str) -> TransactionDescription {
    TransactionDescription {
        id: id.clone(),
        producer: entry.producer,
        flow: entry.flow,
        state: entry.state(),
        timeout_ms: entry.timeout_ms,
        started_ms: entry.transaction.as_ref().map(|t| t.started_ms),
        updated_ms: entry.updated_ms,
        partitions: Vec::new(),
        groups: Vec::new(),
        coordinator: coordinator.to_owned(),
    }
}

/// A request at a coordinator of this broker.
struct Local<'a> {
    transactions: &'a Transactions,
    ctx: &'a RequestContext,
    topic: Topic,
    partition: PartitionId,
    handle: Handle<TransactionMachine>,
}

impl Local<'_> {
    /// A batch names only its producer id, so the grant on its transactional id is checked here.
    async fn authorize_producer_id(&self, producer_id: i64) -> Result<(), RequestError> {
        if permits(self.ctx, Permission::Manage, Resource::Cluster) {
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
    async fn run<T: Send + 'static>(
        &self,
        subject: Subject,
        operation: impl Fn(&mut Coordinator, &TransactionalId, Option<i64>, Now) -> Result<T, TransactionError>
        + Clone
        + Send
        + Sync
        + 'static,
    ) -> Result<T, RequestError> {
        let mut fresh = None;
        loop {
            let (subject, operation) = (subject.clone(), operation.clone());
            let applied = self.handle.apply(self.ctx.deadline, move |machine, now| {
                let state = &mut machine.state;
                let id = subject.or_else(|producer_id| state.id_of(producer_id).map_err(|_| producer_id));
                let result = id.map(|id| (operation(state, &id, fresh, now_of(now)), id));
                (state.take_effects(), result)
            });
            let (result, id) = applied.await?.map_err(|producer_id| {
                let why = format!(
                    "producer id {producer_id} belongs to no transactional id; initialise the producer again"
                );
                RequestError::new(TransactionError::Unknown.code(), why)
            })?;
            match result {
                Err(TransactionError::NeedsProducerId) if fresh.is_none() => {
                    let next = self.transactions.producer_ids.next_of(self.partition.index, self.topic.count);
                    fresh = Some(self.ctx.deadline.bound(next).await.map_err(|_| RequestError::deadline())??);
                }
                Err(e @ TransactionError::Completing) => {
                    if !self.markers_confirmed(&id).await {
                        return Err(rejected(&id, &e));
                    }
                }
                result => return result.map_err(|e| rejected(&id, &e)),
            }
        }
    }

    /// Waits for a short while until the id has no decided transaction left.
    async fn markers_confirmed(&self, id: &TransactionalId) -> bool {
        let key = id.clone();
        let confirmed = move |m: &TransactionMachine| {
            m.state.entry(&key).ok().and_then(Entry::marker).is_none().then_some(())
        };
        matches!(bounded_wait(self.ctx).bound(self.handle.park(id.clone(), confirmed)).await, Ok(Ok(())))
    }
}
