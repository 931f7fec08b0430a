//! `SetBucket`: the metadata remembers the cluster's bucket.

use tidemill_metadata::{State, needed_level};
use tidemill_types::meta::{
    Answer, Command, ControlAction, ControlAnswer, ControlCommand, ControlQuery, Query, Rejection,
};
use tidemill_types::tier::KnownBucket;

use crate::harness::*;

const URL: &str = "s3://logs/prod";

fn set(url: Option<&str>) -> Command {
    Command::Control(ControlCommand { epoch: None, action: ControlAction::SetBucket(url.map(str::to_owned)) })
}

pub(crate) fn known(state: &State) -> KnownBucket {
    match state.query(&Query::Control(ControlQuery::Bucket)) {
        Answer::Control(ControlAnswer::Bucket(bucket)) => bucket,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn remembering_cluster() -> Cluster {
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 12 });
    c.lead(set(Some(URL)));
    c
}

#[test]
fn the_bucket_survives_a_snapshot_and_can_be_forgotten() {
    let mut c = remembering_cluster();
    let read = State::decode(&c.state.snapshot().encode().unwrap()).unwrap();
    assert_eq!(known(&read), KnownBucket { url: Some(URL.into()), has_ledgers: false });
    c.lead(set(None));
    assert_eq!(known(&c.state), KnownBucket::default());
}

#[test]
fn a_bucket_with_ledgers_cannot_be_forgotten() {
    let mut c = crate::tier::tiered_cluster();
    c.control(ControlAction::RaiseFeatureLevel { level: 12 });
    assert_eq!(known(&c.state), KnownBucket { url: None, has_ledgers: true });
    c.lead(set(Some(URL)));
    assert!(matches!(c.no(c.session(11), set(None)), Rejection::Conflict { .. }));
    assert_eq!(known(&c.state).url.as_deref(), Some(URL));
}

#[test]
fn it_needs_level_12_and_a_url_of_limited_length() {
    assert_eq!(needed_level(&set(None)), 12);
    let mut c = Cluster::new();
    c.control(ControlAction::RaiseFeatureLevel { level: 11 });
    assert_eq!(c.no(c.session(11), set(Some(URL))), Rejection::FeatureLevel { needed: 12, level: 11 });
    c.control(ControlAction::RaiseFeatureLevel { level: 12 });
    for url in [String::new(), "x".repeat(4_097)] {
        assert!(matches!(c.no(c.session(11), set(Some(&url))), Rejection::Invalid { .. }));
    }
}
