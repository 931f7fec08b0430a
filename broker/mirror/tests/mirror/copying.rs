//! One Tidemill cluster follows another.

use tidemill_broker_core::api::MirrorProblemKind;
use tidemill_kafka_wire::Code;
use tidemill_types::{
    Offset, TopicName,
    mirror::{MirrorResync, MirrorSpec, NameFilter, StopReason},
    user::NamePattern,
};

use crate::harness::{Cluster, becomes, everything, pair};

#[test]
fn records_keep_their_offsets_and_topics_and_groups_follow_the_source() {
    let (east, west) = pair();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    old.create("orders", 1, &[("retention.ms", "86400000")]);
    old.create("tmp", 1, &[]);
    assert_eq!(old.write("orders", 0, &["gone", "a"]), Ok(0));
    old.transact("orders", &["aborted"], false);
    old.transact("orders", &["b", "c"], true);
    old.delete_records("orders", 0, 1);
    old.commit("my billing", "orders", 5);
    // Both sides declare the queue and its topic, as shared manifests would.
    for side in [&mut old, &mut new] {
        side.create("work", 1, &[]);
    }
    assert_eq!(old.write("work", 0, &["done", "open"]), Ok(0));
    old.start_queue("jobs", "work", 1);
    new.start_queue("jobs", "work", 0);

    let topics = NameFilter { exclude: vec![NamePattern::parse("tmp")], ..NameFilter::all() };
    west.apply(MirrorSpec { topics, ..everything() });
    west.caught_up("orders", &[7]);
    assert_eq!(new.values("orders"), "1:a 4:b 5:c");
    assert_eq!(new.read("orders", 0), old.read("orders", 0));
    assert_eq!(new.log_start("orders", 0), 1);
    assert!(!new.topics().contains(&"tmp".to_owned()));
    assert_eq!(new.config("orders", "retention.ms").as_deref(), Some("86400000"));
    assert_eq!(new.write("orders", 0, &["local"]), Err(Code::POLICY_VIOLATION));
    becomes(&(5, "note".to_owned(), -1), || new.committed("my billing", "orders"));
    becomes(&Some(1), || new.queue_start("jobs"));

    old.grow("orders", 2);
    old.set_config("orders", "retention.ms", "172800000");
    assert_eq!(old.write("orders", 1, &["d"]), Ok(0));
    old.delete_records("orders", 0, 5);
    west.caught_up("orders", &[7, 1]);
    assert_eq!(new.read("orders", 1), old.read("orders", 1));
    becomes(&5, || new.log_start("orders", 0));
    becomes(&Some("172800000".to_owned()), || new.config("orders", "retention.ms"));
    west.status(|status| (status.ready && status.lag_ms == 0).then_some(()));
}

#[test]
fn the_marks_of_a_growth_arrive_before_the_records_after_them() {
    let marks = |cluster: &Cluster| {
        let described = cluster.core.admin().describe(&cluster.ctx, vec!["orders".to_owned()]).unwrap();
        cluster.core.metadata().marks_after(described.topics[0].topic.id, 0)
    };
    let (east, west) = pair();
    let mut old = east.kafka();
    old.create("orders", 1, &[]);
    assert_eq!(old.write("orders", 0, &["a", "b"]), Ok(0));
    west.apply(everything());
    west.caught_up("orders", &[2]);

    old.grow("orders", 2);
    let expected = vec![(2, vec![Offset(2)])];
    becomes(&expected, || marks(&east));
    assert_eq!(old.write("orders", 0, &["c"]), Ok(2));
    west.caught_up("orders", &[3, 0]);
    assert_eq!(marks(&west), expected);
}

#[test]
fn records_that_the_source_deletes_before_they_are_copied_are_counted() {
    let (east, west) = pair();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    old.create("orders", 1, &[]);
    assert_eq!(old.write("orders", 0, &["a"]), Ok(0));
    west.apply(everything());
    west.caught_up("orders", &[1]);

    west.delete_mirror();
    // Its series are removed after its loops have been stopped.
    becomes(&false, || west.metrics.encode().contains("tidemill_mirror_fetches_total{"));
    assert_eq!(old.write("orders", 0, &["lost", "lost", "b"]), Ok(1));
    old.delete_records("orders", 0, 3);
    west.apply(everything());
    west.caught_up("orders", &[4]);
    becomes(&3, || new.log_start("orders", 0));
    assert_eq!(new.values("orders"), "3:b");
    assert_eq!(west.status(|status| Some(status.lost_offsets).filter(|&lost| lost > 0)), 2);
    assert_eq!(west.lost(), [(0, 2)]);
    west.problem(MirrorProblemKind::RecordsLost, "");
}

#[test]
fn a_deleted_topic_stops_alone_and_a_resync_copies_its_successor() {
    let (east, west) = pair();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    for topic in ["orders", "other"] {
        old.create(topic, 1, &[]);
        assert_eq!(old.write(topic, 0, &["a"]), Ok(0));
    }
    west.apply(everything());
    west.caught_up("orders", &[1]);

    old.delete("orders");
    assert_eq!(west.stopped("orders").0, StopReason::SourceDeleted.name());
    assert_eq!(old.topics(), ["other"], "asking for the topic has not created it");
    assert_eq!(old.write("other", 0, &["b"]), Ok(1));
    west.caught_up("other", &[2]);

    old.create("orders", 1, &[]);
    assert_eq!(old.write("orders", 0, &["x", "y"]), Ok(0));
    assert_eq!(new.values("orders"), "0:a");
    let resync = MirrorResync { id: "1".to_owned(), topics: vec![TopicName::new("orders").unwrap()] };
    west.apply(MirrorSpec { resync: Some(resync), ..everything() });
    west.caught_up("orders", &[2]);
    assert_eq!(new.values("orders"), "0:x 1:y");
}
