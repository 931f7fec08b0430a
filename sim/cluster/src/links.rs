//! The links between hosts. A fault of a link and a host that stands still overlap: neither may end the other.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use turmoil::Sim;

/// What is wrong with a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Nothing gets through.
    Cut,
    /// Nothing gets through from the first to the second.
    CutOneWay(String, String),
    /// Messages wait.
    Held,
    /// Messages take up to so long: later ones overtake earlier ones.
    Late(Duration),
}

/// What happens to a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Open,
    Waits,
    Lost,
}

/// The links that are not as they should be.
#[derive(Debug)]
pub struct Links {
    /// Slowest message of a healthy link.
    usual: Duration,
    troubles: BTreeMap<(String, String), Trouble>,
    paused: BTreeSet<String>,
}

fn pair(a: &str, b: &str) -> (String, String) {
    if a < b { (a.to_owned(), b.to_owned()) } else { (b.to_owned(), a.to_owned()) }
}

impl Links {
    /// All is well.
    #[must_use]
    pub fn new(usual: Duration) -> Self {
        Self { usual, troubles: BTreeMap::new(), paused: BTreeSet::new() }
    }

    /// The link has this trouble from now on, or none; what it had before is over.
    pub fn set(&mut self, sim: &Sim<'_>, a: &str, b: &str, trouble: Option<Trouble>) {
        match trouble {
            Some(trouble) => drop(self.troubles.insert(pair(a, b), trouble)),
            None => drop(self.troubles.remove(&pair(a, b))),
        }
        self.settle(sim, a, b);
    }

    /// A host stands still, or goes on: what it sends and what others send to it waits meanwhile.
    pub fn pause(&mut self, sim: &Sim<'_>, host: &str, paused: bool, others: &[String]) {
        if paused {
            self.paused.insert(host.to_owned());
        } else {
            self.paused.remove(host);
        }
        for other in others {
            self.settle(sim, host, other);
        }
    }

    /// Whether a message from the first host reaches the second now.
    pub(crate) fn is_open(&self, from: &str, to: &str) -> bool {
        (self.troubles.is_empty() && self.paused.is_empty()) || self.way(from, to) == Way::Open
    }

    /// A message between the two.
    fn way(&self, from: &str, to: &str) -> Way {
        let trouble = self.troubles.get(&pair(from, to));
        match trouble {
            Some(Trouble::Cut) => Way::Lost,
            Some(Trouble::CutOneWay(a, b)) if (a.as_str(), b.as_str()) == (from, to) => Way::Lost,
            _ if self.paused.contains(from) || self.paused.contains(to) => Way::Waits,
            Some(Trouble::Held) => Way::Waits,
            _ => Way::Open,
        }
    }

    fn settle(&self, sim: &Sim<'_>, a: &str, b: &str) {
        let (there, back) = (self.way(a, b), self.way(b, a));
        match if there == Way::Lost { back } else { there } {
            Way::Open => sim.release(a, b),
            Way::Waits => sim.hold(a, b),
            Way::Lost => return sim.partition(a, b),
        }
        if there == Way::Lost {
            sim.partition_oneway(a, b);
        }
        if back == Way::Lost {
            sim.partition_oneway(b, a);
        }
        let slowest = match self.troubles.get(&pair(a, b)) {
            Some(Trouble::Late(most)) => *most,
            _ => self.usual,
        };
        sim.set_link_max_message_latency(a, b, slowest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sim() -> Sim<'static> {
        let mut sim = turmoil::Builder::new().build();
        for name in ["a", "b", "c"] {
            sim.host(name, async || Ok(()));
        }
        sim
    }

    #[test]
    fn a_repaired_link_does_not_wake_a_host_and_a_host_that_wakes_repairs_no_link() {
        let (sim, mut links) = (sim(), Links::new(Duration::from_millis(5)));
        let others = ["b".to_owned(), "c".to_owned()];
        links.set(&sim, "a", "b", Some(Trouble::Held));
        links.pause(&sim, "a", true, &others);
        links.set(&sim, "a", "b", None);
        assert_eq!((links.way("a", "b"), links.way("c", "a")), (Way::Waits, Way::Waits));
        links.set(&sim, "a", "c", Some(Trouble::Cut));
        links.pause(&sim, "a", false, &others);
        assert_eq!((links.way("a", "b"), links.way("c", "a")), (Way::Open, Way::Lost));
    }

    #[test]
    fn one_way() {
        let (sim, mut links) = (sim(), Links::new(Duration::from_millis(5)));
        links.set(&sim, "b", "a", Some(Trouble::CutOneWay("b".to_owned(), "a".to_owned())));
        assert_eq!((links.way("b", "a"), links.way("a", "b")), (Way::Lost, Way::Open));
        links.pause(&sim, "b", true, &["a".to_owned()]);
        assert_eq!((links.way("b", "a"), links.way("a", "b")), (Way::Lost, Way::Waits));
    }
}
