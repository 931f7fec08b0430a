//! The second part of a restore, in which the running brokers take the ledgers back from the bookies (rule 24).

use tidemill_crd::{Cluster, ConditionChange, Outcome, Verdict};

use super::{Action, Draft, Input, optional::old_condition, restore::CONDITION};
use crate::{
    names::{Names, Role},
    observe::RebuildView,
};

/// The reason of the conditions meanwhile.
pub(super) const REASON: &str = "Rebuilding";
const ORPHANS: &str = "OrphanedLedgers";

fn view<'a>(input: &Input<'a>) -> Option<&'a RebuildView> {
    Some(&input.observed.quorum.as_ref()?.as_ref().ok()?.rebuild)
}

/// Whether the status reports a rebuild.
pub(super) fn is_recorded(cluster: &Cluster) -> bool {
    old_condition(cluster, CONDITION).is_some_and(|old| old.reason == REASON)
}

/// Whether the quorum is being rebuilt. While it does not respond, the status decides.
pub(super) fn is_running(input: &Input<'_>) -> bool {
    let is_initialized = input.observed.quorum.is_some();
    view(input).map_or(is_initialized && is_recorded(input.cluster), |view| view.is_running)
}

/// The number of bookies whose data the rebuild waits for: those of the spec, and those that were still being removed.
///
/// A bookie of the spec counts even if its claim is new, because its data may have been lost together with the quorum.
pub(super) fn expected_bookies(input: &Input<'_>) -> usize {
    let pools = &input.cluster.spec.bookie_pools;
    let used = input.observed.claims.values().filter(|c| c.role == Some(Role::Bookie) && c.uuid.is_some());
    let leaving = used.filter(|claim| {
        !claim.deleting
            && !pools.iter().any(|p| claim.pool.as_ref() == Some(&p.name) && claim.ordinal < p.replicas)
    });
    pools.iter().map(|pool| usize::try_from(pool.replicas).unwrap_or(0)).sum::<usize>() + leaving.count()
}

/// Reports a running rebuild, and holds back the removal of bookies, which the quorum cannot evaluate yet.
pub(super) fn report(input: &Input<'_>, draft: &mut Draft) {
    draft.actions.retain(|action| {
        !matches!(action, Action::Drain { .. } | Action::Undrain { .. } | Action::Retire { .. })
    });
    let message = match view(input).and_then(|view| view.missing.as_ref()) {
        _ if view(input).is_some_and(|view| view.finds_no_data) => {
            "no bookie has data, although the cluster had records, so nothing was rebuilt and the bucket is unchanged: give the \
             bookies their old volumes. If those are lost, create a new Cluster with spec.restoreFrom instead of \
             spec.restoreMetadata, which restores from the bucket"
                .to_owned()
        }
        Some(missing) => format!(
            "the rebuild is waiting for {missing}: get their pods running with their old volumes, or see what continuing \
             without them may lose with `{} rebuild continue`",
            admin_command(input)
        ),
        None => "the brokers are taking the ledgers back from the bookies; the condition Healthy reports any failure"
            .to_owned(),
    };
    draft.rebuild = Some(Verdict::new(Outcome::Working, REASON, message.clone()));
    draft.conditions.push(ConditionChange::new(CONDITION, false, REASON, message));
}

/// Reports the ledgers that belong to no partition. `None` keeps the condition while the quorum does not respond.
pub(super) fn orphans(input: &Input<'_>) -> Option<ConditionChange> {
    Some(match &view(input)?.orphans {
        Some(orphans) => {
            let message = format!(
                "the bookies hold {orphans}: list them with `{} orphan list`, and adopt or discard them",
                admin_command(input)
            );
            ConditionChange::new(ORPHANS, true, "NotAdopted", message)
        }
        None => ConditionChange::absent(ORPHANS),
    })
}

fn admin_command(input: &Input<'_>) -> String {
    let pod = Names::pod(&input.names.set(Role::Broker, None), 0);
    format!("kubectl exec -n {} {pod} -- tidemill admin", input.names.namespace)
}
