//! Offsets that a mirror copies.

use std::{collections::BTreeSet, sync::Arc};

use tidemill_group::{Commit, Committed, Coordinator, Effects, NotCopied, Now, Reset, Settings, Topics};
use tidemill_types::{GroupConfig, TopicId};

use crate::harness::{committed, group, join, orders, p, reset};

const DAY_MS: i64 = 86_400_000;

/// A coordinator, and another that only replays its records.
struct Pair {
    live: Coordinator,
    replayed: Coordinator,
}

impl Pair {
    fn mirroring() -> Self {
        let new = || Coordinator::new(Settings::default());
        let mut pair = Self { live: new(), replayed: new() };
        pair.set_mirror(Some(true));
        pair
    }

    fn set_mirror(&mut self, is_mirroring: Option<bool>) {
        let mut topics = Topics::clone(&orders(2));
        topics.set_mirror(TopicId(1), is_mirroring);
        let effects = self.live.set_topics(Arc::new(topics), Now::default());
        self.store(&effects);
    }

    /// Returns the number of records.
    fn store(&mut self, effects: &Effects) -> usize {
        for record in &effects.records {
            let (key, value) = tidemill_group::log::encode(record).unwrap();
            self.replayed.replay(&tidemill_group::log::decode(&key, value.as_deref()).unwrap());
        }
        assert_eq!(self.live.group(&group()), self.replayed.group(&group()));
        effects.records.len()
    }

    fn copy(&mut self, offset: i64) -> (usize, Option<NotCopied>) {
        let source = Committed { metadata: "m".into(), ..committed(offset) };
        let (effects, behind) = self.live.copy_offsets(&group(), vec![(p(0), source)], Now::default());
        (self.store(&effects), behind.first().map(|(_, why)| *why))
    }

    fn commit(&mut self, offset: i64) {
        let commit =
            Commit { group: group(), member: None, number: 0, offsets: vec![(p(0), committed(offset))] };
        let outcome = self.live.commit(commit, Now::default());
        self.store(&outcome.effects);
    }

    fn expire(&mut self, day: i64) {
        let effects = self.live.expire_offsets(day * DAY_MS);
        self.store(&effects);
    }

    fn stored(&self) -> Option<(i64, bool)> {
        self.live.group(&group())?.offsets.get(&p(0)).map(|c| (c.offset, c.copied))
    }
}

#[test]
fn a_copy_follows_the_source_both_ways_and_writes_only_changes() {
    let mut pair = Pair::mirroring();
    assert_eq!([pair.copy(7), pair.copy(7), pair.copy(3)], [(2, None), (0, None), (1, None)]);
    let expected = Committed { offset: 3, metadata: "m".into(), copied: true, ..Committed::default() };
    assert_eq!(pair.live.group(&group()).unwrap().offsets[&p(0)], expected);
}

#[test]
fn a_copy_never_replaces_a_commit_until_an_adoption_flags_it() {
    let mut pair = Pair::mirroring();
    pair.commit(5);
    assert_eq!([pair.copy(4), pair.copy(6)], [(0, None), (0, Some(NotCopied::InUse))]);
    assert_eq!(pair.live.flag_offsets(&BTreeSet::from([TopicId(2)])).map(|e| e.records), None);
    let effects = pair.live.flag_offsets(&BTreeSet::from([TopicId(1)])).unwrap();
    pair.store(&effects);
    assert_eq!((pair.copy(6), pair.stored()), ((1, None), Some((6, true))));
}

#[test]
fn a_group_with_members_or_a_topic_that_has_left_its_source_gets_no_copy() {
    let mut pair = Pair::mirroring();
    pair.copy(5);
    pair.set_mirror(Some(false));
    assert_eq!(pair.copy(6), (0, Some(NotCopied::NotMirroring)));
    pair.set_mirror(Some(true));
    let joined = pair.live.join(join("a"), Now::default());
    pair.store(&joined.effects);
    assert_eq!((pair.copy(6), pair.stored()), ((0, Some(NotCopied::InUse)), Some((5, true))));
}

#[test]
fn the_retention_of_a_copy_starts_at_the_promotion() {
    let mut pair = Pair::mirroring();
    let config =
        GroupConfig { offsets_retention_ms: Some(7 * DAY_MS.unsigned_abs()), ..GroupConfig::default() };
    pair.live.set_config(&group(), Some(Arc::new(config)), Now::default());
    pair.copy(5);
    pair.expire(100);
    assert_eq!(pair.stored(), Some((5, true)));
    pair.set_mirror(None);
    pair.expire(100);
    pair.expire(106);
    assert_eq!(pair.stored(), Some((5, false)));
    pair.expire(107);
    assert_eq!(pair.stored(), None);
}

#[test]
fn a_reset_from_a_manifest_does_not_keep_the_source_out() {
    let mut pair = Pair::mirroring();
    for (once, expected) in [(Some(("1".to_owned(), "earliest".to_owned())), (9, true)), (None, (0, false))] {
        let outcome =
            pair.live.reset(Reset { once, set: vec![(p(0), committed(0))], ..reset() }, Now::default());
        pair.store(&outcome.effects);
        pair.copy(9);
        assert_eq!(pair.stored(), Some(expected));
    }
}
