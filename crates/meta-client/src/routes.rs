//! Which member a request goes to. Pure.

use std::collections::BTreeSet;

/// Members that are remembered at most; a hint beyond replaces the oldest learned one.
const MAX_ADDRESSES: usize = 64;

/// Where to send a request that only the leader serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) address: String,
    /// If that member is a follower, it should forward the request.
    pub(crate) forward: bool,
}

/// What a client knows about the members.
#[derive(Debug)]
pub(crate) struct Routes {
    /// Configured ones first, then learned ones.
    addresses: Vec<String>,
    configured: usize,
    leader: Option<String>,
    /// The follower that last forwarded a request.
    via: Option<String>,
    /// Members that have not responded since a request to them failed. They are avoided while there are others.
    unreachable: BTreeSet<String>,
    /// Unreachable members that would have been used, and should be probed.
    missed: BTreeSet<String>,
    /// Next to be asked while no leader is known.
    next: usize,
}

impl Routes {
    pub(crate) fn new(addresses: Vec<String>) -> Self {
        Self {
            configured: addresses.len(),
            addresses,
            leader: None,
            via: None,
            unreachable: BTreeSet::new(),
            missed: BTreeSet::new(),
            next: 0,
        }
    }

    pub(crate) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// The leader if it can be reached, else a follower that forwards (E3), else the members in turn.
    pub(crate) fn route(&mut self) -> Option<Route> {
        if let Some(leader) = &self.leader {
            if !self.unreachable.contains(leader) {
                return Some(Route { address: leader.clone(), forward: false });
            }
            self.missed.insert(leader.clone());
        }
        let address = self.via.clone().or_else(|| self.turn())?;
        Some(Route { address, forward: !self.unreachable.is_empty() })
    }

    /// The leader as last heard, else the members in turn. For requests that followers do not forward.
    pub(crate) fn leader_or_next(&mut self) -> Option<String> {
        self.leader.clone().or_else(|| self.turn())
    }

    /// The next member that can be reached, or simply the next if there is none.
    pub(crate) fn turn(&mut self) -> Option<String> {
        let any_reachable = self.addresses.iter().any(|address| !self.unreachable.contains(address));
        loop {
            self.next = (self.next + 1).checked_rem(self.addresses.len())?;
            let address = self.addresses.get(self.next)?.clone();
            if !any_reachable || !self.unreachable.contains(&address) {
                return Some(address);
            }
            self.missed.insert(address);
        }
    }

    /// The member at `address` served a request: as the leader, or by forwarding it to `forwarded_to`.
    pub(crate) fn served(&mut self, address: &str, forwarded_to: Option<&str>) {
        let leader = forwarded_to.unwrap_or(address);
        self.learn(leader);
        self.leader = Some(leader.to_owned());
        self.via = forwarded_to.map(|_| address.to_owned());
    }

    /// `from` does not lead, and names `leader`, which is empty if it knows none. Returns true if that is worth an immediate retry.
    pub(crate) fn hint(&mut self, from: &str, leader: &str) -> bool {
        self.declined(from);
        if leader.is_empty() || leader == from {
            self.leader = None;
            return false;
        }
        self.learn(leader);
        self.leader = Some(leader.to_owned());
        !self.unreachable.contains(leader)
    }

    /// The member could not serve a request, so the next one goes elsewhere.
    pub(crate) fn declined(&mut self, address: &str) {
        self.leader.take_if(|leader| leader == address);
        self.via.take_if(|via| via == address);
    }

    /// The member did not respond.
    pub(crate) fn failed(&mut self, address: &str) {
        self.declined(address);
        if self.addresses.iter().any(|known| known == address) {
            self.unreachable.insert(address.to_owned());
        }
    }

    /// The member responded, with whatever result.
    pub(crate) fn responded(&mut self, address: &str) {
        self.unreachable.remove(address);
    }

    /// The members to probe. If one responds, it is used again.
    pub(crate) fn take_missed(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.missed)
    }

    /// Another member that was heard of.
    pub(crate) fn learn(&mut self, address: &str) {
        if self.addresses.iter().any(|a| a == address) {
            return;
        }
        if self.addresses.len() >= self.configured.max(MAX_ADDRESSES)
            && self.configured < self.addresses.len()
        {
            self.unreachable.remove(&self.addresses.remove(self.configured));
        }
        self.addresses.push(address.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes(addresses: &[&str]) -> Routes {
        Routes::new(addresses.iter().map(|a| (*a).to_owned()).collect())
    }

    fn to(address: &str, forward: bool) -> Option<Route> {
        Some(Route { address: address.to_owned(), forward })
    }

    #[test]
    fn hints_and_failures_move_the_choice() {
        let mut r = routes(&["a:1", "b:1"]);
        assert_eq!([r.route(), r.route()], [to("b:1", false), to("a:1", false)]);
        assert!(r.hint("a:1", "c:1"));
        assert_eq!(r.route(), to("c:1", false));
        for address in ["a:1", "b:1", "c:1"] {
            r.failed(address);
        }
        let turns: BTreeSet<_> = (0..3).filter_map(|_| r.leader_or_next()).collect();
        assert_eq!(turns.len(), 3, "a learned member stays known: {turns:?}");
        assert!(!r.hint("a:1", ""));
        assert_eq!(routes(&[]).route(), None);
    }

    #[test]
    fn e3_an_unreachable_leader_is_used_through_a_follower_until_it_responds() {
        let mut r = routes(&["a:1", "leader:1", "b:1"]);
        r.served("leader:1", None);
        r.failed("leader:1");
        assert_eq!(r.route(), to("b:1", true));
        assert!(!r.hint("b:1", "leader:1"), "this follower does not forward");
        assert_eq!(r.route(), to("a:1", true));
        r.served("a:1", Some("leader:1"));
        assert_eq!([r.route(), r.route()], [to("a:1", true), to("a:1", true)]);
        assert_eq!(r.take_missed(), BTreeSet::from(["leader:1".to_owned()]));
        r.responded("leader:1");
        assert_eq!(r.route(), to("leader:1", false));
        assert_eq!(r.take_missed(), BTreeSet::new());
    }
}
