//! The effects of a change on consumer groups and queues.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_crd::{
    ConsumerGroup,
    group::GroupMode,
    plan::{
        ClusterGate, Declares, GroupAction, GroupObject, GroupObserved, GroupPlan, GroupSeen, GroupWish,
        plan_group,
    },
};
use tidemill_queue::{Options, deletions, keys};
use tidemill_types::setting::sentence;

use super::{
    adoption,
    exchanges::report_bindings,
    finding::{Effect, Findings},
    key_patterns,
    manifests::Manifests,
    objects::Item,
    protection, queues,
    readers::topics_of,
    steps::{self, Step},
};

pub(super) fn plan(all: &Manifests<'_>, findings: &mut Findings) {
    let (mut created, mut removed) = (Vec::new(), BTreeMap::new());
    for step in steps::of(all.groups, "group", all.clusters, findings) {
        match step {
            Step::Apply { old, new } => {
                apply(old, new, all, findings);
                created.extend(old.is_none().then_some(new));
            }
            Step::Remove(old) => {
                remove(old, all, findings);
                removed.insert(subscription(&old.object), old.object.group_name());
            }
        }
    }
    for new in created {
        let name = new.object.group_name();
        if let Some(earlier) = removed.get(&subscription(&new.object)).filter(|earlier| **earlier != name) {
            let message = format!(
                "group {name} starts without the progress of group {earlier}, which read the same topics; if this \
                 is a rename, set spec.groupName to {earlier}"
            );
            findings.add(&new.origin, Effect::Advice, message);
        }
    }
}

/// The Cluster and the topics of a group. A new group that has those of a removed one probably replaces it.
fn subscription(group: &ConsumerGroup) -> ((&str, &str), BTreeSet<String>) {
    (group.cluster_key(), topics_of(group).into_iter().collect())
}

/// Runs the operator's planner against the group `stored`.
fn run(group: &ConsumerGroup, gate: ClusterGate, stored: Option<GroupSeen>, deleted: bool) -> GroupPlan {
    let claim = steps::claim();
    let object = GroupObject { group, uid: &claim.uid, owner: &claim.owner, deleted };
    plan_group(object, &GroupObserved { gate, group: stored, behind: None, topics: None })
}

/// The group that exists once the object is applied.
pub(super) fn applied(group: &ConsumerGroup) -> GroupSeen {
    let mut seen = GroupSeen { claim: Some(steps::claim()), ..GroupSeen::default() };
    for action in run(group, ClusterGate::Open, None, false).actions {
        match action {
            GroupAction::Declare { config, .. } => seen.config = Some(config),
            GroupAction::Reset { id, shown, .. } => seen.resets.push((id, shown)),
            GroupAction::SetPaused { paused, .. } => seen.is_paused = paused,
            GroupAction::Storage(_) | GroupAction::Release { .. } | GroupAction::Remove { .. } => {}
        }
    }
    seen
}

fn apply(
    old: Option<&Item<ConsumerGroup>>,
    new: &Item<ConsumerGroup>,
    all: &Manifests<'_>,
    findings: &mut Findings,
) {
    let name = new.object.group_name();
    let before = old.map(|old| applied(&old.object));
    let plan = run(&new.object, all.clusters.gate(new, &new.object.needs()), before.clone(), false);
    if findings.add_if_blocked(&new.origin, &plan.verdict) {
        return;
    }
    let stored = before.and_then(|before| before.config);
    for action in &plan.actions {
        match (action, old) {
            (GroupAction::Declare { config, .. }, Some(old)) => {
                if let Some(stored) = &stored {
                    report_losses(new, stored, config, all.protected.of_queue(old, new), findings);
                }
            }
            (GroupAction::Declare { config, .. }, None) => {
                adoption::of_queue(&new.origin, config, findings);
            }
            (GroupAction::Reset { shown, .. }, Some(_)) => {
                let message = format!(
                    "the committed offsets of group {name} are replaced: it continues at {shown}, and so skips \
                     or repeats records"
                );
                findings.add(&new.origin, Effect::OffsetsReset, message);
            }
            (GroupAction::Reset { shown, .. }, None) => {
                let message =
                    format!("if clients already use group {name}, its offsets are reset to {shown}");
                findings.add(&new.origin, Effect::Advice, message);
            }
            _ => {}
        }
    }
    if let Some(old) = old {
        report_bindings(old, new, ConsumerGroup::desired_bindings, findings);
    }
}

fn report_losses(
    new: &Item<ConsumerGroup>,
    before: &GroupWish,
    after: &GroupWish,
    protector: Option<String>,
    findings: &mut Findings,
) {
    let name = &after.name;
    let [old_options, new_options] =
        [before, after].map(|group| Options::stored(&group.settings.iter().collect()));
    let mut deleting = deletions(name, &old_options, &new_options);
    // Brokers refuse what they take for a deletion in a protected queue, so their result stands there.
    if protector.is_none() {
        key_patterns::excuse_wider(
            &mut deleting,
            [before, after].map(|group| group.settings.get(keys::FILTER_KEY)),
        );
    }
    if before.mode != after.mode {
        let message = format!("group {name} has the mode {:?}, which cannot change", before.mode);
        findings.add(&new.origin, Effect::Rejected, message);
    } else if !deleting.is_empty() {
        protection::report(&new.origin, protector, sentence(&deleting), findings);
    } else if after.offsets_retention_ms.unwrap_or(u64::MAX) < before.offsets_retention_ms.unwrap_or(u64::MAX)
    {
        let message = format!("group {name} loses its offsets sooner while it has no members");
        findings.add(&new.origin, Effect::OffsetsReset, message);
    }
    let assigned: BTreeSet<_> = after.fixed.values().flatten().collect();
    let keeps_all = !before.fixed.is_empty()
        && before.fixed.values().flatten().all(|partition| assigned.contains(partition));
    if !after.fixed.is_empty() && !keeps_all {
        let message = format!("group {name} no longer reads the partitions that its static assignment omits");
        findings.add(&new.origin, Effect::ClientsStop, message);
    }
}

fn remove(old: &Item<ConsumerGroup>, all: &Manifests<'_>, findings: &mut Findings) {
    let keeper = || {
        let topic = all.protected.keeper_of(&old.object, all.groups);
        topic.map(|topic| format!("{topic} has deletion protection")).or_else(|| all.keeps_queue(&old.object))
    };
    let name = old.object.group_name();
    let plan = run(&old.object, ClusterGate::Open, Some(applied(&old.object)), true);
    let (effect, message) = match plan.actions.first() {
        Some(GroupAction::Remove { .. }) if old.object.spec.mode == GroupMode::Stream => (
            Effect::GroupDeleted,
            format!("group {name} is deleted with its offsets, once it has no members"),
        ),
        Some(GroupAction::Remove { .. }) if let Some(why) = keeper() => {
            (Effect::Advice, format!("queue {name} is kept and no longer managed, because {why}"))
        }
        Some(GroupAction::Remove { .. }) => (
            Effect::GroupDeleted,
            format!("queue {name} is deleted, and its waiting messages are not delivered"),
        ),
        _ => (Effect::Retained, format!("group {name} is kept with its progress, and no longer managed")),
    };
    findings.add(&old.origin, effect, message);
    if effect == Effect::GroupDeleted {
        queues::report_deleted_storage(old, all, findings);
    }
}
