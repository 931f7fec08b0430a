//! The deletion of a ConsumerGroup.

use tidemill_crd::{
    Cluster, ConsumerGroup, Outcome, Reason, Verdict,
    plan::{ClusterGate, Declares, GroupObject, GroupObserved, plan_group, refused},
};

use super::{Shared, calls::Failed, observe::observe, pass::carry_out};

/// The verdict is `Done` once the finalizer can be removed.
pub(super) async fn delete(group: &ConsumerGroup, shared: &Shared, cluster: &Cluster) -> Verdict {
    let claim = group.own_claim();
    let object = GroupObject { group, uid: &claim.uid, owner: &claim.owner, deleted: true };
    let observed = |gate, group| GroupObserved { gate, group, behind: None };
    let calls = shared.context.connection(cluster).groups;
    let name = group.group_name().to_owned();
    let seen = match calls.run(|groups| observe(groups, name)).await {
        Ok(seen) => seen,
        Err(Failed::NoAnswer(why)) => {
            return plan_group(object, &observed(ClusterGate::NotReady { why }, None)).verdict;
        }
        Err(Failed::Refused(refusal)) => return refused(&refusal),
    };
    let plan = plan_group(object, &observed(ClusterGate::Open, seen));
    let Some(action) = plan.actions.into_iter().next() else { return plan.verdict };
    match calls.run(|groups| carry_out(groups, action)).await {
        // What is gone or another's by now is done: the answer says so, nothing is left to do.
        Ok(_) => Verdict::new(Outcome::Done, "Deleted", "the group was released"),
        Err(Failed::NoAnswer(why)) => {
            let why = format!("retrying the deletion: {why}");
            Verdict::new(Outcome::Retrying, Reason::ClusterUnavailable, why)
        }
        Err(Failed::Refused(refusal)) => refused(&refusal),
    }
}
