//! Finds the coordinator of a group, and runs operations on it.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    api::CoordinatorInfo,
    coordinator::handle::Handle,
    deadline::Deadline,
    error::RequestError,
    metadata::{InternalTopic, Topic, live_owner, name_of},
    names::address,
};
use tidemill_group::{Coordinator, GroupError, Now, Outcome};
use tidemill_types::{CleanupPolicy, GroupName, OFFSETS_TOPIC, PartitionId};

use super::{
    Groups,
    footprint::Growth,
    machine::{GroupMachine, partition_index},
    memory::Payer,
};

/// Longest wait for a coordinator to be assigned or loaded.
pub(super) const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);

/// The internal topic of the group coordinators.
pub const OFFSETS: InternalTopic = InternalTopic {
    name: OFFSETS_TOPIC,
    // A new coordinator has to read everything that is not compacted yet.
    roll_bytes: 8 << 20,
    cleanup: CleanupPolicy::Compact,
    // In such a topic, coordinators write snapshots instead of relying on compaction.
    older_cleanup: Some(CleanupPolicy::Delete),
};

impl Groups {
    /// Returns the broker that coordinates a group.
    ///
    /// # Errors
    /// `NO_OWNER` or `NOT_READY` while there is none.
    pub fn find_coordinator<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<CoordinatorInfo, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(group.as_str()))?;
            let deadline = ctx.deadline.at_most(COORDINATOR_TIMEOUT);
            let (topic, id) = self.offsets_partition(group, deadline).await?;
            let find = || {
                let table = self.metadata.mirror().table();
                let partition = table.partition(id)?;
                let owner = live_owner(partition, &table)?;
                let (address, name) = (address(&owner.endpoint), owner.name.clone());
                Some(CoordinatorInfo { address, name, partition: id.index, epoch: partition.epoch })
            };
            self.metadata.wait_until(deadline, || find().is_some()).await;
            find().ok_or_else(|| RequestError::no_owner(&name_of(&topic, id)))
        })
    }

    /// The offsets topic, which is created if necessary, and the partition of it that holds a group.
    pub async fn offsets_partition(
        &self,
        group: &GroupName,
        deadline: Deadline,
    ) -> Result<(Topic, PartitionId), RequestError> {
        tidemill_broker_base::names::check_not_generated(group)?;
        let topic = self.metadata.get_or_create(&OFFSETS, deadline).await?;
        let id = PartitionId { topic: topic.id, index: partition_index(group, topic.count) };
        Ok((topic, id))
    }

    /// The coordinator of a group, if it runs on this broker. After an error nothing was done.
    pub(super) async fn coordinator(
        &self,
        group: &GroupName,
        deadline: Deadline,
    ) -> Result<Handle<GroupMachine>, RequestError> {
        self.restoring.check(group)?;
        let deadline = deadline.at_most(COORDINATOR_TIMEOUT);
        let (topic, id) = self.offsets_partition(group, deadline).await?;
        self.local_coordinator(&topic, id, deadline).await
    }

    /// Runs an operation on a group that this broker coordinates.
    pub(super) async fn update_group<T: Send + 'static>(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        operation: impl FnOnce(&mut Coordinator, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.coordinator(group, ctx.deadline).await?.update(group, ctx.deadline, operation).await
    }

    /// [`Self::update_group`] for a request that can make the group larger, which the caller is charged for.
    pub(super) async fn grow_group<R: Growth, T: Send + 'static>(
        &self,
        ctx: &RequestContext,
        request: R,
        operation: impl FnOnce(&mut Coordinator, R, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        let group = request.group().clone();
        let coordinator = self.coordinator(&group, ctx.deadline).await?;
        coordinator.grow(ctx, ctx.deadline, request, operation).await?.map_err(|e| group_error(&group, &e))
    }

    /// Reads the state of a group that this broker coordinates.
    pub(super) async fn query_group<T: Send + 'static>(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        read: impl FnOnce(&Coordinator, &GroupName) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        let name = group.clone();
        self.coordinator(group, ctx.deadline)
            .await?
            .query(ctx.deadline, move |m| read(&m.groups, &name))
            .await
    }
}

/// The operations of a group coordinator.
pub(super) trait GroupHandle {
    /// Runs an operation within the caller's memory limit, and returns its result once it is durable. The inner error is the
    /// group's refusal.
    async fn grow<R: Growth, T: Send + 'static>(
        &self,
        ctx: &RequestContext,
        deadline: Deadline,
        request: R,
        operation: impl FnOnce(&mut Coordinator, R, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<Result<T, GroupError>, RequestError>;

    /// Runs an operation on `group`, and returns its result once it is durable.
    async fn update<T: Send + 'static>(
        &self,
        group: &GroupName,
        deadline: Deadline,
        operation: impl FnOnce(&mut Coordinator, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<T, RequestError>;

    /// The same, with the group's refusal as the inner error.
    async fn try_update<T: Send + 'static>(
        &self,
        deadline: Deadline,
        operation: impl FnOnce(&mut Coordinator, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<Result<T, GroupError>, RequestError>;
}

impl GroupHandle for Handle<GroupMachine> {
    async fn grow<R: Growth, T: Send + 'static>(
        &self,
        ctx: &RequestContext,
        deadline: Deadline,
        request: R,
        operation: impl FnOnce(&mut Coordinator, R, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<Result<T, GroupError>, RequestError> {
        let payer = Payer::of(ctx);
        let applied = self.apply(deadline, move |machine, now| {
            let Outcome { effects, answer } =
                machine.accounts.run(&mut machine.groups, &payer, request, |c, r| operation(c, r, now));
            (effects, answer)
        });
        applied.await
    }

    async fn update<T: Send + 'static>(
        &self,
        group: &GroupName,
        deadline: Deadline,
        operation: impl FnOnce(&mut Coordinator, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<T, RequestError> {
        self.try_update(deadline, operation).await?.map_err(|e| group_error(group, &e))
    }

    async fn try_update<T: Send + 'static>(
        &self,
        deadline: Deadline,
        operation: impl FnOnce(&mut Coordinator, Now) -> Outcome<T> + Send + 'static,
    ) -> Result<Result<T, GroupError>, RequestError> {
        let applied = self.apply(deadline, |machine, now| {
            let Outcome { effects, answer } = operation(&mut machine.groups, now);
            (effects, answer)
        });
        applied.await
    }
}

/// Translates an error of the group coordinator.
pub(super) fn group_error(group: &GroupName, e: &GroupError) -> RequestError {
    let error = RequestError::new(e.code(), format!("group {group}: {e}"));
    match e {
        GroupError::Invalid { field, why } => error.with_field(field, why),
        GroupError::Fenced { epoch, .. } => error.with("member_epoch", epoch.to_string()),
        _ => error,
    }
}
