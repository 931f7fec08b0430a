//! The requests between brokers about transactions. `operations.rs` has those for a transaction coordinator.

use tidemill_broker_base::{
    api::{ProducerDescription, TransactionList},
    peers::Service,
    routing::{AnyBroker, GroupCoordinator, Owner, Scoped, declare_requests},
};
use tidemill_group::{Commit, Committed, Enrolment, MemberId};
use tidemill_transaction::{Flow, Marker, Participant, Producer, TransactionalId};
use tidemill_types::{GroupName, PartitionId};

use super::{Transactions, operations::Enrol, route::call, serve::bounded_wait, topic};

declare_requests! {
    service = Service::Transactions, scope_tag = [];
    pub(super) fn dispatch(transactions: &Transactions, ctx, scope: ());

    /// Lists the transactions of a broker's coordinators.
    List -> TransactionList
    where tag = [1], target = AnyBroker, repeatable = true
    { Box::pin(transactions.list_own_transactions(ctx)).await }

    /// Delivers a marker to the participants on one broker. Returns for each whether the marker is durable.
    Markers(marker: Marker, participants: Vec<Participant>) -> Vec<bool>
    where tag = [2], target = AnyBroker, repeatable = true
    { Ok(transactions.write_markers(bounded_wait(ctx), marker, participants).await) }

    /// Takes a guard, enrols the group, and stages the offsets unless a marker has voided the guard meanwhile (T8). The
    /// sender has checked that their partitions exist.
    Stage {
        id: TransactionalId,
        producer: Producer,
        group: GroupName,
        member: Option<(MemberId, u64)>,
        member_optional: bool,
        offsets: Vec<(PartitionId, Committed)>,
        flow: Flow,
    } -> ()
    where tag = [3], target = GroupCoordinator(group), repeatable = true
    {
        let commit = Commit { group: group.clone(), member, number: 0, offsets };
        let staging = transactions.groups.begin_staging(ctx, commit, producer.id).await?;
        let partition = topic::partition_of_id(&topic::existing(transactions, ctx).await?, &id);
        let enrol = Enrol(Some(id), producer, Participant::Group(group), flow);
        let number = call(transactions, ctx, Scoped(partition, enrol)).await?;
        let (producer_id, producer_epoch, guard) = (producer.id, producer.epoch, staging.guard);
        staging.finish(ctx, Enrolment { producer_id, producer_epoch, number, guard, member_optional }).await
    }

    /// Describes the producers of a partition.
    Producers(partition: PartitionId) -> Vec<ProducerDescription>
    where tag = [4], target = Owner(partition), repeatable = true
    { Box::pin(transactions.own_producers(ctx, partition)).await }
}
