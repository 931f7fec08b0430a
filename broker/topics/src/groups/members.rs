//! Group membership through single requests.

use std::time::Duration;

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize},
    error::RequestError,
};
use tidemill_group::{Assignment, Coordinator, Heartbeat, Join, Leave};
use tidemill_runtime::defaults;
use tidemill_types::GroupName;

use super::{
    Groups,
    grants::{authorize_heartbeat, authorize_subscription},
    machine::GroupMachine,
};

/// A client's description of itself is cut after this many characters.
const MAX_CLIENT_CHARS: usize = 200;
/// A little longer than a member is held after its connection has closed.
const DEPARTURE_WAIT: Duration = Duration::from_millis(1_500);

/// Authorizes a join, generates a missing member id, and adds the caller's address to the client description.
pub(super) fn prepare_join(ctx: &RequestContext, mut join: Join) -> Result<Join, RequestError> {
    authorize_subscription(
        ctx,
        &join.group,
        Some(&join.subscription.topics),
        join.subscription.pattern.as_mut(),
    )?;
    if join.member.is_empty() {
        join.member = uuid::Uuid::new_v4().to_string().into();
    }
    let client: String = join.client.chars().take(MAX_CLIENT_CHARS).collect();
    join.client = match ctx.remote.filter(|_| !ctx.forwarded).map(|remote| remote.to_string()) {
        None => client,
        Some(remote) if client.is_empty() => remote,
        Some(remote) if client.ends_with(&remote) => client,
        Some(remote) => format!("{client} {remote}"),
    };
    Ok(join)
}

/// How often a member should send heartbeats, ms: at least three times per session timeout.
#[must_use]
pub fn heartbeat_interval_ms(assignment: &Assignment) -> u32 {
    let usual = u32::try_from(defaults::GROUP_HEARTBEAT.as_millis()).unwrap_or(u32::MAX);
    usual.min(assignment.session_ms / 3).max(1)
}

impl Groups {
    /// Adds a member to a group that this broker coordinates. An empty member id gets a generated one.
    ///
    /// # Errors
    /// The group rejects the member, or another broker coordinates it.
    pub fn join_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        join: Join,
    ) -> BoxFuture<'a, Result<Assignment, RequestError>> {
        Box::pin(async move {
            let join = prepare_join(ctx, join)?;
            let assignment = self.grow_group(ctx, join, Coordinator::join).await?;
            Ok(self.visible_assignment(ctx, assignment))
        })
    }

    /// Keeps a member's session alive, and returns its current assignment.
    ///
    /// # Errors
    /// The member is unknown or fenced, or another broker coordinates the group.
    pub fn heartbeat<'a>(
        &'a self,
        ctx: &'a RequestContext,
        mut beat: Heartbeat,
    ) -> BoxFuture<'a, Result<Assignment, RequestError>> {
        Box::pin(async move {
            authorize_heartbeat(ctx, &mut beat)?;
            let assignment = self.grow_group(ctx, beat, Coordinator::heartbeat).await?;
            Ok(self.visible_assignment(ctx, assignment))
        })
    }

    /// Waits briefly for the held members to leave or be resumed, so that a request which needs an empty group can follow at once
    /// when a script has killed its consumer.
    pub(super) async fn await_departures(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
    ) -> Result<(), RequestError> {
        let held = self.query_group(ctx, group, |c, name| c.held_members(name).cloned().collect::<Vec<_>>());
        let held = held.await?;
        let departures = async {
            for member in held {
                let (name, id) = (group.clone(), member.clone());
                let is_over = move |m: &GroupMachine| {
                    m.groups.held_members(&name).all(|held| *held != id).then_some(())
                };
                self.coordinator(group, ctx.deadline).await?.park((group.clone(), member), is_over).await?;
            }
            Ok(())
        };
        // The request itself then finds the members that remain.
        tokio::time::timeout(DEPARTURE_WAIT, departures).await.unwrap_or(Ok(()))
    }

    /// Removes a member from its group.
    ///
    /// # Errors
    /// Like [`Self::heartbeat`].
    pub fn leave_group<'a>(
        &'a self,
        ctx: &'a RequestContext,
        leave: Leave,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Read, Resource::Group(leave.group.as_str()))?;
            self.update_group(ctx, &leave.group.clone(), move |c, now| c.leave(&leave, now)).await
        })
    }
}
