//! Members that use Kafka's consumer protocol (KIP-848). They are ordinary members, so they can share a group with gRPC members.
//!
//! Their heartbeats name no revision, and report the owned partitions only when those change. A partition can be granted and
//! revoked between two heartbeats without the member ever hearing of it. So the coordinator remembers what each may hold: its
//! last report and everything that it was sent since. A revocation is confirmed once the partition is not among those. A new
//! coordinator confirms nothing before the member's next report, which clients send after every failed heartbeat.

use std::collections::BTreeSet;

use tidemill_types::{GroupName, PartitionId, TopicName};

use crate::{
    Api, Assignment, Coordinator, GroupError, Heartbeat, Join, MemberId, Now, Outcome, Subscription,
    classic::ClassicError,
};

/// A pattern that no topic matches, for a member that subscribes to nothing.
pub const NO_TOPICS: &str = "$^";

/// A heartbeat of such a member. A field that is `None` has not changed.
#[derive(Clone, Debug)]
pub struct Poll {
    /// The group.
    pub group: GroupName,
    /// The member.
    pub member: MemberId,
    /// What it asks for.
    pub action: PollAction,
    /// The topics that it subscribes to.
    pub topics: Option<BTreeSet<TopicName>>,
    /// The pattern that it subscribes to; empty for none.
    pub pattern: Option<String>,
    /// The partitions that it owns.
    pub owned: Option<BTreeSet<PartitionId>>,
    /// Its rack.
    pub zone: Option<String>,
}

/// The meaning of a heartbeat's member epoch.
#[derive(Clone, Debug)]
pub enum PollAction {
    /// Join, giving up whatever the member had.
    Join {
        /// The instance id of a static member.
        instance: Option<String>,
        /// The client's name and address.
        client: String,
        /// How long a revocation may take, in ms.
        rebalance_ms: Option<u32>,
    },
    /// Continue. The value is the last epoch that the member heard.
    Continue(u64),
}

impl Coordinator {
    /// Applies a heartbeat, and returns the member's assignment.
    ///
    /// # Errors
    /// As [`Self::join`] and [`Self::heartbeat`], or `Classic` if the group has classic members.
    pub fn poll(&mut self, poll: Poll, now: Now) -> Outcome<Assignment> {
        let Poll { group, member, action, topics, pattern, mut owned, zone } = poll;
        let state = self.groups.get(&group);
        if state.is_some_and(|g| g.state.classic.is_some() && !g.state.members.is_empty()) {
            return Outcome::refused(ClassicError::InconsistentProtocol.into());
        }
        let (name, id) = (group.clone(), member.clone());
        let outcome = match action {
            PollAction::Join { instance, client, rebalance_ms } => {
                if let Err(error) = self.check_not_paused(&group).and(self.check_no_redriven(&group)) {
                    return Outcome::refused(error);
                }
                owned = Some(BTreeSet::new());
                let subscription = merge(&Subscription::default(), topics, pattern);
                let rebalance_ms = rebalance_ms
                    .map(|ms| ms.clamp(*super::join::TIMEOUTS.start(), *super::join::TIMEOUTS.end()));
                let join = Join {
                    group,
                    member,
                    incarnation: 0,
                    attempt: 0,
                    instance,
                    client,
                    subscription,
                    session_ms: None,
                    rebalance_ms,
                    zone,
                    resume: None,
                };
                self.join_with(join, Api::Kafka, now)
            }
            PollAction::Continue(epoch) => {
                let Some((g, m)) = state.and_then(|g| Some((g, g.state.members.get(&member)?))) else {
                    return Outcome::refused(GroupError::UnknownMember);
                };
                owned = owned.or_else(|| g.may_hold.get(&member).cloned());
                let subscription =
                    (topics.is_some() || pattern.is_some()).then(|| merge(&m.subscription, topics, pattern));
                self.heartbeat(
                    Heartbeat {
                        group,
                        member,
                        epoch,
                        revision: m.revision,
                        owned: owned.clone(),
                        subscription,
                        report: None,
                        zone,
                    },
                    now,
                )
            }
        };
        if let (Ok(assignment), Some(mut held), Some(g)) =
            (&outcome.answer, owned, self.groups.get_mut(&name))
        {
            // Only partitions that the member has or is giving up matter, which bounds the set.
            held.retain(|p| assignment.revoking.binary_search_by_key(p, |(revoked, _)| *revoked).is_ok());
            held.extend(assignment.assigned.iter().map(|(p, _)| *p));
            g.may_hold.insert(id, held);
        }
        outcome
    }
}

fn merge(old: &Subscription, topics: Option<BTreeSet<TopicName>>, pattern: Option<String>) -> Subscription {
    let topics = topics.unwrap_or_else(|| old.topics.clone());
    let pattern =
        pattern.or_else(|| old.pattern.clone()).filter(|pattern| !pattern.is_empty() && pattern != NO_TOPICS);
    Subscription { pattern: pattern.or_else(|| topics.is_empty().then(|| NO_TOPICS.to_owned())), topics }
}
