//! Reports bookies and brokers that do not know their zone.

use tidemill_crd::ConditionChange;

use super::Input;
use crate::names::Role;

/// A pod reads its zone from its own label, which Kubernetes copies from the node only in some versions and for some keys. The
/// cluster works without zones, so this condition does not affect Ready.
pub(super) fn condition(input: &Input<'_>) -> ConditionChange {
    let key = &input.cluster.spec.placement.topology_key;
    let mut pods = input.observed.pods.values().filter(|pod| pod.scheduled && pod.role != Some(Role::Meta));
    if pods.all(|pod| pod.labels.contains_key(key)) {
        return ConditionChange::absent("ZonesKnown");
    }
    let message = format!(
        "some pods lack the label {key}, so replicas are not spread across zones: Kubernetes copies only a node's zone and \
         region labels to its pods, by default from version 1.35; see docs/ops/kubernetes/README.md"
    );
    ConditionChange::new("ZonesKnown", false, "ZoneLabelMissing", message)
}
