//! Declares, releases and deletes groups.
//!
//! A group's claim and its applied resets are stored at its coordinator, and its configuration in the quorum. The claim is taken
//! first and released last, so its holder can repeat whatever fails in between.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidemill_group::{Declare, GroupError, Release, Released};
use tidemill_types::{ErrorCode, GroupMode, GroupName, Version};

use super::find::group_error;
use crate::{
    access::{Permission, Resource, authorize},
    api::GroupSpec,
    broker::Broker,
    context::RequestContext,
    error::RequestError,
};

impl Broker {
    /// Claims a group and applies its desired state. Returns the version of its configuration and whether anything changed.
    ///
    /// # Errors
    /// Another claim holds the group, or another broker coordinates it.
    pub fn declare_group<'a>(
        self: &'a Arc<Self>,
        ctx: &'a RequestContext,
        spec: GroupSpec,
    ) -> BoxFuture<'a, Result<(Version, bool), RequestError>> {
        Box::pin(async move {
            let GroupSpec { group, claim, from_uid, topics, config } = spec;
            self.admit_admin(ctx, Permission::Manage, Resource::Group(group.as_str())).await?;
            for topic in &topics {
                authorize(ctx, Permission::Describe, Resource::Topic(topic.as_str()))?;
            }
            self.check_group_config(ctx, &group, &config).await?;
            let declare =
                Declare { group: group.clone(), claim, from_uid, topics: topics.into_iter().collect() };
            let declared = self.update_group(ctx, &group, move |c, now| c.declare(declare, now)).await?;
            let queue_start = config.start_at.filter(|_| config.mode != GroupMode::Stream);
            let (version, configured) = self.merge_group_config(ctx, &group, config).await?;
            self.fix_declared_start(ctx, &group, queue_start).await?;
            Ok((version, declared || configured))
        })
    }

    /// Releases the claim on a group, and deletes the group if `release` asks for that.
    ///
    /// # Errors
    /// The group is to be deleted and has members, or another broker coordinates it.
    pub fn release_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        release: Release,
    ) -> BoxFuture<'a, Result<Released, RequestError>> {
        Box::pin(async move {
            let group = release.group.clone();
            self.admit_admin(ctx, Permission::Manage, Resource::Group(group.as_str())).await?;
            if release.uid.is_empty() {
                return Err(RequestError::missing("claim_uid", "the uid that holds the claim"));
            }
            if release.delete {
                let found = self.query_group(ctx, &group, |c, name| {
                    c.group(name).map(|g| (g.declared.claim.clone(), g.members.len()))
                });
                match found.await? {
                    Some((Some(claim), 0)) if claim.uid == release.uid => {
                        self.remove_group_config(ctx, &group).await?;
                    }
                    Some((Some(claim), members)) if claim.uid == release.uid => {
                        return Err(group_error(&group, &GroupError::NotEmpty { members }));
                    }
                    _ => {}
                }
            }
            self.update_group(ctx, &group, move |c, _| c.release(&release)).await
        })
    }

    /// Deletes a group's offsets and then its configuration. It also deletes a group that has only a configuration left.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, the group has members or a claim or is a queue with its own topic, or another broker coordinates it.
    pub fn delete_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            self.admit_admin(ctx, Permission::Manage, Resource::Group(group.as_str())).await?;
            let name = group.clone();
            let deleted = self.update_group(ctx, group, move |c, _| c.delete(&name)).await;
            if deleted.as_ref().is_err_and(|e| e.code() != ErrorCode::UnknownGroup) {
                return deleted;
            }
            match self.group_config(ctx, group).await? {
                Some(record) => {
                    self.check_group_deletion(record)?;
                    self.remove_group_config(ctx, group).await
                }
                None => deleted,
            }
        })
    }
}
