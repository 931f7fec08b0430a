//! The operations on transactions. Any broker serves them: it forwards each to the right broker and retries it there.

use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, require_caller},
    api::{
        CoordinatorInfo, EndTransaction, Flow, InitTransactions, PartitionRef, Producer, ProducerDescription,
        TRANSACTIONS_TOPIC, TransactionDescription, TransactionList, TransactionOffsets, TransactionOutcome,
        TransactionalId,
    },
    audit::Change,
    error::RequestError,
    limits::MAX_GROUP_PARTITIONS,
    metadata::{live_owner, name_of},
    names::{address, user_topic_name},
    routing::{BACKOFF, Owner, Request, Scoped, with_retry_deadline},
};
use tidemill_partition_log::PartitionLog;
use tidemill_transaction::Participant;
use tidemill_types::{ErrorCode, GroupName, PartitionId, user::ResourceKind};

use super::{
    Transactions,
    calls::{List, Producers, Stage},
    operations::{Abort, Add, Describe, End, Enrol, Initialize, Outcome},
    route::{call, call_group},
    topic,
};

/// Longest wait for a coordinator to be assigned, and for all coordinators to list their ids.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time that a write waits for its partition to join the transaction.
const ENROL_TIMEOUT: Duration = Duration::from_secs(10);

impl Transactions {
    /// Starts a producer for a transactional id. It fences earlier producers and aborts their open transaction.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT`, `PRODUCER_FENCED`, or a retryable error.
    pub fn init_transactions<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: InitTransactions,
    ) -> BoxFuture<'a, Result<Producer, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Transaction(request.id.as_str()))?;
            let topic =
                self.metadata.get_or_create(&topic::TRANSACTIONS, with_retry_deadline(ctx).deadline).await?;
            call(self, ctx, Scoped(topic::partition_of_id(&topic, &request.id), Initialize(request))).await
        })
    }

    /// Adds all partitions to the producer's transaction, or none. The implicit flow does not need it.
    ///
    /// # Errors
    /// A partition does not exist, or as [`Self::end_transaction`].
    pub fn add_partitions_to_transaction<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: &'a TransactionalId,
        producer: Producer,
        partitions: &'a [PartitionRef],
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Write, Resource::Transaction(id.as_str()))?;
            RequestError::check_count("partitions", partitions.len(), 1, MAX_GROUP_PARTITIONS)?;
            let mut participants = Vec::with_capacity(partitions.len());
            for p in partitions {
                authorize(ctx, Permission::Write, Resource::Topic(&p.topic))?;
                user_topic_name("topic", &p.topic)?;
                let topic =
                    self.metadata.existing_topic(ctx, "topic", &p.topic).await?.with_id(p.topic_id)?;
                participants.push(Participant::Partition(topic.partition(p.partition)?));
            }
            let add = Add(id.clone(), producer, participants);
            self.ask_coordinator(ctx, Permission::Write, id, add).await.map(drop)
        })
    }

    /// Adds a group to the producer's transaction. The implicit flow does not need it.
    ///
    /// # Errors
    /// As [`Self::end_transaction`].
    pub fn add_group_to_transaction<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: &'a TransactionalId,
        producer: Producer,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
            let add = Add(id.clone(), producer, vec![Participant::Group(group.clone())]);
            self.ask_coordinator(ctx, Permission::Write, id, add).await.map(drop)
        })
    }

    /// Stages offsets, all or none. They become the group's committed offsets if the transaction commits.
    ///
    /// # Errors
    /// As [`Groups::commit_offsets`](crate::groups::Groups::commit_offsets) and [`Self::end_transaction`].
    pub fn commit_transaction_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: TransactionOffsets,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let TransactionOffsets {
                id,
                producer,
                group,
                member,
                member_optional,
                beyond_end,
                offsets,
                flow,
            } = request;
            authorize(ctx, Permission::Write, Resource::Transaction(id.as_str()))?;
            authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
            RequestError::check_count("offsets", offsets.len(), 1, MAX_GROUP_PARTITIONS)?;
            let ctx = &with_retry_deadline(ctx);
            let mut topics = Vec::with_capacity(offsets.len());
            for (partition, _) in &offsets {
                authorize(ctx, Permission::Read, Resource::Topic(&partition.topic))?;
                topics.push(self.metadata.existing_topic(ctx, "topic", &partition.topic).await?);
            }
            let mut retry = BACKOFF.start_for(ctx.deadline.remaining().unwrap_or_default());
            let ids = loop {
                if beyond_end {
                    let all = topics.into_iter().zip(&offsets);
                    let ids = all.map(|(topic, (p, _))| topic.with_id(p.topic_id)?.partition(p.partition));
                    break ids.collect::<Result<Vec<_>, _>>()?;
                }
                match self
                    .groups
                    .check_offsets(ctx, &offsets)
                    .await
                    .into_iter()
                    .collect::<Result<Vec<_>, _>>()
                {
                    Err(e) if e.code().retryable() && retry.pause().await => {}
                    checked => break checked?,
                }
            };
            let offsets = ids.into_iter().zip(offsets).map(|(id, (_, committed))| (id, committed)).collect();
            let stage = Stage { id, producer, group, member, member_optional, offsets, flow };
            call_group(self, ctx, Scoped((), stage)).await
        })
    }

    /// Commits or aborts a transaction, and returns the producer for the next one. Success is final.
    ///
    /// # Errors
    /// `UNKNOWN_TRANSACTION`, `PRODUCER_FENCED`, `TRANSACTION_ABORTED`, `INVALID_TRANSACTION_STATE`, or a retryable error. After
    /// `OUTCOME_UNKNOWN`, repeat the request or call [`Self::transaction_outcome`]. With [`RequestContext::connection`], also
    /// `NOT_OWNER`, and `NOT_READY` on a replaced connection, which is then closed.
    pub fn end_transaction<'a>(
        &'a self,
        ctx: &'a RequestContext,
        request: EndTransaction,
    ) -> BoxFuture<'a, Result<Producer, RequestError>> {
        Box::pin(async move {
            let id = request.id.clone();
            self.ask_coordinator(ctx, Permission::Write, &id, End(request)).await
        })
    }

    /// What became of the transaction of `producer`, even if that producer is fenced.
    ///
    /// # Errors
    /// `UNKNOWN_TRANSACTION`, or a retryable error.
    pub fn transaction_outcome<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: &'a TransactionalId,
        producer: Producer,
    ) -> BoxFuture<'a, Result<TransactionOutcome, RequestError>> {
        Box::pin(async move {
            self.ask_coordinator(ctx, Permission::Describe, id, Outcome(id.clone(), producer)).await
        })
    }

    /// A transactional id with its unfinished transaction.
    ///
    /// # Errors
    /// `UNKNOWN_TRANSACTION`, or a retryable error.
    pub fn describe_transaction<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: &'a TransactionalId,
    ) -> BoxFuture<'a, Result<TransactionDescription, RequestError>> {
        Box::pin(async move {
            let mut found = self.ask_coordinator(ctx, Permission::Describe, id, Describe(id.clone())).await?;
            found.partitions.retain(|(topic, _)| may_describe(ctx, Resource::Topic(topic)));
            found.groups.retain(|group| may_describe(ctx, Resource::Group(group.as_str())));
            Ok(found)
        })
    }

    /// Aborts the id's open transaction as a timeout would, and returns whether there was one.
    ///
    /// # Errors
    /// `UNKNOWN_TRANSACTION`, or a retryable error.
    pub fn abort_transaction<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: &'a TransactionalId,
    ) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let is_allowed = ctx.permits(Permission::Manage, ResourceKind::Transaction, id.as_str());
            let audit =
                ctx.audit(Change::new("abort transaction", "transaction", id).expected(is_allowed)).await;
            let aborted = self.ask_coordinator(ctx, Permission::Manage, id, Abort(id.clone())).await;
            audit.finish_if(aborted, |was_open| *was_open).await
        })
    }

    /// Lists all transactional ids. Coordinators that do not respond are named in [`TransactionList::missing`].
    ///
    /// # Errors
    /// The request is not authorized, or the quorum is unavailable.
    pub fn list_transactions<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<TransactionList, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let ctx = &with_retry_deadline(&ctx.with_deadline(ctx.deadline.at_most(COORDINATOR_TIMEOUT)));
            match topic::existing(self, ctx).await {
                Err(e) if e.code() == ErrorCode::UnknownTransaction => return Ok(TransactionList::default()),
                found => found?,
            };
            let others = self.metadata.other_brokers();
            let remote = join_all(others.iter().map(|other| self.router.send(ctx, other, Scoped((), List))));
            let (all, remote) = tokio::join!(self.list_own_transactions(ctx), remote);
            let mut all = all?;
            for list in remote.into_iter().flatten() {
                all.missing.retain(|index| list.missing.contains(index));
                all.transactions.extend(list.transactions);
            }
            all.transactions.retain(|t| may_describe(ctx, Resource::Transaction(t.id.as_str())));
            all.transactions.sort_by(|a, b| a.id.cmp(&b.id));
            all.transactions.dedup_by(|a, b| a.id == b.id);
            Ok(all)
        })
    }

    /// The transactional ids that this broker coordinates.
    ///
    /// # Errors
    /// As [`Self::list_transactions`], or `NOT_READY` while a coordinator is missing.
    pub fn coordinated_transactions<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<TransactionDescription>, RequestError>> {
        Box::pin(async move {
            let list = self.list_transactions(ctx).await?;
            if !list.missing.is_empty() {
                return Err(RequestError::not_ready("a transaction coordinator is loading"));
            }
            let own = self
                .metadata
                .mirror()
                .table()
                .member(self.node.member())
                .map(|member| address(&member.endpoint));
            Ok(list.transactions.into_iter().filter(|t| own.as_ref() == Some(&t.coordinator)).collect())
        })
    }

    /// The idempotent and transactional producers of a partition: at most 10,000, those with an open transaction first.
    ///
    /// # Errors
    /// The partition does not exist, or a retryable error.
    pub fn describe_producers<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        partition: u32,
    ) -> BoxFuture<'a, Result<Vec<ProducerDescription>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Topic(topic))?;
            let id = self.metadata.existing_topic(ctx, "topic", topic).await?.partition(partition)?;
            call(self, ctx, Scoped((), Producers(id))).await
        })
    }

    /// Returns the broker that coordinates a transactional id.
    ///
    /// # Errors
    /// `NO_OWNER` or `NOT_READY` while there is none.
    pub fn find_transaction_coordinator<'a>(
        &'a self,
        ctx: &'a RequestContext,
        id: &'a TransactionalId,
    ) -> BoxFuture<'a, Result<CoordinatorInfo, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Transaction(id.as_str()))?;
            let ctx = &ctx.with_deadline(ctx.deadline.at_most(COORDINATOR_TIMEOUT));
            let topic = self.metadata.get_or_create(&topic::TRANSACTIONS, ctx.deadline).await?;
            let partition = topic::partition_of_id(&topic, id);
            self.metadata
                .wait_until(ctx.deadline, || self.transaction_coordinator_of(partition).is_some())
                .await;
            self.transaction_coordinator_of(partition)
                .ok_or_else(|| RequestError::no_owner(&name_of(&topic, partition)))
        })
    }

    pub(super) fn transaction_coordinator_of(&self, id: PartitionId) -> Option<CoordinatorInfo> {
        let table = self.metadata.mirror().table();
        let partition = table.partition(id)?;
        let owner = live_owner(partition, &table)?;
        let (address, name) = (address(&owner.endpoint), owner.name.clone());
        Some(CoordinatorInfo { address, name, partition: id.index, epoch: partition.epoch })
    }

    /// Makes `log` accept the producer's transactional batches, once its coordinator has durably enrolled the partition (T5).
    /// After an error, the batches are not written.
    pub(crate) async fn enrol_partition(
        &self,
        ctx: &RequestContext,
        log: &PartitionLog,
        producer: Producer,
        flow: Flow,
    ) -> Result<(), RequestError> {
        let ctx = &ctx.with_deadline(ctx.deadline.at_most(ENROL_TIMEOUT));
        let enrolled = async {
            let partition = topic::partition_of_producer(&topic::existing(self, ctx).await?, producer);
            let enrol = Enrol(None, producer, Participant::Partition(log.id()), flow);
            let number = call(self, ctx, Scoped(partition, enrol)).await?;
            self.known_producers.remember(&ctx.principal, producer.id);
            let granted = ctx.deadline.bound(log.grant(producer, number)).await?;
            granted.map_err(|e| RequestError::new(e.code(), e.to_string()))
        };
        enrolled.await.map_err(|e| match e.code() {
            ErrorCode::ConcurrentTransactions => e,
            code if code.retryable() => {
                let why =
                    format!("the partition could not join the transaction through {TRANSACTIONS_TOPIC}: {e}");
                RequestError::new(ErrorCode::NotWritten, why)
            }
            _ => e,
        })
    }

    /// Whether the caller's transactional batches can be appended without [`Self::enrol_partition`].
    pub(crate) fn is_enrolled(&self, ctx: &RequestContext, log: &PartitionLog, producer: Producer) -> bool {
        log.admits(producer) && self.known_producers.allows(&ctx.principal, producer.id)
    }

    async fn ask_coordinator<R: Request<Part = Self, Scope = PartitionId, Target = Owner>>(
        &self,
        ctx: &RequestContext,
        permission: Permission,
        id: &TransactionalId,
        request: R,
    ) -> Result<R::Response, RequestError> {
        authorize(ctx, permission, Resource::Transaction(id.as_str()))?;
        let topic = topic::existing(self, ctx).await?;
        let partition = topic::partition_of_id(&topic, id);
        // T10: the order of connections is known only on their own broker.
        if ctx.connection.is_some() {
            return request.run(self, ctx, partition).await;
        }
        call(self, ctx, Scoped(partition, request)).await
    }
}
