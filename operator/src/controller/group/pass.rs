//! One pass over a ConsumerGroup.

use std::time::Duration;

use kube::{Resource, runtime::events::EventType};
use tidemill_client::{Groups, ResetTo};
use tidemill_crd::{
    Cluster, ConsumerGroup, ConsumerGroupStatus, Outcome, Reason, Verdict,
    plan::{
        ClusterGate, Declares, GroupAction, GroupObject, GroupObserved, GroupPlan, GroupSeen, Handover,
        plan_group, plan_group_in, refused,
    },
    wire,
};
use tidemill_types::StartAt;

use super::{Shared, calls::Failed, observe::observe, remember, storage};
use crate::{
    controller::{
        Failure, bindings,
        driver::{Kind, Report},
        events, limits,
    },
    metrics::ActionLabel,
};

/// Least time between two looks at a group that is as it should be.
const LOOK: Duration = Duration::from_secs(30);
/// Many groups are looked at less often: so many of them in a second.
const LOOKS_PER_S: u64 = 50;
/// Looks and changes of one pass; what is left after them is the next one's.
const ROUNDS: usize = 3;

pub(super) async fn apply(
    group: &ConsumerGroup,
    shared: &Shared,
    report: &mut Report<ConsumerGroupStatus>,
) -> Result<Verdict, Failure> {
    let claim = group.own_claim();
    let object = GroupObject { group, uid: &claim.uid, owner: &claim.owner, deleted: false };
    let (cluster, gate) = shared.parents.lookup(group, &group.needs());
    let Some(cluster) = cluster.filter(|_| gate == ClusterGate::Open) else {
        return Ok(
            plan_group(object, &GroupObserved { gate, group: None, behind: None, topics: None }).verdict
        );
    };
    let condition = Box::pin(storage_limits(group, shared, &cluster)).await?;
    let Looked { plan, seen } = Box::pin(work(object, shared, &cluster, report)).await?;
    report.conditions.extend(plan.conditions);
    report.conditions.extend(condition);
    let Some(seen) = seen else { return Ok(plan.verdict) };
    // What has to wait is seen again by the next look.
    remember(shared, group, |memory, now_ms| memory.report(now_ms, &seen, &mut report.status));
    if plan.verdict.outcome == Outcome::Done {
        let recorded = report.status.bindings;
        let owner = bindings::Owner::new(group, group.desired_bindings(), recorded);
        let count = bindings::reconcile(&shared.context, &cluster, owner).await?;
        report.status.bindings = bindings::status(recorded, &group.spec.bindings, Some(count));
        report.requeue = Some(settled(shared));
    }
    Ok(plan.verdict)
}

/// Stores the limits that apply to a queue, and returns its condition.
async fn storage_limits(
    group: &ConsumerGroup,
    shared: &Shared,
    cluster: &Cluster,
) -> Result<Option<tidemill_crd::ConditionChange>, Verdict> {
    if group.spec.paused || group.spec.mode == tidemill_crd::group::GroupMode::Stream {
        return Ok(None);
    }
    let name = group.group_name();
    let topics: Vec<&str> = if group.spec.topics.is_empty() {
        vec![name]
    } else {
        group.spec.topics.iter().map(String::as_str).collect()
    };
    limits::of_object(&shared.context, cluster, (&topics[..], Some(name)), group.is_settled()).await
}

fn settled(shared: &Shared) -> Duration {
    let many = u64::try_from(shared.objects.len()).unwrap_or(u64::MAX) / LOOKS_PER_S;
    LOOK.max(Duration::from_secs(many))
}

/// A plan, with what it was made from when the Cluster was asked.
struct Looked {
    plan: GroupPlan,
    seen: Option<GroupSeen>,
}

/// Looks, acts and looks again until nothing is left to do.
async fn work(
    object: GroupObject<'_>,
    shared: &Shared,
    cluster: &Cluster,
    report: &mut Report<ConsumerGroupStatus>,
) -> Result<Looked, Verdict> {
    let observed = |group, behind, topics| GroupObserved { gate: ClusterGate::Open, group, behind, topics };
    // Nobody is asked for what cannot be.
    let blind = plan_group(object, &observed(None, None, None));
    if matches!(blind.verdict.outcome, Outcome::Paused | Outcome::Rejected) {
        return Ok(Looked { plan: blind, seen: None });
    }
    let calls = shared.context.connection(cluster).groups;
    let mut last = None;
    for _ in 0..ROUNDS {
        let name = object.group.group_name().to_owned();
        let mut seen = calls.run(|groups| observe(groups, name)).await.map_err(verdict_of)?;
        if let Some(seen) = &mut seen {
            seen.holder_gone =
                shared.receive(object.group, cluster, seen.claim.as_ref(), report)? == Handover::Take;
        }
        if let Some(queue) = seen.as_mut().filter(|seen| seen.is_queue) {
            let counts = Box::pin(calls.queue_counts(object.group.group_name())).await;
            queue.set_counts(counts);
        }
        let lag = seen.as_ref().and_then(|seen| seen.lag);
        let max_lag = object.group.spec.limits.and_then(|limits| limits.max_lag);
        let behind = remember(shared, object.group, |memory, now_ms| memory.look(now_ms, lag, max_lag));
        let topics =
            Box::pin(storage::observe(object.group, &shared.context, cluster)).await.map_err(verdict_of)?;
        let plan = plan_group_in(Some(cluster), object, &observed(seen.clone(), behind, Some(topics)));
        let actions = plan.actions.clone();
        last = Some(Looked { plan, seen: Some(seen.unwrap_or_default()) });
        if actions.is_empty() {
            break;
        }
        if let Err(failed) = Box::pin(act(object, shared, cluster, actions)).await {
            let verdict = verdict_of(failed);
            return Ok(match last {
                Some(l) => Looked { plan: GroupPlan { verdict, actions: Vec::new(), ..l.plan }, ..l },
                None => Looked { plan: only(verdict), seen: None },
            });
        }
    }
    // Rounds are more than none.
    Ok(last.unwrap_or(Looked { plan: blind, seen: None }))
}

fn only(verdict: Verdict) -> GroupPlan {
    GroupPlan { actions: Vec::new(), verdict, conditions: Vec::new(), differences: Vec::new() }
}

pub(in crate::controller) fn verdict_of(failed: Failed) -> Verdict {
    match failed {
        Failed::NoAnswer(why) => Verdict::new(Outcome::Retrying, Reason::ClusterUnavailable, why),
        Failed::Refused(refusal) => refused(&refusal),
    }
}

pub(super) async fn act(
    object: GroupObject<'_>,
    shared: &Shared,
    cluster: &Cluster,
    actions: Vec<GroupAction>,
) -> Result<(), Failed> {
    for action in actions {
        let name = match &action {
            GroupAction::Storage(_) => "ChangeQueueStorage",
            GroupAction::Declare { .. } => "DeclareGroup",
            GroupAction::Reset { .. } => "ResetGroup",
            GroupAction::SetPaused { paused: true, .. } => "PauseGroup",
            GroupAction::SetPaused { paused: false, .. } => "ResumeGroup",
            GroupAction::Release { .. } => "ReleaseGroup",
            GroupAction::Remove { .. } => "RemoveGroup",
        };
        let told = match &action {
            GroupAction::Reset { id, shown, .. } => {
                Some(format!("reset {id}: moved the committed offsets to {shown}"))
            }
            GroupAction::SetPaused { paused, .. } => {
                Some(format!("{} the consumption", if *paused { "paused" } else { "resumed" }))
            }
            _ => None,
        };
        let changed = Box::pin(carry_out(action, shared, cluster)).await?;
        if !changed {
            continue;
        }
        shared.context.metrics.writes.get_or_create(&ActionLabel { action: name }).inc();
        if let Some(note) = told {
            let about = object.group.object_ref(&());
            events::publish(&shared.context, &about, EventType::Normal, name, name, &note).await;
        }
    }
    Ok(())
}

/// Carries one action out; answers whether anything changed.
async fn carry_out(action: GroupAction, shared: &Shared, cluster: &Cluster) -> Result<bool, Failed> {
    let calls = shared.context.connection(cluster).groups;
    match action {
        GroupAction::Storage(action) => {
            storage::carry_out(action, &shared.context, cluster).await.map(|()| true)
        }
        GroupAction::Declare { config, claim, from_uid } => {
            let request = wire::group::declare(&config, &claim, from_uid);
            calls.run(|groups| async move { groups.declare(request).await }).await.map(|r| r.changed)
        }
        GroupAction::Reset { name, topics, id, shown, to, evict } => {
            let topics: Vec<String> = topics.into_iter().collect();
            let to = match to {
                StartAt::Earliest => ResetTo::Earliest,
                StartAt::Latest => ResetTo::Latest,
                StartAt::Timestamp(ms) => ResetTo::Timestamp(ms),
            };
            let reset = |groups: Groups| async move {
                groups.reset_once(&name, &topics, &to, (&id, &shown), evict).await
            };
            calls.run(reset).await.map(|r| r.executed)
        }
        GroupAction::SetPaused { name, paused } => {
            calls.run(|groups| async move { groups.set_paused(&name, paused).await }).await.map(|()| true)
        }
        GroupAction::Release { name, uid } => {
            calls.run(|groups| async move { groups.release(&name, &uid, false).await }).await.map(|_| true)
        }
        GroupAction::Remove { name, uid } => {
            let remove = |groups: Groups| async move {
                match groups.release(&name, &uid, true).await {
                    // The protection of another object keeps the queue, and the deletion of a namespace must not wait for it.
                    Err(error) if error.subcode() == Some(tidemill_client::Subcode::DELETION_PROTECTED) => {
                        tracing::warn!(queue = name, %error, "a deleted ConsumerGroup leaves its queue behind");
                        groups.release(&name, &uid, false).await
                    }
                    removed => removed,
                }
            };
            calls.run(remove).await.map(|_| true)
        }
    }
}
