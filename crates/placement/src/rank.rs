//! The one order in which bookies get a replica: for new ledgers, spares, repairs, drains and balance.

use crate::{Domain, Location};

/// How well a bookie suits a replica. Less is better, and the fields count in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    crowds_node: bool,
    is_outside_pools: bool,
    replicas_in_zone: usize,
    replicas_on_node: usize,
}

impl Rank {
    /// The rank of a bookie at `location` beside the `other` replicas. `is_preferred` says whether it is in the topic's pools.
    ///
    /// Bookies without a zone count as one zone, so that a known zone is used before a second unknown one.
    #[must_use]
    pub fn of(location: Location<'_>, is_preferred: bool, other: &[Location<'_>], ack_quorum: u8) -> Self {
        Self {
            crowds_node: Domain::Node.is_crowded(location, other, ack_quorum),
            is_outside_pools: !is_preferred,
            replicas_in_zone: other.iter().filter(|replica| replica.zone == location.zone).count(),
            replicas_on_node: Domain::Node.shared(location, other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_count_before_pools_and_pools_before_zones() {
        let at = |node, zone| Location { node, zone };
        let other = [at("1", "a"), at("2", "b")];
        let best_first = [
            (at("3", "c"), true),
            (at("3", "a"), true),
            (at("3", "c"), false),
            (at("3", "a"), false),
            (at("1", "a"), true),
        ];
        let ranks = best_first.map(|(location, is_preferred)| Rank::of(location, is_preferred, &other, 2));
        assert!(ranks.is_sorted_by(|a, b| a < b), "{ranks:?}");
    }
}
