//! What a caller may subscribe to, and what it sees of a group.

use std::collections::BTreeSet;

use tidemill_group::{
    Assignment, GroupState, Heartbeat, Member, NO_TOPICS, scoped_pattern, unscoped_pattern,
};
use tidemill_types::{
    GroupName, TopicName,
    user::{Grant, ResourceKind},
};

use super::{Groups, find::group_error};
use crate::{
    access::{Permission, RequestContext, Resource, authorize, may_describe},
    error::RequestError,
};

/// Checks `read` on the group and on each named topic, and limits the pattern to the topics that the caller may read.
pub(super) fn authorize_subscription(
    ctx: &RequestContext,
    group: &GroupName,
    topics: Option<&BTreeSet<TopicName>>,
    pattern: Option<&mut String>,
) -> Result<(), RequestError> {
    authorize(ctx, Permission::Read, Resource::Group(group.as_str()))?;
    for topic in topics.into_iter().flatten() {
        authorize(ctx, Permission::Read, Resource::Topic(topic.as_str()))?;
    }
    if let Some(pattern) = pattern.filter(|p| !p.is_empty() && p.as_str() != NO_TOPICS)
        && !ctx.is_unrestricted(ResourceKind::Topic)
    {
        let scope: Vec<_> = ctx.principal.profile().grants.iter().filter_map(scope_entry).collect();
        *pattern = scoped_pattern(pattern, &scope).map_err(|e| group_error(group, &e))?;
    }
    Ok(())
}

/// What a grant or a denial adds to the scope of a pattern.
fn scope_entry(grant: &Grant) -> Option<String> {
    // Such a name matches no topic, but would be read as two entries or as an exclusion.
    let name = Some(grant.pattern.text()).filter(|name| !name.contains([' ', '!']))?;
    if [Permission::Read, Permission::Describe]
        .into_iter()
        .any(|wanted| grant.denies(wanted, ResourceKind::Topic, name))
    {
        return Some(format!("!{}", grant.pattern));
    }
    grant.allows(Permission::Read, ResourceKind::Topic, name).then(|| grant.pattern.to_string())
}

/// [`authorize_subscription`] for a heartbeat, which may change the subscription.
pub(super) fn authorize_heartbeat(ctx: &RequestContext, beat: &mut Heartbeat) -> Result<(), RequestError> {
    let (topics, pattern) = beat.subscription.as_mut().map(|s| (&s.topics, s.pattern.as_mut())).unzip();
    authorize_subscription(ctx, &beat.group, topics, pattern.flatten())
}

impl Groups {
    /// The assignment without the topics that the caller may not describe.
    pub(super) fn visible_assignment(&self, ctx: &RequestContext, mut assignment: Assignment) -> Assignment {
        assignment.assigned.retain(|(p, _)| self.metadata.shows_topic(ctx, p.topic));
        assignment.revoking.retain(|(p, _)| self.metadata.shows_topic(ctx, p.topic));
        assignment
    }

    /// Removes the topics that the caller may not describe. If the group reads any, its patterns could name them, and go too.
    pub(super) fn redact_members(&self, ctx: &RequestContext, members: Vec<&mut Member>) {
        let shows_all =
            members.iter().flat_map(|m| &m.target).all(|p| self.metadata.shows_topic(ctx, p.topic));
        for member in members {
            member.subscription.pattern.take_if(|_| !shows_all);
            self.redact_member(ctx, member);
        }
    }

    fn redact_member(&self, ctx: &RequestContext, member: &mut Member) {
        member.subscription.topics.retain(|name| may_describe(ctx, Resource::Topic(name.as_str())));
        if let Some(pattern) = &mut member.subscription.pattern {
            pattern.truncate(unscoped_pattern(pattern).len());
        }
        member.target.retain(|p| self.metadata.shows_topic(ctx, p.topic));
        member.assigned.retain(|p, _| self.metadata.shows_topic(ctx, p.topic));
        member.revoking.retain(|p, _| self.metadata.shows_topic(ctx, p.topic));
    }

    /// As [`Self::redact_members`].
    pub(super) fn redact_group(&self, ctx: &RequestContext, state: &mut GroupState) {
        self.redact_members(ctx, state.members.values_mut().collect());
        state.offsets.retain(|p, _| self.metadata.shows_topic(ctx, p.topic));
        state.declared.topics.retain(|name| may_describe(ctx, Resource::Topic(name.as_str())));
    }
}
