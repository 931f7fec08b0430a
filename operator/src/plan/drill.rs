//! Whether the Cluster is a rehearsal of a restore, which writes nothing outside its own volumes.

use tidemill_crd::{ClusterSpec, ConditionChange};

use super::{Input, optional::old_condition};

const CONDITION: &str = "Drill";

fn is_requested(spec: &ClusterSpec) -> bool {
    spec.restore_drill || spec.restore_metadata.as_ref().is_some_and(|request| request.drill)
}

/// A quorum with data decides, because the request may have been ignored or removed. Otherwise the status and the spec do.
pub(super) fn is_drill(input: &Input<'_>) -> bool {
    match &input.observed.quorum {
        Some(Ok(view)) if view.is_drill || !view.members.is_empty() => view.is_drill,
        _ => {
            is_requested(&input.cluster.spec)
                || old_condition(input.cluster, CONDITION).is_some_and(|old| old.status == "True")
        }
    }
}

pub(super) fn condition(input: &Input<'_>) -> ConditionChange {
    if is_drill(input) {
        let message = "this Cluster rehearses a restore: it writes nothing outside its own volumes, and runs no backups";
        ConditionChange::new(CONDITION, true, "Rehearsing", message)
    } else if is_requested(&input.cluster.spec) {
        let message = "the quorum already had its data, so this Cluster is not a drill and writes to its bucket and backups";
        ConditionChange::new(CONDITION, false, "NotADrill", message)
    } else {
        ConditionChange::absent(CONDITION)
    }
}
