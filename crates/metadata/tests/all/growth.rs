//! Growths of a topic, and `ChangeMarks`.

use tidemill_metadata::State;
use tidemill_types::growth::{Growths, MarkChange, UNORDERED_KEY};
use tidemill_types::meta::{Command, ControlAction};
use tidemill_types::{Offset, TopicConfig, TopicId};

use crate::harness::*;

const TOPIC: TopicId = TopicId(1);

pub(crate) fn store(from: u32, marks: &[(u32, i64)]) -> ControlAction {
    let marks = marks.iter().map(|(index, mark)| (*index, Offset(*mark))).collect();
    ControlAction::ChangeMarks { topic: TOPIC, change: MarkChange::Store { from, marks } }
}

fn grow(c: &mut Cluster, partitions: u32, unordered: Option<u32>) {
    let mut config = TopicConfig::default();
    config.settings.set(UNORDERED_KEY, unordered.map(|count| count.to_string()));
    let (partitions, config) = (Some(partitions), Some(config));
    c.ok(c.session(11), Command::AlterTopic { topic: TOPIC, version: None, partitions, config });
}

fn growths(c: &Cluster) -> Growths {
    c.state.topic_control(TOPIC).map(|control| control.growths.clone()).unwrap_or_default()
}

#[test]
fn a_growth_waits_for_its_marks_and_survives_a_snapshot() {
    let mut c = Cluster::controlled();
    grow(&mut c, 3, None);
    c.control(store(2, &[(0, 5)]));
    grow(&mut c, 4, None);
    assert_eq!(growths(&c).pending().map(|g| (g.from, g.to, g.missing)), Some((2, 4, 1)));
    c.control(store(2, &[(0, 9), (1, 7)]));
    assert_eq!(growths(&c).0[0].marks, [Some(Offset(5)), Some(Offset(7))]);
    let read = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(read.topic_control(TOPIC), c.state.topic_control(TOPIC));
}

#[test]
fn the_marks_of_an_empty_topic_are_forgotten_at_once() {
    let mut c = Cluster::controlled();
    grow(&mut c, 3, None);
    c.control(store(2, &[(0, 0), (1, 0)]));
    assert_eq!((growths(&c).count(), growths(&c).mark_count()), (3, 0));
}

#[test]
fn an_unordered_growth_has_no_marks_and_ends_the_wait_for_missing_ones() {
    let mut c = Cluster::controlled();
    grow(&mut c, 3, Some(3));
    assert_eq!(growths(&c), Growths::default());
    grow(&mut c, 4, Some(3));
    assert!(growths(&c).pending().is_some());
    grow(&mut c, 4, Some(4));
    assert_eq!((growths(&c).pending(), growths(&c).count()), (None, 4));
}

#[test]
fn nothing_is_recorded_at_level_19() {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 19 });
    grow(&mut c, 3, None);
    assert_eq!(c.state.topic_control(TOPIC), None);
}
