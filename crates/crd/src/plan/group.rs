//! The plan of a ConsumerGroup.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_types::{Assignor, StartAt, group::offsets_retention_limit};

use super::{
    Claim, ClusterGate,
    group_difference::differences,
    storage::{self, QueueTopics, StorageAction},
};
use crate::{
    ConditionChange, ConsumerGroup, Outcome, Reason, Verdict,
    group::{
        Consumption, GroupDeletionPolicy, GroupMode, Strategy, parse_partition, parse_position,
        queue_settings, validate,
    },
};

/// Topic and index.
pub type TopicPartition = (String, u32);

/// How a group shall be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupWish {
    /// Name.
    pub name: String,
    /// Topics that it reads.
    pub topics: BTreeSet<String>,
    /// How partitions are shared out.
    pub assignor: Assignor,
    /// With [`Assignor::Static`]: partitions by instance.
    pub fixed: BTreeMap<String, BTreeSet<TopicPartition>>,
    /// Where it begins without a committed offset; `None`: the member decides.
    pub start_at: Option<StartAt>,
    /// How long it keeps its offsets without members, in ms. `None` is unlimited.
    pub offsets_retention_ms: Option<u64>,
    /// How records are delivered.
    pub mode: GroupMode,
    /// The `queue.*` settings.
    pub settings: BTreeMap<String, String>,
}

impl GroupWish {
    /// Whether it is a queue with deletion protection.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.settings.get(tidemill_types::protection::QUEUE_KEY).is_some_and(|value| value == "true")
    }
}

/// A group as the cluster has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSeen {
    /// How it is declared and configured; `None`: not at all, though members may be there.
    pub config: Option<GroupWish>,
    /// Whose it is.
    pub claim: Option<Claim>,
    /// The object of that claim is known to be gone.
    pub holder_gone: bool,
    /// Declared resets that were carried out, id and where to, the newest last.
    pub resets: Vec<(String, String)>,
    /// `empty`, `stable`, `rebalancing`.
    pub state: String,
    /// Members.
    pub members: u32,
    /// Whether the group or queue is paused.
    pub is_paused: bool,
    /// Who reads what.
    pub assignments: BTreeMap<String, BTreeSet<TopicPartition>>,
    /// Records behind, if known.
    pub lag: Option<u64>,
    /// Declared topics that do not exist.
    pub missing: BTreeSet<String>,
    /// Whether its mode is that of a queue.
    pub is_queue: bool,
    /// The counts of a queue, if they are known.
    pub counts: Option<QueueSeen>,
}

impl GroupSeen {
    /// Adds the counts of a queue, which also give its lag.
    pub fn set_counts(&mut self, counts: Option<QueueSeen>) {
        (self.counts, self.lag) = (counts, counts.map(|counts| counts.waiting));
    }
}

/// The numbers of a queue's messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueSeen {
    /// Waiting for a worker.
    pub waiting: u64,
    /// Delayed, or on their way to or from the dead-letter topic.
    pub held_back: u64,
    /// Leased to a worker.
    pub in_flight: u64,
    /// Acknowledged since the queue was created.
    pub acknowledged: u64,
    /// Whether the queue's deliveries are paused.
    pub is_paused: bool,
}

/// What was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupObserved {
    /// Whether the cluster can be worked on.
    pub gate: ClusterGate,
    /// The group; `None`: nobody knows it.
    pub group: Option<GroupSeen>,
    /// More records behind than the object allows, steadily; `None`: no limit, or not known.
    pub behind: Option<bool>,
    /// The topics of a queue. Without them, the plan leaves its `storage` out.
    pub topics: Option<QueueTopics>,
}

/// The object.
#[derive(Clone, Copy, Debug)]
pub struct GroupObject<'a> {
    /// The ConsumerGroup.
    pub group: &'a ConsumerGroup,
    /// Under which it claims.
    pub uid: &'a str,
    /// For people: [`super::owner`].
    pub owner: &'a str,
    /// It is being deleted.
    pub deleted: bool,
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupAction {
    /// Change the topic of a queue with `storage`.
    Storage(StorageAction),
    /// Claim and configure it.
    Declare {
        /// The desired configuration.
        config: GroupWish,
        /// Under this claim.
        claim: Claim,
        /// Taking over from this one, whose object is gone.
        from_uid: Option<String>,
    },
    /// Move the committed offsets, once for this id: the cluster remembers it.
    Reset {
        /// Name of the group.
        name: String,
        /// Its topics; none: whatever it has committed.
        topics: BTreeSet<String>,
        /// The id.
        id: String,
        /// Where to, as in the spec.
        shown: String,
        /// The same.
        to: StartAt,
        /// Members are removed first; they join again.
        evict: bool,
    },
    /// Pause or resume the group or queue.
    SetPaused {
        /// Name of the group.
        name: String,
        /// False resumes it.
        paused: bool,
    },
    /// Free the claim and touch nothing else.
    Release {
        /// Name of the group.
        name: String,
        /// The uid that holds it.
        uid: String,
    },
    /// The group goes with its configuration and its committed offsets.
    Remove {
        /// Name of the group.
        name: String,
        /// Only when this uid holds the claim.
        uid: String,
    },
}

/// What to do, and what to say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPlan {
    /// In order.
    pub actions: Vec<GroupAction>,
    /// Row of the verdict table.
    pub verdict: Verdict,
    /// Conditions besides those of the verdict.
    pub conditions: Vec<ConditionChange>,
    /// Each difference as `field: old -> new`.
    pub differences: Vec<String>,
}

impl GroupPlan {
    fn new(outcome: Outcome, reason: impl AsRef<str>, message: impl Into<String>) -> Self {
        Self::of(Verdict::new(outcome, reason, message))
    }

    fn of(verdict: Verdict) -> Self {
        Self { actions: Vec::new(), verdict, conditions: Vec::new(), differences: Vec::new() }
    }
}

/// The wish of a ConsumerGroup whose spec is valid.
pub(super) fn wish(group: &ConsumerGroup) -> GroupWish {
    let s = &group.spec;
    let assignment = s.assignment.clone().unwrap_or_default();
    let parts = |all: Vec<String>| -> BTreeSet<TopicPartition> {
        let known = all.iter().filter_map(|p| parse_partition(p));
        known.map(|(topic, index)| (topic.to_owned(), index)).collect()
    };
    let fixed: BTreeMap<_, _> =
        assignment.fixed.into_iter().map(|(member, p)| (member, parts(p.0))).collect();
    let assignor = match assignment.strategy {
        _ if !fixed.is_empty() => Assignor::Static,
        None | Some(Strategy::CooperativeSticky) => Assignor::CooperativeSticky,
        Some(Strategy::Range) => Assignor::Range,
        Some(Strategy::Uniform) => Assignor::Uniform,
    };
    let retention = s.offsets_retention.as_ref().and_then(|time| time.limit()?.millis().ok());
    GroupWish {
        name: group.group_name().to_owned(),
        topics: s.topics.iter().cloned().collect(),
        assignor,
        fixed,
        start_at: s.start_at.as_deref().and_then(parse_position),
        offsets_retention_ms: retention.and_then(offsets_retention_limit),
        mode: s.mode,
        settings: queue_settings(s).unwrap_or_default(),
    }
}

/// [`plan_group_in`] for a caller that does not know the Cluster.
#[must_use]
pub fn plan_group(object: GroupObject<'_>, seen: &GroupObserved) -> GroupPlan {
    plan_group_in(None, object, seen)
}

/// What there is to do for a ConsumerGroup. The delegations of `cluster` decide whose default retention waits for a queue.
#[must_use]
pub fn plan_group_in(
    cluster: Option<&crate::Cluster>,
    object: GroupObject<'_>,
    seen: &GroupObserved,
) -> GroupPlan {
    if object.deleted {
        return delete(object, seen);
    }
    let spec = &object.group.spec;
    if spec.paused {
        return GroupPlan::new(Outcome::Paused, "Paused", "reconciliation is paused by spec.paused");
    }
    if let Some(first) = validate(object.group, None).first() {
        let why = format!("{}: {}", first.field, first.message);
        return GroupPlan::new(Outcome::Rejected, "InvalidSpec", why);
    }
    if let Some(verdict) = seen.gate.verdict() {
        return GroupPlan::of(verdict);
    }
    let mut wish = wish(object.group);
    let none = GroupSeen::default();
    let group = seen.group.as_ref().unwrap_or(&none);
    let stored =
        group.config.as_ref().filter(|stored| stored.mode == wish.mode).map(|stored| &stored.settings);
    super::protection::inherit(&mut wish.settings, stored, tidemill_types::protection::QUEUE_KEY);
    super::delegation::mark_unmanaged(&mut wish, object.group, cluster, group.config.as_ref());
    let (mut plan, has) = claim(object, &wish, group);
    if !has {
        return plan;
    }
    // A reset needs the pause, so it comes after a new one and before the end of an old one.
    let pauses = spec.consumption == Some(Consumption::Paused);
    if pauses && !group.is_paused {
        set_paused(&mut plan, &wish.name, true);
    }
    reset_once(&mut plan, object, &wish, group, pauses || group.is_paused);
    if spec.consumption == Some(Consumption::Active) && group.is_paused {
        set_paused(&mut plan, &wish.name, false);
    }
    let absent = seen.topics.as_ref().and_then(|topics| topics.first_missing(object.group));
    if let Some(topics) = &seen.topics
        && let Err(verdict) = storage::plan(&mut plan, object.group, topics)
    {
        return GroupPlan::of(verdict);
    }
    plan.conditions.push(match (spec.limits.and_then(|l| l.max_lag), seen.behind) {
        (Some(max), Some(behind)) => lag_condition(max, behind),
        _ => ConditionChange::absent("LagWithinLimit"),
    });
    plan.conditions.push(match group.missing.first() {
        // What is gone from the spec is not missed, what was added is told by the next look.
        Some(first) if group.config.as_ref().is_some_and(|c| c.topics == wish.topics) => {
            let more = group.missing.len() - 1;
            let others = if more > 0 { format!(" and {more} more") } else { String::new() };
            let why =
                format!("topic {first}{others} does not exist: the group will read it once it is created");
            ConditionChange::new("TopicsFound", false, "TopicMissing", why)
        }
        _ => match absent {
            Some(why) => ConditionChange::new("TopicsFound", false, "TopicMissing", why),
            None => ConditionChange::absent("TopicsFound"),
        },
    });
    plan
}

/// Rule 8, for groups: one object wins, the others say whom they lost to. Answers whether this one has it.
fn claim(object: GroupObject<'_>, wish: &GroupWish, group: &GroupSeen) -> (GroupPlan, bool) {
    let name = &wish.name;
    let holder = group.claim.as_ref();
    // An object that was made anew under its name is the same owner.
    let other = holder.filter(|h| h.uid != object.uid && h.owner != object.owner);
    if let Some(h) = other.filter(|_| !group.holder_gone) {
        let why = format!(
            "group {name} is managed by {}: this object takes over when that one is deleted",
            h.owner
        );
        return (GroupPlan::new(Outcome::Rejected, "Conflict", why), false);
    }
    let own = Claim { uid: object.uid.to_owned(), owner: object.owner.to_owned() };
    if holder == Some(&own) && group.config.as_ref() == Some(wish) {
        let why = format!("group {name} matches the spec");
        return (GroupPlan::new(Outcome::Done, "Ready", why), true);
    }
    let mut plan =
        GroupPlan::new(Outcome::Working, "Configuring", format!("group {name} is being configured"));
    plan.differences = differences(wish, group.config.as_ref());
    plan.actions.push(GroupAction::Declare {
        config: wish.clone(),
        claim: own,
        from_uid: other.map(|h| h.uid.clone()),
    });
    (plan, true)
}

fn set_paused(plan: &mut GroupPlan, name: &str, paused: bool) {
    let (reason, change) =
        if paused { ("Pausing", "Active -> Paused") } else { ("Resuming", "Paused -> Active") };
    plan.verdict =
        Verdict::new(Outcome::Working, reason, format!("the consumption of group {name} is changing"));
    plan.differences.push(format!("consumption: {change}"));
    plan.actions.push(GroupAction::SetPaused { name: name.to_owned(), paused });
}

/// Once per new id; applying the same manifest again does nothing, whoever applies it.
fn reset_once(
    plan: &mut GroupPlan,
    object: GroupObject<'_>,
    wish: &GroupWish,
    group: &GroupSeen,
    is_paused: bool,
) {
    let Some(reset) = &object.group.spec.reset else { return };
    if group.resets.iter().any(|(id, _)| *id == reset.id) {
        return;
    }
    // Checked with the rest of the spec.
    let Some(to) = parse_position(&reset.to) else { return };
    // In a paused group, the broker waits until the members have released their partitions.
    if reset.require_empty && group.members > 0 && !is_paused {
        let why = format!(
            "reset {} is waiting until the group has no members, or is paused with spec.consumption",
            reset.id
        );
        plan.verdict = Verdict::new(Outcome::Working, "WaitingForEmptyGroup", why);
        return;
    }
    let why = format!("reset {} to {} is in progress", reset.id, reset.to);
    plan.verdict = Verdict::new(Outcome::Working, "Resetting", why);
    plan.differences.push(format!("reset: {} -> {}", reset.id, reset.to));
    plan.actions.push(GroupAction::Reset {
        name: wish.name.clone(),
        topics: wish.topics.clone(),
        id: reset.id.clone(),
        shown: reset.to.clone(),
        to,
        evict: !reset.require_empty && !is_paused,
    });
}

/// Names no number, so that it does not move with every record (rule 3).
fn lag_condition(max: i64, behind: bool) -> ConditionChange {
    let (reason, message) = if behind {
        ("AboveLimit", format!("the group is more than {max} records behind"))
    } else {
        ("WithinLimit", format!("the group is at most {max} records behind"))
    };
    ConditionChange::new("LagWithinLimit", !behind, reason, message)
}

/// The delete branch: what is gone is done, somebody else's is left alone (rules 1 and 8).
fn delete(object: GroupObject<'_>, seen: &GroupObserved) -> GroupPlan {
    let done = |why: &str| GroupPlan::new(Outcome::Done, "Deleted", why);
    // A protected queue is kept, so that the object and its namespace can go. One side may be ahead of the other.
    let stored = seen.group.as_ref().and_then(|group| group.config.as_ref());
    let is_protected =
        object.group.spec.deletion_protection == Some(true) || stored.is_some_and(GroupWish::is_protected);
    let retain = is_protected || object.group.spec.deletion_policy == GroupDeletionPolicy::Retain;
    match &seen.gate {
        ClusterGate::Missing { cluster } => return done(&format!("Cluster {cluster} no longer exists")),
        ClusterGate::NotReady { why } if !retain => {
            let why = format!("the group's deletion is waiting for the Cluster: {why}");
            return GroupPlan::new(Outcome::Retrying, Reason::WaitingForCluster, why);
        }
        ClusterGate::NotReady { .. } => return done("the configuration and committed offsets are kept"),
        // What was never allowed made nothing.
        ClusterGate::Forbidden { .. } => return done("the group was never created in the Cluster"),
        ClusterGate::Open | ClusterGate::NotDelegated { .. } => {}
    }
    let own = |g: &&GroupSeen| g.claim.as_ref().is_some_and(|c| c.uid == object.uid);
    let Some(group) = seen.group.as_ref().filter(own) else {
        return done("this object manages no group");
    };
    let (name, uid) = (object.group.group_name().to_owned(), object.uid.to_owned());
    if retain {
        let why = if is_protected {
            "the queue is kept, because it has deletion protection"
        } else {
            "the configuration and committed offsets are kept (deletionPolicy Retain)"
        };
        let mut plan = GroupPlan::new(Outcome::Working, "Deleting", why);
        plan.actions.push(GroupAction::Release { name, uid });
        return plan;
    }
    if group.members > 0 {
        let why = format!("group {name} will be deleted once it has no members");
        return GroupPlan::new(Outcome::Working, "WaitingForEmptyGroup", why);
    }
    let mut plan = GroupPlan::new(Outcome::Working, "Deleting", format!("group {name} is being deleted"));
    plan.actions.push(GroupAction::Remove { name, uid });
    let deletion = seen.topics.as_ref().and_then(|topics| storage::deletion(object.group, topics));
    plan.actions.extend(deletion.map(GroupAction::Storage));
    plan
}
