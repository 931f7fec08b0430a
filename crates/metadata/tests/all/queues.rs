//! `Queues`, and the records of temporary queues.

use tidemill_types::meta::{
    Answer, Change, Command, QUEUE_ID_KEY, QUEUE_SESSION_KEY, Query, QueueChange, Rejection, Reply,
};
use tidemill_types::{GroupConfig, GroupMode, SessionId, TopicConfig, TopicId, Version};

use crate::harness::*;

fn config(id: u64, host: Option<SessionId>) -> GroupConfig {
    let mut config = GroupConfig { mode: GroupMode::Queue, ..GroupConfig::default() };
    config.settings.set(QUEUE_ID_KEY, Some(id.to_string()));
    config.settings.set(QUEUE_SESSION_KEY, host.map(|session| session.0.to_string()));
    config
}

fn stored(name: &str, id: u64) -> QueueChange {
    let topic = Some((1, TopicConfig::default()));
    QueueChange::Create { name: group_name(name), config: config(id, None), topic }
}

fn temporary(name: &str, id: u64, host: SessionId) -> QueueChange {
    QueueChange::Create { name: group_name(name), config: config(id, Some(host)), topic: None }
}

fn delete(name: &str, id: u64, topic: Option<u64>) -> QueueChange {
    crate::permit().delete_queue(group_name(name), id, topic.map(TopicId), None)
}

fn change(c: &mut Cluster, session: SessionId, changes: Vec<QueueChange>) -> Vec<Result<(), Rejection>> {
    let Reply::Queues { revision, results } = c.ok(session, Command::Queues(changes)) else { panic!() };
    assert_eq!(revision, c.state.revision());
    results
}

fn groups(c: &Cluster) -> Vec<&str> {
    c.state.groups().map(|group| group.name.as_str()).collect()
}

fn topics(c: &Cluster) -> Vec<&str> {
    c.state.topics().map(|topic| topic.name.as_str()).collect()
}

fn exists(what: &str) -> Result<(), Rejection> {
    Err(Rejection::Exists { what: what.to_owned() })
}

#[test]
fn a_queue_and_its_topic_are_created_together_or_not_at_all() {
    let mut c = Cluster::controlled();
    let s = c.session(11);
    let mut invalid = config(4, None);
    invalid.session_ms = Some(1);
    let invalid = QueueChange::Create {
        name: group_name("b"),
        config: invalid,
        topic: Some((1, TopicConfig::default())),
    };
    let results = change(&mut c, s, vec![stored("a", 1), stored("a", 2), stored("t", 3), invalid]);
    assert_eq!(results[..3], [Ok(()), exists("group a"), exists("topic t")]);
    assert_invalid(results[3].as_ref().unwrap_err(), "session_ms");
    assert_eq!((groups(&c), topics(&c)), (vec!["a"], vec!["t", "a"]));
}

#[test]
fn a_late_deletion_spares_the_next_queue_with_the_name() {
    let mut c = Cluster::controlled();
    let s = c.session(11);
    let results = change(&mut c, s, vec![stored("a", 1), delete("a", 1, Some(2)), stored("a", 2)]);
    assert_eq!(results, [Ok(()), Ok(()), Ok(())]);
    let late = change(&mut c, s, vec![delete("a", 1, Some(3))]);
    assert!(matches!(late[..], [Err(Rejection::NotFound { .. })]), "{late:?}");
    assert_eq!((groups(&c), topics(&c)), (vec!["a"], vec!["t", "a"]));
    assert_eq!(change(&mut c, s, vec![delete("a", 2, Some(3))]), [Ok(())]);
    assert_eq!((groups(&c), topics(&c)), (vec![], vec!["t"]));
}

#[test]
fn a_change_of_the_settings_stops_a_deletion_that_names_the_earlier_version() {
    let mut c = Cluster::controlled();
    let s = c.session(11);
    let configure = |id: u64| QueueChange::Configure {
        name: group_name("a"),
        id,
        version: Version(1),
        settings: config(id, None).settings,
    };
    let delete_at =
        |version: u64| crate::permit().delete_queue(group_name("a"), 1, None, Some(Version(version)));
    let results =
        change(&mut c, s, vec![stored("a", 1), configure(9), configure(1), delete_at(1), delete_at(2)]);
    assert!(matches!(results[1], Err(Rejection::NotFound { .. })), "{results:?}");
    assert_eq!(results[2..], [Ok(()), Err(Rejection::VersionMismatch { current: Version(2) }), Ok(())]);
}

#[test]
fn queue_changes_need_their_feature_level() {
    let mut c = Cluster::new();
    let (s, command) = (c.session(11), Command::Queues(vec![stored("a", 1)]));
    assert_eq!(tidemill_metadata::needed_level(&command), 13);
    assert_eq!(c.no(s, command), Rejection::FeatureLevel { needed: 13, level: 2 });
}

#[test]
fn a_temporary_queue_reserves_its_name_until_its_session_ends() {
    let mut c = Cluster::controlled();
    let (s, other) = (c.session(11), c.session(12));
    assert_eq!(change(&mut c, s, vec![temporary("a", 1, s)]), [Ok(())]);
    let attempts = vec![stored("a", 2), delete("a", 1, None), temporary("b", 3, s), temporary("c", 4, other)];
    let results = change(&mut c, other, attempts);
    assert_eq!((&results[0], &results[3]), (&exists("group a"), &Ok(())));
    assert_conflict(results[1].as_ref().unwrap_err(), "another broker");
    assert_invalid(results[2].as_ref().unwrap_err(), "config");

    let name = group_name("a");
    let configure = Command::ConfigureGroup { name: name.clone(), version: None, config: group_config() };
    assert_invalid(&c.no(s, configure), "name");
    let remove = crate::permit().remove_group(name.clone(), None);
    assert!(matches!(c.no(s, remove), Rejection::NotFound { .. }));
    assert_eq!(c.state.query(&Query::Group(name.clone())), Answer::Group(None));
    assert_eq!(c.state.query(&Query::Groups { after: None, limit: 10 }), Answer::Groups(vec![]));

    assert!(c.send(s, Command::CloseSession).changes.contains(&Change::GroupRemoved(name)));
    assert_eq!(groups(&c), ["c"]);
}
