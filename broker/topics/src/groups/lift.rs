//! Lets a group pass the marks of its topics.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    error::RequestError,
};
use tidemill_group::GroupError;
use tidemill_types::{GroupName, Offset, PartitionId, growth::MarkChange, meta::ControlAction};

use super::{Groups, find::group_error, machine::GroupMachine, waits::marked_topics};

impl Groups {
    /// Lifts the marks of each topic in which a group has not passed them, and returns the number of those topics.
    ///
    /// # Errors
    /// `UNKNOWN_GROUP`, `CONFLICT` if a growth is lifted for too many groups, or this broker does not coordinate the group.
    pub fn lift_marks<'a>(
        &'a self,
        ctx: &'a RequestContext,
        group: &'a GroupName,
    ) -> BoxFuture<'a, Result<u32, RequestError>> {
        Box::pin(async move {
            self.metadata.admit_admin(ctx, Permission::Manage, Resource::Group(group.as_str())).await?;
            self.metadata.refresh_metadata(ctx).await?;
            let name = group.clone();
            let read = move |m: &GroupMachine| -> Option<BTreeMap<PartitionId, Option<Offset>>> {
                let state = m.groups.group(&name)?;
                let tracked = m.tracked_partitions(&name, state).into_iter();
                Some(tracked.map(|id| (id, state.offsets.get(&id).map(|c| Offset(c.offset)))).collect())
            };
            let found = self.coordinator(group, ctx.deadline).await?.query(ctx.deadline, read).await?;
            if found.is_none() && self.metadata.mirror().table().group(group).is_none() {
                return Err(group_error(group, &GroupError::UnknownGroup));
            }
            let committed = found.unwrap_or_default();
            let mut topics = marked_topics(self, committed.keys().copied());
            topics.retain(|control| {
                let is_passed = |index: u32, mark: Offset| {
                    let id = PartitionId { topic: control.topic, index };
                    self.has_passed(group, id, committed.get(&id).copied().flatten(), mark)
                };
                control.growths.blocking(Some(group), is_passed).is_some()
            });
            let (action, mut lifted) = (format!("lift the marks for group {group}"), 0);
            for control in topics {
                let change = MarkChange::Lift(group.clone());
                let command = ControlAction::ChangeMarks { topic: control.topic, change };
                self.metadata.control(ctx, &action, command).await?;
                lifted += 1;
            }
            self.metadata.refresh_metadata(ctx).await?;
            Ok(lifted)
        })
    }
}
