//! The plan of a Topic.

use std::collections::BTreeMap;

use tidemill_types::{
    hold::RESTORE_HOLD,
    mirror::{MIRROR_KEYS, MIRROR_STATE},
    protection::TOPIC_KEY,
    rebuild::RESTORE_SETTINGS,
};

use super::{ClusterGate, difference::differences, is_former};
use crate::{
    ConditionChange, Outcome, Reason, Topic, Verdict,
    cluster::TopicDefaults,
    topic::{Adoption, DeletionPolicy, TopicConfigWish as TopicWish, validate, wish},
};

/// Who a topic belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Identity of the object.
    pub uid: String,
    /// For people.
    pub owner: String,
}

/// A deleted topic whose records are still there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tombstone {
    /// When they go, ms since the Unix epoch.
    pub purge_at_ms: i64,
    /// Whose it was.
    pub former: Option<Claim>,
}

/// A topic as the cluster has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSeen {
    /// Its id.
    pub id: u64,
    /// Partitions.
    pub partitions: u32,
    /// Every key with its effective value.
    pub config: BTreeMap<String, String>,
    /// Whose it is.
    pub claim: Option<Claim>,
    /// Deleted, not yet purged.
    pub tombstone: Option<Tombstone>,
    /// Partitions that no broker owns.
    pub without_owner: u32,
}

impl TopicSeen {
    /// Its claim, or the last one before it was deleted.
    #[must_use]
    pub fn last_claim(&self) -> Option<&Claim> {
        self.claim.as_ref().or_else(|| self.tombstone.as_ref()?.former.as_ref())
    }

    /// The settings with which a spec leaves it as it is, in a cluster with these `defaults`.
    pub(crate) fn own_settings(&self, defaults: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut config = self.config.clone();
        config
            .retain(|key, value| defaults.get(key) != Some(&*value) && !MIRROR_KEYS.contains(&key.as_str()));
        config
    }

    /// Whether a mirror copies it and has not promoted it.
    pub(super) fn is_mirror_topic(&self) -> bool {
        self.tombstone.is_none() && self.config.get(MIRROR_STATE).is_some_and(|state| !state.is_empty())
    }
}

/// What was seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicObserved {
    /// Whether the cluster can be worked on.
    pub gate: ClusterGate,
    /// The topic; `None`: there is none.
    pub topic: Option<TopicSeen>,
    /// Effective values of the keys that a topic does not set.
    pub defaults: BTreeMap<String, String>,
    /// The cluster gives no topic more copies; `None` = as asked.
    pub max_copies: Option<u8>,
}

/// The object.
#[derive(Clone, Copy, Debug)]
pub struct TopicObject<'a> {
    /// The Topic.
    pub topic: &'a Topic,
    /// Under which it claims.
    pub uid: &'a str,
    /// For people: [`super::owner`].
    pub owner: &'a str,
    /// It is being deleted.
    pub deleted: bool,
    /// It has been Ready in this generation: a broker that restarts later is the cluster's business, and Ready does not flicker
    /// (rule 3).
    pub was_ready: bool,
    /// What its Cluster says of Topics that do not say otherwise.
    pub defaults: Option<&'a TopicDefaults>,
}

/// One thing to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TopicAction {
    /// Make it be so; creates, changes, adopts or undeletes.
    Apply {
        /// How it shall be.
        wish: TopicWish,
        /// Under this claim.
        claim: Claim,
        /// Of a topic that nobody claims.
        adoption: Adoption,
    },
    /// Make it a tombstone and free the claim.
    Delete {
        /// Name of the topic.
        name: String,
        /// Only when this uid holds the claim.
        uid: String,
        /// Records are kept for so long, ms.
        purge_after_ms: i64,
        /// Only when it has no records.
        if_empty: bool,
    },
    /// Free the claim and touch nothing else.
    Release {
        /// Name of the topic.
        name: String,
        /// The uid that holds it.
        uid: String,
    },
}

/// What to do, and what to say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPlan {
    /// In order.
    pub actions: Vec<TopicAction>,
    /// Row of the verdict table.
    pub verdict: Verdict,
    /// Conditions besides those of the verdict.
    pub conditions: Vec<ConditionChange>,
    /// Each difference as `field: old -> new`.
    pub differences: Vec<String>,
    /// Wishes that are allowed and not wise.
    pub warnings: Vec<String>,
}

impl TopicPlan {
    fn new(verdict: Verdict) -> Self {
        let (actions, conditions) = (Vec::new(), Vec::new());
        Self { actions, verdict, conditions, differences: Vec::new(), warnings: Vec::new() }
    }

    fn rejected(reason: &str, message: impl Into<String>) -> Self {
        Self::new(Verdict::new(Outcome::Rejected, reason, message))
    }

    /// Nothing is left to be done or waited for.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.actions.is_empty() && self.verdict.outcome == Outcome::Done
    }
}

/// What there is to do for a Topic.
#[must_use]
pub fn plan_topic(object: TopicObject<'_>, seen: &TopicObserved) -> TopicPlan {
    // Rule 1: the deletion goes before every gate but the one that nothing can be done through.
    if object.deleted {
        return delete(object, seen);
    }
    let spec = &object.topic.spec;
    if spec.paused {
        return TopicPlan::new(Verdict::new(
            Outcome::Paused,
            "Paused",
            "reconciliation is paused by spec.paused",
        ));
    }
    let violations = validate(object.topic, None);
    if let Some(first) = violations.first() {
        let others = violations.len() - 1;
        let more = if others > 0 { format!(" (and {others} more)") } else { String::new() };
        return TopicPlan::rejected("InvalidSpec", format!("{}: {}{more}", first.field, first.message));
    }
    if let Some(verdict) = seen.gate.verdict() {
        return TopicPlan::new(verdict);
    }
    let name = object.topic.metadata.name.as_deref().unwrap_or_default();
    let mut wish = match wish(name, spec, object.defaults) {
        Ok(wish) => wish,
        Err(r) => return TopicPlan::rejected("InvalidSpec", r.to_string()),
    };
    super::protection::inherit(&mut wish.config, seen.topic.as_ref().map(|topic| &topic.config), TOPIC_KEY);
    let mut plan = match &seen.topic {
        None => apply(object, &wish, "Creating", format!("topic {} is being created", wish.name)),
        Some(topic) if topic.is_mirror_topic() && wish.partitions > topic.partitions => {
            of_smaller_mirror(object, &wish, topic, seen)
        }
        Some(topic) => of_existing(object, &wish, topic, seen),
    };
    plan.warnings.extend_from_slice(&wish.warnings);
    if plan.verdict.outcome != Outcome::Rejected {
        plan.conditions = conditions(&wish, seen);
    }
    plan
}

fn own_claim(object: TopicObject<'_>) -> Claim {
    Claim { uid: object.uid.to_owned(), owner: object.owner.to_owned() }
}

fn apply(object: TopicObject<'_>, wish: &TopicWish, reason: &str, message: String) -> TopicPlan {
    let mut plan = TopicPlan::new(Verdict::new(Outcome::Working, reason, message));
    plan.actions = vec![TopicAction::Apply {
        wish: wish.clone(),
        claim: own_claim(object),
        adoption: object.topic.spec.adoption,
    }];
    plan
}

/// A mirror topic has the partitions of its source. Everything else in the spec is applied while the source has fewer.
fn of_smaller_mirror(
    object: TopicObject<'_>,
    wish: &TopicWish,
    topic: &TopicSeen,
    seen: &TopicObserved,
) -> TopicPlan {
    let mut plan =
        of_existing(object, &TopicWish { partitions: topic.partitions, ..wish.clone() }, topic, seen);
    let why = format!(
        "mirror topic {} has {} partitions instead of {} until its source has more, or it is promoted",
        wish.name, topic.partitions, wish.partitions
    );
    if plan.verdict.outcome == Outcome::Done {
        plan.verdict = Verdict::new(Outcome::Working, "WaitingForSource", why.clone());
    }
    plan.warnings.push(why);
    plan
}

fn of_existing(
    object: TopicObject<'_>,
    wish: &TopicWish,
    topic: &TopicSeen,
    seen: &TopicObserved,
) -> TopicPlan {
    let name = &wish.name;
    let differences = differences(wish, topic, seen);
    // A hold is a reason to apply the spec, which releases it, but no reason to refuse an adoption.
    let hold = format!("config.{RESTORE_HOLD}: ");
    let conflicts: Vec<&String> = differences.iter().filter(|d| !d.starts_with(&hold)).collect();
    let shrinks = wish.partitions < topic.partitions;
    // Two regions can then share their manifests, whichever of the Topic and the Mirror comes first.
    // A topic that a restore has found on the bookies has no settings of its own that could conflict.
    let is_free =
        topic.is_mirror_topic() || topic.config.get(RESTORE_SETTINGS).is_some_and(|v| !v.is_empty());
    let adoption = if is_free { Adoption::Take } else { object.topic.spec.adoption };
    let mut plan = if let Some(t) = &topic.tombstone {
        let same = t.former.as_ref().is_none_or(|f| f.owner == object.owner || f.uid == object.uid);
        let by = t.former.as_ref().map_or_else(String::new, |f| format!(" by {}", f.owner));
        let allowed =
            same || adoption == Adoption::Take || (adoption == Adoption::IfMatches && conflicts.is_empty());
        if !allowed {
            let why = format!(
                "topic {name} was deleted{by} and is not purged yet; set adoption to Take to restore it"
            );
            return TopicPlan::rejected("Tombstoned", why);
        }
        if shrinks {
            return shrink(wish, topic);
        }
        apply(object, wish, "Undeleting", format!("topic {name}, deleted{by}, is being restored"))
    } else {
        match &topic.claim {
            Some(c) if c.uid == object.uid => {}
            // Deleted and applied again, with its Cluster or with `Retain`: nobody freed the claim.
            Some(c) if is_former(c, object.uid, object.owner) => {
                if shrinks {
                    return shrink(wish, topic);
                }
                let why = format!("topic {name} is being taken over from an earlier object");
                let mut plan = apply(object, wish, "Adopting", why);
                if let Some(TopicAction::Apply { adoption, .. }) = plan.actions.first_mut() {
                    *adoption = Adoption::Take;
                }
                plan.actions.insert(0, TopicAction::Release { name: name.clone(), uid: c.uid.clone() });
                plan.differences = differences;
                return plan;
            }
            // Rule 8: one wins, the loser says whom it lost to, and takes over when it is free.
            Some(c) => {
                return TopicPlan::rejected("Conflict", format!("topic {name} is managed by {}", c.owner));
            }
            None if adoption == Adoption::Fail => {
                let why = format!(
                    "topic {name} already exists and no object manages it; set adoption to IfMatches or Take"
                );
                return TopicPlan::rejected("Exists", why);
            }
            None if adoption == Adoption::IfMatches && !conflicts.is_empty() => {
                let partitions = format!("{} partitions instead of {}", topic.partitions, wish.partitions);
                let shown = |d: &String| {
                    if d.starts_with("partitions: ") { partitions.clone() } else { d.clone() }
                };
                let all: Vec<String> = conflicts.into_iter().map(shown).collect();
                let why =
                    format!("topic {name} already exists and differs from the spec: {}", all.join(", "));
                return TopicPlan::rejected("Exists", why);
            }
            None if shrinks => return shrink(wish, topic),
            None => {
                let mut plan = apply(object, wish, "Adopting", format!("topic {name} is being adopted"));
                // It matches. The quorum would disagree where only one side names a default, as an export does.
                if let Some(TopicAction::Apply { adoption: sent @ Adoption::IfMatches, .. }) =
                    plan.actions.first_mut()
                {
                    *sent = Adoption::Take;
                }
                plan.differences = differences;
                return plan;
            }
        }
        if shrinks {
            return shrink(wish, topic);
        }
        let renamed = topic.claim.as_ref().is_some_and(|c| c.owner != object.owner);
        if differences.is_empty() && !renamed {
            settled(wish, topic, object.was_ready)
        } else {
            apply(object, wish, "Changing", format!("topic {name} is being updated"))
        }
    };
    plan.differences = differences;
    plan
}

fn has_protection(topic: &TopicSeen) -> bool {
    topic.config.get(TOPIC_KEY).is_some_and(|value| value == "true")
}

fn shrink(wish: &TopicWish, topic: &TopicSeen) -> TopicPlan {
    let why = format!(
        "topic {} has {} partitions, but the spec has {}: partitions cannot be decreased",
        wish.name, topic.partitions, wish.partitions
    );
    TopicPlan::rejected("PartitionsShrink", why)
}

fn settled(wish: &TopicWish, topic: &TopicSeen, was_ready: bool) -> TopicPlan {
    if topic.without_owner > 0 && !was_ready {
        let why = format!("not every partition of topic {} has an owner yet", wish.name);
        return TopicPlan::new(Verdict::new(Outcome::Working, "WaitingForOwners", why));
    }
    TopicPlan::new(Verdict::new(Outcome::Done, "Ready", format!("topic {} matches the spec", wish.name)))
}

/// Says when copies are fewer than asked for, and what is allowed and risky.
fn conditions(wish: &TopicWish, seen: &TopicObserved) -> Vec<ConditionChange> {
    let asked = wish.config.get("copies").and_then(|v| v.parse::<u8>().ok()).unwrap_or(3);
    let replicated = match seen.max_copies {
        Some(max) if max < asked => ConditionChange::new(
            "Replicated",
            false,
            "FewerCopies",
            format!(
                "the replication factor is {max} instead of {asked} because the cluster has too few bookies"
            ),
        ),
        _ => ConditionChange::absent("Replicated"),
    };
    let advice = match &wish.warnings[..] {
        [] => ConditionChange::absent("Advice"),
        some => ConditionChange::new("Advice", true, "Replication", some.join("; ")),
    };
    vec![replicated, advice]
}

/// The delete branch: what is gone is done, somebody else's is left alone (rules 1, 2 and 8).
fn delete(object: TopicObject<'_>, seen: &TopicObserved) -> TopicPlan {
    let spec = &object.topic.spec;
    let done = |why: &str| TopicPlan::new(Verdict::new(Outcome::Done, "Deleted", why));
    // A protected topic is kept, so that the object and its namespace can go. One side may be ahead of the other.
    let is_protected = spec.is_protected(object.defaults) || seen.topic.as_ref().is_some_and(has_protection);
    let policy = if is_protected { DeletionPolicy::Retain } else { spec.deletion_policy };
    match &seen.gate {
        ClusterGate::Missing { cluster } => return done(&format!("Cluster {cluster} no longer exists")),
        // Nothing is known of the topic: not a reason to give up, nor to do anything.
        ClusterGate::NotReady { why } if policy != DeletionPolicy::Retain => {
            let why = format!("the topic's deletion is waiting for the Cluster: {why}");
            return TopicPlan::new(Verdict::new(Outcome::Retrying, Reason::WaitingForCluster, why));
        }
        _ => {}
    }
    let name = object.topic.topic_name().to_owned();
    let own = |t: &TopicSeen| t.claim.as_ref().is_some_and(|c| c.uid == object.uid);
    let Some(topic) = seen.topic.as_ref().filter(|t| own(t)) else {
        return done("this object manages no topic");
    };
    let mut plan =
        TopicPlan::new(Verdict::new(Outcome::Working, "Deleting", format!("topic {name} is being released")));
    plan.actions = vec![match policy {
        DeletionPolicy::Retain => TopicAction::Release { name, uid: object.uid.to_owned() },
        policy => TopicAction::Delete {
            name,
            uid: object.uid.to_owned(),
            purge_after_ms: spec
                .purge_after
                .millis()
                .ok()
                .and_then(|ms| i64::try_from(ms).ok())
                // What cannot be read keeps the records longest.
                .unwrap_or(10 * 365 * 24 * 3_600_000),
            if_empty: policy == DeletionPolicy::DeleteIfEmpty,
        },
    }];
    debug_assert!(topic.tombstone.is_none(), "a tombstone has no claim");
    plan
}
