//! What a caller may subscribe to, and what it sees of a group.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, permits},
    error::RequestError,
};
use tidemill_group::{
    Assignment, GroupState, HandlerReport, Heartbeat, Member, MemberId, NO_TOPICS, scoped_pattern,
    unscoped_pattern,
};
use tidemill_types::{
    GroupName, PartitionId, TopicName,
    user::{Grant, ResourceKind},
};

use super::{Groups, find::group_error};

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
        assignment.crashes.retain(|c| self.metadata.shows_topic(ctx, c.partition.topic));
        assignment.failing.retain(|(p, _)| self.metadata.shows_topic(ctx, p.topic));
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

    /// Removes the texts of errors unless the caller may read the group and all its topics, because they can quote records.
    pub(super) fn redact_errors(
        &self,
        ctx: &RequestContext,
        group: &GroupName,
        partitions: &BTreeSet<PartitionId>,
        reports: &mut BTreeMap<MemberId, HandlerReport>,
    ) {
        if reports.is_empty() {
            return;
        }
        let topics: BTreeSet<_> = partitions.iter().map(|p| p.topic).collect();
        let mut names = topics.into_iter().filter_map(|id| self.metadata.topic_name_of(id));
        if permits(ctx, Permission::Read, Resource::Group(group.as_str()))
            && names.all(|name| permits(ctx, Permission::Read, Resource::Topic(&name)))
        {
            return;
        }
        for HandlerReport { failures, partitions, .. } in reports.values_mut() {
            for failures in partitions.iter_mut().map(|p| &mut p.failures).chain([failures]).flatten() {
                failures.last_error.clear();
            }
        }
    }

    /// As [`Self::redact_members`].
    pub(super) fn redact_group(&self, ctx: &RequestContext, state: &mut GroupState) {
        self.redact_members(ctx, state.members.values_mut().collect());
        state.offsets.retain(|p, _| self.metadata.shows_topic(ctx, p.topic));
        state.declared.topics.retain(|name| may_describe(ctx, Resource::Topic(name.as_str())));
    }
}

#[cfg(test)]
mod tests {
    use tidemill_broker_base::{access::test_users::granted, node::test_support::system};
    use tidemill_group::{HandlerFailures, PartitionReport};
    use tidemill_types::TopicId;

    use super::*;
    use crate::groups::test_support::parts;

    #[tokio::test]
    async fn only_a_reader_of_the_group_sees_the_texts_of_errors() {
        let report = |text: &str| {
            let failures = Some(HandlerFailures::new(3, text, 1));
            let id = PartitionId { topic: TopicId(1), index: 0 };
            let partitions =
                vec![PartitionReport { id, failures: failures.clone(), paused: false, record: None }];
            BTreeMap::from([(
                MemberId::from("m"),
                HandlerReport { failures, partitions, dead_letter_topic: None },
            )])
        };
        let (groups, name) = (parts().groups, GroupName::new("g").unwrap());
        for (grant, shown) in [("read:group:g", "secret"), ("describe:group:g", "")] {
            let ctx = RequestContext { principal: granted(&[grant]).await, ..system() };
            let mut reports = report("secret");
            groups.redact_errors(&ctx, &name, &BTreeSet::new(), &mut reports);
            assert_eq!(reports, report(shown), "{grant}");
        }
    }
}
