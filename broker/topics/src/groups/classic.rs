//! Groups whose members use Kafka's protocols. Each operation runs on the group's coordinator.
//!
//! The outer error of a result is about reaching the coordinator, and the inner one is the group's refusal.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, require_caller},
    audit::{Change, Outcome},
    coordinator::handle::Handle,
    error::RequestError,
};
use tidemill_group::{
    Api, Assignment, Commit, CommitDone, Committed, Coordinator, Group, GroupError, Leave, Member, MemberId,
    Poll,
    classic::{ClassicGroup, ClassicJoin, Identity, Joined, Phase, SyncRequest, Synced},
};
use tidemill_partition_log::OffsetSpec;
use tidemill_types::{Assignor, GroupName, Offset, PartitionId};

use super::{Groups, find::GroupHandle, grants::authorize_subscription, machine::GroupMachine};

type GroupResult<T> = Result<Result<T, GroupError>, RequestError>;

/// The state of any group in the terms of the classic protocol.
#[derive(Clone, Debug)]
pub struct GroupStatus {
    /// Its name.
    pub name: GroupName,
    /// Its epoch, or generation.
    pub epoch: u64,
    /// Its configured assignor, which classic members do not use.
    pub assignor: Assignor,
    /// A group without classic members is `Preparing` until all have their target assignment.
    pub phase: Phase,
    /// Set if its members, or its last ones, use the classic protocol.
    pub classic: Option<ClassicGroup>,
}

impl GroupStatus {
    fn of(name: &GroupName, group: &Group) -> Self {
        let phase = match &group.state.classic {
            Some(classic) => classic.phase,
            None if group.state.members.is_empty() => Phase::Empty,
            None if group.is_settled() => Phase::Stable,
            None => Phase::Preparing,
        };
        Self {
            name: name.clone(),
            epoch: group.state.epoch,
            assignor: group.assignor(),
            phase,
            classic: group.state.classic.clone(),
        }
    }
}

/// A group's status and its members.
type GroupMembers = (GroupStatus, Vec<(MemberId, Member)>);

impl Groups {
    async fn classic_coordinator(
        &self,
        ctx: &RequestContext,
        permission: Permission,
        group: &GroupName,
    ) -> Result<Handle<GroupMachine>, RequestError> {
        authorize(ctx, permission, Resource::Group(group.as_str()))?;
        self.coordinator(group, ctx.deadline).await
    }

    /// Joins a group, and waits for the other members. The group's timeouts bound that wait, not the deadline. Also returns
    /// the id of the static member that was replaced, if any.
    ///
    /// # Errors
    /// Another broker coordinates the group, or the coordinator moved.
    pub fn join_classic_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        join: ClassicJoin,
    ) -> BoxFuture<'a, GroupResult<(Joined, Option<MemberId>)>> {
        Box::pin(async move {
            let who = join.who.clone();
            let coordinator = self.classic_coordinator(ctx, Permission::Read, &who.group).await?;
            let replaced = match coordinator.grow(ctx, ctx.deadline, join, Coordinator::classic_join).await? {
                Ok(replaced) => replaced,
                Err(refused) => {
                    if refused == GroupError::Redriven {
                        // The response has no room for a text.
                        tracing::warn!(group = %who.group, why = %refused, "a Kafka consumer cannot join");
                    }
                    return Ok(Err(refused));
                }
            };
            let key = (who.group.clone(), who.member.clone());
            let joined = coordinator.park(key, move |m| m.groups.joined(&who)).await?;
            Ok(joined.map(|joined| (joined, replaced)))
        })
    }

    /// Returns a member's assignment once the group's leader has sent it.
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn sync_classic_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        sync: SyncRequest,
    ) -> BoxFuture<'a, GroupResult<Synced>> {
        Box::pin(async move {
            let (who, generation) = (sync.who.clone(), sync.generation);
            let coordinator = self.classic_coordinator(ctx, Permission::Read, &who.group).await?;
            if let Err(refused) = coordinator.grow(ctx, ctx.deadline, sync, Coordinator::classic_sync).await?
            {
                return Ok(Err(refused));
            }
            let key = (who.group.clone(), who.member.clone());
            coordinator.park(key, move |m| m.groups.synced(&who, generation)).await
        })
    }

    /// Keeps a member's session alive.
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn classic_heartbeat<'a>(
        &'a self,
        ctx: &'a RequestContext,
        who: Identity,
        generation: u64,
    ) -> BoxFuture<'a, GroupResult<()>> {
        Box::pin(async move {
            let coordinator = self.classic_coordinator(ctx, Permission::Read, &who.group).await?;
            coordinator
                .try_update(ctx.deadline, move |c, now| c.classic_heartbeat(&who, generation, now))
                .await
        })
    }

    /// Removes a member.
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn leave_classic_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        who: Identity,
    ) -> BoxFuture<'a, GroupResult<()>> {
        Box::pin(async move {
            let coordinator = self.classic_coordinator(ctx, Permission::Read, &who.group).await?;
            coordinator.try_update(ctx.deadline, |c, now| c.classic_leave(who, now)).await
        })
    }

    /// Applies a heartbeat of a member that uses the consumer protocol.
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn poll_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        mut poll: Poll,
    ) -> BoxFuture<'a, GroupResult<Assignment>> {
        Box::pin(async move {
            authorize_subscription(ctx, &poll.group, poll.topics.as_ref(), poll.pattern.as_mut())?;
            let coordinator = self.coordinator(&poll.group, ctx.deadline).await?;
            let polled = coordinator.grow(ctx, ctx.deadline, poll, Coordinator::poll).await?;
            Ok(polled.map(|assignment| self.visible_assignment(ctx, assignment)))
        })
    }

    /// Removes a member that uses the consumer protocol, whose request has no epoch.
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn leave_at_any_epoch<'a>(
        &'a self,
        ctx: &'a RequestContext,
        leave: Leave,
    ) -> BoxFuture<'a, GroupResult<()>> {
        Box::pin(async move {
            let coordinator = self.classic_coordinator(ctx, Permission::Read, &leave.group).await?;
            let leave = move |c: &mut Coordinator, now| {
                let epoch =
                    c.group(&leave.group).and_then(|g| g.members.get(&leave.member)).map_or(0, |m| m.epoch);
                c.leave(&Leave { epoch, ..leave }, now)
            };
            coordinator.try_update(ctx.deadline, leave).await
        })
    }

    /// Commits offsets as a member, or without a generation for an empty group. An offset may be beyond its partition's end,
    /// and a negative one deletes the committed offset.
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn commit_classic_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        who: Identity,
        generation: Option<u64>,
        offsets: Vec<(PartitionId, Committed)>,
    ) -> BoxFuture<'a, GroupResult<Vec<Result<CommitDone, GroupError>>>> {
        Box::pin(async move {
            let coordinator = self.classic_coordinator(ctx, Permission::Read, &who.group).await?;
            self.metadata.authorize_partitions(ctx, offsets.iter().map(|(id, _)| *id))?;
            let group = who.group.clone();
            let change = match generation {
                Some(_) => None,
                None => self.describe_commit(ctx, &group, &offsets).await?,
            };
            let (is_logged, audit) = (change.is_some(), ctx.audit_each([change]).await);
            let request = Commit { group: group.clone(), member: None, number: 0, offsets };
            let commit = move |c: &mut Coordinator, request: Commit, now| match generation {
                Some(generation) => c.classic_commit(who, generation, request.offsets, now),
                None => c.commit_with(request, Api::Kafka, now),
            };
            let result = coordinator.grow(ctx, ctx.deadline, request, commit).await;
            if is_logged && matches!(result, Ok(Ok(_))) {
                ctx.note_commit(group);
            }
            audit
                .finish_each(result, |result, _, _| match result {
                    Ok(each) => Outcome::changed_if(each.iter().any(Result::is_ok)),
                    Err(error) => Outcome::Failed(error.code(), error.to_string()),
                })
                .await
        })
    }

    /// The audit line of a commit without membership, if it looks like a reset. Tools reset a group with the same request that a
    /// consumer with its own assignment sends all the time, but that one keeps its connection and only moves forward.
    async fn describe_commit(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        offsets: &[(PartitionId, Committed)],
    ) -> Result<Option<Change>, RequestError> {
        let new: Vec<_> =
            offsets.iter().map(|(id, new)| (*id, Some(new.offset).filter(|offset| *offset >= 0))).collect();
        let read = move |c: &Coordinator, name: &GroupName| {
            let group = c.group(name);
            let old = |id: &PartitionId| Some(group?.offsets.get(id)?.offset);
            let moves = new.into_iter().map(|(id, new)| (id, old(&id), new));
            (
                group.is_none_or(|group| group.members.is_empty()),
                moves.filter(|(_, old, new)| old != new).collect::<Vec<_>>(),
            )
        };
        let (is_empty, moves) = self.query_group(ctx, group, read).await?;
        let is_progress = ctx.has_committed_for(group) && moves.iter().all(|(_, old, new)| old < new);
        if moves.is_empty() || is_progress {
            return Ok(None);
        }
        let change = Change::group("set offsets", group).expected(is_empty);
        let with_move =
            |change: Change, (id, old, new)| change.with_move(&self.metadata.partition_label(id), old, new);
        Ok(Some(moves.into_iter().fold(change, with_move)))
    }

    /// The first stored offset of each partition, for a commit that moves a group there.
    ///
    /// # Errors
    /// The caller may not read a topic, or an owner does not respond.
    pub fn log_starts<'a>(
        &'a self,
        ctx: &'a RequestContext,
        partitions: &'a [PartitionId],
    ) -> BoxFuture<'a, Result<Vec<Offset>, RequestError>> {
        Box::pin(async move {
            self.metadata.authorize_partitions(ctx, partitions.iter().copied())?;
            let queries: Vec<_> = partitions.iter().map(|id| (*id, OffsetSpec::Earliest)).collect();
            self.reads.partition_offsets(ctx, &queries).await.into_iter().collect()
        })
    }

    /// See [`Coordinator::delete_offsets`].
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn delete_offsets<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: GroupName,
        partitions: Vec<PartitionId>,
    ) -> BoxFuture<'a, GroupResult<Vec<bool>>> {
        Box::pin(async move {
            let coordinator = self.classic_coordinator(ctx, Permission::Delete, &group).await?;
            self.metadata.authorize_partitions(ctx, partitions.iter().copied())?;
            let labels: Vec<_> = partitions.iter().map(|id| self.metadata.partition_label(*id)).collect();
            let change = Change::group("delete offsets", &group);
            let audit = ctx.audit(change.clone().with_each("partition", &labels)).await;
            let result = coordinator
                .try_update(ctx.deadline, move |c, now| c.delete_offsets(&group, &partitions, now))
                .await;
            audit
                .finish_each(result, |result, _, logged| match result {
                    Ok(deleted) => {
                        let deleted = labels
                            .iter()
                            .zip(deleted)
                            .filter_map(|(label, is_deleted)| is_deleted.then_some(label));
                        *logged = change.clone().with_each("partition", deleted);
                        Outcome::changed_if(logged.has_details())
                    }
                    Err(error) => Outcome::Failed(error.code(), error.to_string()),
                })
                .await
        })
    }

    /// A group with its members, if it exists.
    ///
    /// # Errors
    /// As [`Self::join_classic_group`].
    pub fn group_members<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<Option<GroupMembers>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Group(group.as_str()))?;
            let read = |c: &Coordinator, name: &GroupName| {
                c.describe(name)
                    .map(|g| (GroupStatus::of(name, g), g.state.members.clone().into_iter().collect()))
            };
            let mut found: Option<GroupMembers> = self.query_group(ctx, group, read).await?;
            if let Some((_, members)) = &mut found {
                self.redact_members(ctx, members.iter_mut().map(|(_, member)| member).collect());
            }
            Ok(found)
        })
    }

    /// The groups that this broker coordinates.
    ///
    /// # Errors
    /// A coordinator is loading or moving.
    pub fn coordinated_groups<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<GroupStatus>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let read = |m: &GroupMachine| -> Vec<GroupStatus> {
                m.groups
                    .states()
                    .filter_map(|(name, _)| Some(GroupStatus::of(name, m.groups.describe(name)?)))
                    .collect()
            };
            let coordinators = self.coordinators.all();
            let lists =
                futures::future::try_join_all(coordinators.iter().map(|(_, c)| c.query(ctx.deadline, read)))
                    .await?;
            Ok(lists
                .into_iter()
                .flatten()
                .filter(|g| may_describe(ctx, Resource::Group(g.name.as_str())))
                .collect())
        })
    }
}
