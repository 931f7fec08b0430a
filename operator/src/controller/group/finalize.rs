//! The deletion of a ConsumerGroup.

use tidemill_crd::{
    Cluster, ConsumerGroup, Outcome, Reason, Verdict,
    plan::{ClusterGate, Declares, GroupObject, GroupObserved, plan_group, refused},
};

use super::{Shared, calls::Failed, observe::observe, pass::act, storage};

/// The verdict is `Done` once the finalizer can be removed.
pub(super) async fn delete(group: &ConsumerGroup, shared: &Shared, cluster: &Cluster) -> Verdict {
    let claim = group.own_claim();
    let object = GroupObject { group, uid: &claim.uid, owner: &claim.owner, deleted: true };
    let observed = |gate, group, topics| GroupObserved { gate, group, behind: None, topics };
    let calls = shared.context.connection(cluster).groups;
    let name = group.group_name().to_owned();
    let look = async {
        let seen = calls.run(|groups| observe(groups, name)).await?;
        Ok((seen, storage::observe_for_deletion(group, &shared.context, cluster).await?))
    };
    let (seen, topics) = match Box::pin(look).await {
        Ok(both) => both,
        Err(Failed::NoAnswer(why)) => {
            return plan_group(object, &observed(ClusterGate::NotReady { why }, None, None)).verdict;
        }
        Err(Failed::Refused(refusal)) => return refused(&refusal),
    };
    let plan = plan_group(object, &observed(ClusterGate::Open, seen, topics));
    if plan.actions.is_empty() {
        return plan.verdict;
    }
    match Box::pin(act(object, shared, cluster, plan.actions)).await {
        // What is gone or another's by now is done: the answer says so, nothing is left to do.
        Ok(()) => Verdict::new(Outcome::Done, "Deleted", "the group was released"),
        Err(Failed::NoAnswer(why)) => {
            let why = format!("retrying the deletion: {why}");
            Verdict::new(Outcome::Retrying, Reason::ClusterUnavailable, why)
        }
        Err(Failed::Refused(refusal)) => refused(&refusal),
    }
}
