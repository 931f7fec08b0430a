//! Claims, releases and deletes groups at their coordinator. `broker/queues/src/configs/groups.rs` has the operations that use these steps.
//!
//! A group's claim and its applied resets are stored at its coordinator, and its configuration in the quorum. The claim is taken
//! first and released last, so its holder can repeat whatever fails in between.

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    audit::{Change, Fields},
    error::RequestError,
    metadata::gate::Extent,
};
use tidemill_group::{Declare, GroupError, Release, Released};
use tidemill_types::GroupName;

use super::{Groups, find::group_error};

impl Groups {
    /// Stores an authorized claim and its topics at the coordinator. Returns whether anything changed.
    pub async fn claim_group(&self, ctx: &RequestContext, declare: Declare) -> Result<bool, RequestError> {
        let group = declare.group.clone();
        let old = self.query_group(ctx, &group, |c, name| c.group(name).map(|g| g.declared.clone())).await?;
        let (old, claimed) = (old.unwrap_or_default(), |claim| Fields::default().with_claim(claim));
        let change = Change::group("declare group", &group)
            .with_fields(Some(&claimed(old.claim.as_ref())), &claimed(Some(&declare.claim)))
            .with_set("topic", &Vec::from_iter(&old.topics), &Vec::from_iter(&declare.topics));
        let audit = ctx.audit(change.expected_if_different()).await;
        let declared = self.update_group(ctx, &group, move |c, now| c.declare(declare, now)).await;
        audit.finish_if(declared, |is_changed| *is_changed).await
    }

    /// Whether [`Self::claim_group`] would change nothing. The caller may describe the group.
    pub async fn is_claimed_as(&self, ctx: &RequestContext, declare: &Declare) -> Result<bool, RequestError> {
        let stored =
            self.query_group(ctx, &declare.group, |c, name| c.group(name).map(|g| g.declared.clone()));
        Ok(stored
            .await?
            .is_some_and(|old| old.claim.as_ref() == Some(&declare.claim) && old.topics == declare.topics))
    }

    /// Deletes what the coordinator stores about a group. The caller has authorized it.
    pub async fn delete_group_state(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(), RequestError> {
        self.await_departures(ctx, group).await?;
        let name = group.clone();
        let exists = self.query_group(ctx, group, |c, name| c.group(name).is_some()).await?;
        let audit = ctx.audit(Change::group("delete group", group).expected(exists)).await;
        audit.finish(self.update_group(ctx, group, move |c, _| c.delete(&name)).await).await?;
        self.node.metrics().group_dead_letters.forget(group);
        self.retention.forget(group);
        Ok(())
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
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Group(group.as_str())).await?;
            if release.uid.is_empty() {
                return Err(RequestError::missing("claim_uid", "the uid that holds the claim"));
            }
            if release.delete {
                self.await_departures(ctx, &group).await?;
            }
            if release.delete {
                let found = self.query_group(ctx, &group, |c, name| {
                    c.group(name).map(|g| (g.declared.claim.clone(), g.members.len()))
                });
                match found.await? {
                    Some((Some(claim), 0)) if claim.uid == release.uid => {
                        let permit =
                            self.metadata.permit_group_removal(ctx, &group, Extent::WithMessages).await?;
                        self.remove_group_config(ctx, &group, permit).await?;
                    }
                    Some((Some(claim), members)) if claim.uid == release.uid => {
                        return Err(group_error(&group, &GroupError::NotEmpty { members }));
                    }
                    _ => {}
                }
            }
            let action = if release.delete { "delete group" } else { "release claim" };
            let audit = ctx.audit(Change::group(action, &group).with("claim uid", &release.uid)).await;
            let released = self.update_group(ctx, &group, move |c, _| c.release(&release)).await;
            audit.finish_if(released, |released| *released == Released::Done).await
        })
    }
}
