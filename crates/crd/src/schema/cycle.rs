//! Finds Schemas that refer to themselves, which would otherwise wait for ever.

use std::collections::{BTreeMap, VecDeque, btree_map::Entry};

/// The shortest chain of `schemaRef`s from the object `start` back to it, with `start` at both ends.
#[must_use]
pub fn reference_cycle(start: &str, refs_of: &dyn Fn(&str) -> Vec<String>) -> Option<Vec<String>> {
    let mut referrers = BTreeMap::<String, String>::new();
    let mut queue = VecDeque::from([start.to_owned()]);
    while let Some(name) = queue.pop_front() {
        for target in refs_of(&name) {
            if target == start {
                let back = std::iter::successors(Some(&name), |name| referrers.get(*name));
                let mut chain: Vec<String> = back.cloned().collect();
                chain.reverse();
                chain.push(target);
                return Some(chain);
            }
            if let Entry::Vacant(entry) = referrers.entry(target) {
                queue.push_back(entry.key().clone());
                entry.insert(name.clone());
            }
        }
    }
    None
}
