//! The cursors of a revert.

use tidemill_types::{PartitionId, mirror::revert::*};

use super::*;

const FIRST: PartitionId = PartitionId { topic: TopicId(2), index: 0 };
pub(crate) const QUERY: Query = Query::Control(ControlQuery::RevertCursor(FIRST));

fn stored(state: &State) -> Option<Box<RevertCursor>> {
    let Answer::Control(ControlAnswer::RevertCursor(cursor)) = state.query(&QUERY) else { panic!() };
    cursor
}

fn topics(c: &Cluster, names: &[&str]) -> Vec<(TopicId, Version)> {
    names.iter().map(|name| copy(c, name)).map(|copy| (copy.topic, copy.version)).collect()
}

fn advance(c: &Cluster, index: u32) -> RevertChange {
    let cursor = Box::new(RevertCursor {
        version: Version(0),
        local: Offset(14),
        source: Offset(12),
        producer: Some(RevertProducer { id: 5, epoch: 1, origin: Offset(9) }),
        attempts: vec![RevertAttempt { first: Offset(15), until: Offset(18), count: 2, fingerprint: 77 }],
        positions: [(Offset(11), Offset(10))].into(),
        end: Some(Offset(20)),
        is_finished: false,
    });
    RevertChange::Advance { partition: PartitionId { index, ..FIRST }, version: copy(c, "a").version, cursor }
}

fn send(c: &mut Cluster, change: impl Fn(&Cluster) -> RevertChange) -> Result<(), Rejection> {
    let change = MirrorChange::Revert(change(c));
    let ControlReply::Each(mut each) = request(c, change)? else { panic!() };
    each.remove(0)
}

fn begin_a(c: &Cluster) -> RevertChange {
    RevertChange::Begin(topics(c, &["a"]))
}

fn finish_a(c: &Cluster) -> RevertChange {
    RevertChange::Finish(topics(c, &["a"]))
}

/// The first partition of topic `a` has a cursor.
pub(crate) fn reverting() -> Cluster {
    let (mut c, _) = sample_cluster();
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    send(&mut c, begin_a).unwrap();
    send(&mut c, |c| advance(c, 0)).unwrap();
    c
}

pub(crate) fn changes(c: &Cluster) -> [(String, ControlAction); 3] {
    [("begin", begin_a(c)), ("advance", advance(c, 1)), ("finish", finish_a(c))]
        .map(|(name, change)| (format!("/revert-{name}"), action(MirrorChange::Revert(change))))
}

#[test]
fn a_revert_needs_its_level_and_makes_all_its_topics_read_only_or_none() {
    let (mut c, _) = sample_cluster();
    assert_eq!(send(&mut c, begin_a), Err(Rejection::FeatureLevel { needed: 16, level: 15 }));
    for (_, action) in changes(&c) {
        assert_eq!(
            tidemill_metadata::needed_level(&Command::Control(ControlCommand { epoch: None, action })),
            16
        );
    }
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    assert!(send(&mut c, |c| RevertChange::Begin(topics(c, &["a", "b"]))).is_err());
    assert!(send(&mut c, |c| advance(c, 0)).is_err() && !refuses_writes(&topic(&c, "a").config));
    send(&mut c, begin_a).unwrap();
    assert!(refuses_writes(&topic(&c, "a").config));
}

#[test]
fn only_one_run_moves_a_cursor_and_a_revert_finishes_with_its_last_partition() {
    let mut c = reverting();
    assert_eq!(send(&mut c, |c| advance(c, 0)), Err(Rejection::VersionMismatch { current: Version(1) }));
    assert!(send(&mut c, |c| advance(c, 2)).is_err());
    assert!(send(&mut c, finish_a).is_err() && !stored(&c.state).unwrap().is_finished);
    send(&mut c, |c| advance(c, 1)).unwrap();
    send(&mut c, finish_a).unwrap();
    send(&mut c, begin_a).unwrap();
    assert!(stored(&c.state).unwrap().is_finished);
    alter(&mut c, "a", None, &[]).unwrap();
    send(&mut c, begin_a).unwrap();
    assert!(!stored(&c.state).unwrap().is_finished);
}

#[test]
fn a_cursor_outlasts_its_mirror_but_not_its_topic_its_promotion_or_its_records() {
    let mut c = reverting();
    request(&mut c, MirrorChange::Delete { uid: None }).unwrap();
    let mut state = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(stored(&state).unwrap(), stored(&c.state).unwrap());
    state.prepare_restore("s3://b/p", Vec::new());
    c.ok(c.session(11), crate::permit().delete_topic(FIRST.topic));
    assert_eq!((stored(&state), stored(&c.state)), (None, None));

    let mut c = reverting();
    request(&mut c, put(spec())).unwrap();
    adopt(&mut c, "a", true).unwrap();
    assert_eq!(stored(&c.state), None);
}

#[test]
fn a_resync_is_refused_from_the_start_of_a_revert_until_it_has_finished() {
    let assert_refused = |c: &mut Cluster| {
        let manifest = put(MirrorSpec { resync: Some(resync("refused", "a")), ..spec() });
        for change in [MirrorChange::Resync(resync("refused", "a")), manifest] {
            assert!(request(c, change).unwrap_err().to_string().contains("unfinished revert"));
        }
    };
    let (mut c, _) = sample_cluster();
    c.control(ControlAction::RaiseFeatureLevel { level: 16 });
    request(&mut c, put(spec())).unwrap();
    alter(&mut c, "a", None, &[(READ_ONLY, "true")]).unwrap();
    request(&mut c, MirrorChange::Resync(resync("earlier", "a"))).unwrap();
    send(&mut c, begin_a).unwrap();
    assert_refused(&mut c);
    assert_invalid(&recreate(&mut c, "a", 2).unwrap_err(), "resync.topics");
    for index in 0..2 {
        send(&mut c, |c| advance(c, index)).unwrap();
    }
    assert_refused(&mut c);
    send(&mut c, finish_a).unwrap();
    request(&mut c, MirrorChange::Resync(resync("later", "a"))).unwrap();
    alter(&mut c, "a", None, &[]).unwrap();
    alter(&mut c, "a", None, &[(READ_ONLY, "true")]).unwrap();
    assert_refused(&mut c);
}
