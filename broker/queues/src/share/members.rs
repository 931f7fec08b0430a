//! Membership, at the broker that coordinates the group's name.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::BoxFuture;
use parking_lot::MutexGuard;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, require_caller},
    api::{QueueTopic, ShareAssignment, ShareGroup, ShareMember},
    error::RequestError,
};
use tidemill_types::{Epoch, ErrorCode, GroupName, TopicName};
use tokio::time::Instant;

use super::{ShareGroups, roster::Roster};
use crate::{
    bounds::check_id,
    calls::requests::{Forget, OpenShare},
};

/// Longest wait for a coordinator to be assigned or loaded.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit of a queue.
const MAX_TOPICS: usize = 256;

impl ShareGroups {
    fn roster(&self) -> MutexGuard<'_, Roster> {
        let mut roster = self.share_members.lock();
        roster.sweep(Instant::now());
        roster
    }

    /// Removes the members that have timed out, also while no request arrives.
    pub(crate) fn sweep(&self) {
        self.share_members.lock().sweep(Instant::now());
    }

    /// Authorizes a request that only the group's coordinator serves.
    pub(super) async fn admit_share(
        &self,
        ctx: &RequestContext,
        permission: Permission,
        group: &GroupName,
    ) -> Result<(), RequestError> {
        authorize(ctx, permission, Resource::Group(group.as_str()))?;
        let deadline = ctx.deadline.at_most(COORDINATOR_TIMEOUT);
        let (topic, id) = self.groups.offsets_partition(group, deadline).await?;
        self.ownership.ready_log(&topic, id, Epoch(0), deadline).await.map(drop)
    }

    pub(super) fn check_no_share_members(&self, group: &GroupName) -> Result<(), RequestError> {
        match self.roster().count(group) {
            0 => Ok(()),
            n => Err(RequestError::new(ErrorCode::GroupNotEmpty, format!("group {group} has {n} members"))),
        }
    }

    fn share_topics(&self, ctx: &RequestContext, group: &GroupName) -> Option<Vec<QueueTopic>> {
        Some(self.catalog.stored_definition(group).ok()?.info_for(ctx, &self.catalog).topics)
    }

    /// Adds a member or keeps it in its group. `epoch` is the last one that it was given, or 0. The group's queue is created, or
    /// gets more topics, once the topics that the member subscribes to exist.
    ///
    /// # Errors
    /// `NOT_OWNER`; `UNKNOWN_GROUP` if a consumer group has the name; `UNKNOWN_MEMBER` if a new member names no topics; too many
    /// `members`; or the queue cannot get more topics.
    pub fn share_heartbeat<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        mut member: ShareMember,
        epoch: u32,
    ) -> BoxFuture<'a, Result<ShareAssignment, RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Read, group).await?;
            check_id("member", &member.id)?;
            let known = self.roster().member(group, &member.id).map(|known| known.topics.clone());
            let Some(wanted) = member.topics.take().or_else(|| known.clone().flatten()) else {
                return Err(RequestError::new(ErrorCode::UnknownMember, "the member must join again"));
            };
            RequestError::check_count("topics", wanted.len(), 0, MAX_TOPICS)?;
            for topic in &wanted {
                authorize(ctx, Permission::Read, Resource::Topic(topic.as_str()))?;
            }
            if known.is_none() {
                self.metadata.refresh_metadata(ctx).await?;
                if self.catalog.stored_definition(group).is_err() {
                    self.check_share_name(ctx, group).await?;
                }
            }
            let existing: BTreeSet<&TopicName> =
                wanted.iter().filter(|t| self.metadata.client_topic(t.as_str()).is_ok()).collect();
            let added = self.add_share_topics(ctx, group, &existing).await?;
            // With a start at the latest offset, a member that has its assignment must see every later record.
            if added || (known.is_none() && !existing.is_empty()) {
                self.calls.call_queue(ctx, group, OpenShare).await?;
            }
            let mut topics = self.share_topics(ctx, group).unwrap_or_default();
            topics.retain(|topic| existing.iter().any(|name| name.as_str() == topic.name));
            member.topics = Some(wanted);
            let epoch = self.roster().admit(group, member, epoch, Instant::now())?;
            Ok(ShareAssignment { epoch, topics })
        })
    }

    /// Removes a member, if the group has it. Its leases end with its sessions.
    ///
    /// # Errors
    /// Another broker coordinates the group.
    pub fn leave_share_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
        member: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Read, group).await?;
            self.roster().remove(group, member);
            Ok(())
        })
    }

    /// A share group, if there is a queue or a member with this name. It has only the topics that the caller may describe.
    ///
    /// # Errors
    /// Another broker coordinates the group.
    pub fn describe_share_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<Option<ShareGroup>, RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Describe, group).await?;
            self.metadata.refresh_metadata(ctx).await?;
            let (joined, topics) = (self.roster().group(group), self.share_topics(ctx, group));
            Ok((joined.is_some() || topics.is_some()).then(|| {
                let (epoch, mut members) = joined.unwrap_or_default();
                for topics in members.iter_mut().filter_map(|member| member.topics.as_mut()) {
                    topics.retain(|topic| may_describe(ctx, Resource::Topic(topic.as_str())));
                }
                ShareGroup { epoch, members, topics: topics.unwrap_or_default() }
            }))
        })
    }

    /// The share groups that this broker coordinates, each with its number of members.
    ///
    /// # Errors
    /// A group has no coordinator at the moment.
    pub fn coordinated_share_groups<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<BTreeMap<GroupName, usize>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let mut names: BTreeSet<GroupName> = self.roster().names().cloned().collect();
            names.extend(self.catalog.queue_records().iter().map(|record| record.name.clone()));
            names.retain(|name| may_describe(ctx, Resource::Group(name.as_str())));
            let mut groups = BTreeMap::new();
            for name in names {
                if self.groups.find_coordinator(ctx, &name).await?.name == self.node.config().name {
                    let members = self.roster().count(&name);
                    groups.insert(name, members);
                }
            }
            Ok(groups)
        })
    }

    /// As `GroupConfigs::delete_group`, also for a share group. No topic is deleted.
    ///
    /// # Errors
    /// As `GroupConfigs::delete_group`.
    pub fn delete_group_or_share_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.admit_share(ctx, Permission::Delete, group).await?;
            self.check_no_share_members(group)?;
            let is_queue = self.catalog.stored_definition(group).is_ok();
            self.configs.delete_group(ctx, group).await?;
            if is_queue {
                self.metadata.refresh_metadata(ctx).await?;
                self.forget_share_state(ctx, group).await;
            }
            Ok(())
        })
    }

    /// Drops the state of topics that the queue no longer reads, so that adding them again starts afresh.
    pub(super) async fn forget_share_state(&self, ctx: &RequestContext, group: &GroupName) {
        if let Err(error) = self.calls.call_queue(ctx, group, Forget).await {
            tracing::warn!(%group, %error, "the deleted state of a share group is removed when its coordinator is back");
        }
    }
}
