//! Where a topic should be stored and served, and where it is served.

use serde::{Deserialize, Serialize};
use tidemill_proto::v1;

use crate::ConditionChange;

/// Preferred bookies and brokers. Others are used while too few of these are available.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", default)]
pub struct Placement {
    /// Names of the Cluster's bookie pools that should store new records. Existing ledgers do not move.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(
        feature = "kube",
        schemars(length(max = 16), inner(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 63)))
    )]
    pub bookie_pools: Vec<String>,
    /// Zones whose brokers should own the partitions.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(
        feature = "kube",
        schemars(length(max = 16), inner(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 63)))
    )]
    pub zones: Vec<String>,
    /// Brokers that should own the partitions, by pod name, in addition to those in `zones`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(
        feature = "kube",
        schemars(length(max = 32), inner(regex(pattern = "^[a-zA-Z0-9._-]+$"), length(min = 1, max = 63)))
    )]
    pub brokers: Vec<String>,
}

/// The partitions that one broker owns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "kube", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct BrokerAssignment {
    /// Name of the broker's pod.
    pub broker: String,
    /// Partitions as a comma-separated list. `4-7` is a range, and `0-9/3` is every third partition from 0 to 9.
    pub partitions: String,
}

/// The value of `status.assignments`.
#[must_use]
pub fn assignments(ownership: &v1::TopicOwnership) -> Vec<BrokerAssignment> {
    let of = |b: &v1::BrokerPartitions| BrokerAssignment {
        broker: b.broker.clone(),
        partitions: ranges(&b.partitions),
    };
    ownership.brokers.iter().map(of).collect()
}

/// The condition `PlacementMet`. It is absent for a topic without placement settings, and unknown (`None`) while partitions move.
#[must_use]
pub fn placement_condition(topic: &v1::TopicState) -> Option<ConditionChange> {
    if !topic.config.keys().any(|key| key.starts_with("placement.")) {
        return Some(ConditionChange::absent("PlacementMet"));
    }
    Some(match topic.ownership.as_ref()?.unmet_placement.as_slice() {
        [] => ConditionChange::new(
            "PlacementMet",
            true,
            "Preferred",
            "the preferred pools and brokers are in use",
        ),
        unmet => ConditionChange::new("PlacementMet", false, "PreferredUnavailable", unmet.join("; ")),
    })
}

/// Writes ascending numbers compactly. The planner deals partitions out in turn, so most lists are one range with a step.
fn ranges(mut numbers: &[u32]) -> String {
    let mut parts = Vec::new();
    while let [first, rest @ ..] = numbers {
        let step = rest.first().map_or(0, |second| second.saturating_sub(*first));
        let run = numbers.iter().zip(rest).take_while(|(a, b)| b.saturating_sub(**a) == step).count();
        let (part, used) = match numbers.get(run) {
            Some(last) if step == 1 => (format!("{first}-{last}"), run + 1),
            Some(last) if run >= 2 => (format!("{first}-{last}/{step}"), run + 1),
            _ => (first.to_string(), 1),
        };
        parts.push(part);
        numbers = numbers.get(used..).unwrap_or_default();
    }
    parts.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_listed_compactly() {
        assert_eq!(ranges(&[]), "");
        assert_eq!(ranges(&[5]), "5");
        assert_eq!(ranges(&[0, 2]), "0,2");
        assert_eq!(ranges(&[0, 4, 5, 6, 7, 9, 12, 15, 20]), "0,4-7,9-15/3,20");
        assert_eq!(ranges(&(1..100_000).step_by(3).collect::<Vec<_>>()), "1-99997/3");
    }

    #[test]
    fn the_condition_needs_settings_and_settled_owners() {
        let status = |topic: &v1::TopicState| placement_condition(topic).map(|c| c.status);
        let mut topic = v1::TopicState::default();
        assert_eq!(status(&topic), Some(None));
        topic.config.insert("placement.owner.zones".into(), "a".into());
        assert_eq!(status(&topic), None);
        topic.ownership = Some(v1::TopicOwnership::default());
        assert_eq!(status(&topic), Some(Some(true)));
        topic.ownership = Some(v1::TopicOwnership { unmet_placement: vec!["why".into()], brokers: vec![] });
        assert_eq!(status(&topic), Some(Some(false)));
    }
}
