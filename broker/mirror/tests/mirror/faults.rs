//! A source that does what Tidemill never does.

use tidemill_broker_core::api::MirrorProblemKind;
use tidemill_kafka_wire::RecordBatch;
use tidemill_types::mirror::{MirrorSpec, PromotionMode, StopReason};

use crate::{
    harness::{PEER, Site, becomes, everything, promoting, source},
    kafka::redriven_batch,
    scripted::Scripted,
};

#[test]
fn each_fault_stops_only_its_own_topic_until_the_cluster_is_replaced() {
    let names = ["corrupt", "elected", "oversized", "recreated", "truncated"];
    let kafka = Scripted::start(&names, None);
    let cluster = Site::new().start(vec![source(PEER, kafka.address)]);
    cluster.apply(everything());
    for name in names {
        cluster.caught_up(name, &[2]);
    }

    kafka.change("corrupt", |topic| {
        topic.push("c");
        topic.push("d");
        topic.log[3].rest = [&topic.log[3].rest[..], &b"!"[..]].concat().into();
    });
    kafka.change("oversized", |topic| topic.is_oversized = true);
    kafka.change("recreated", |topic| {
        topic.id = 99;
        topic.push("c");
    });
    // The new leader's log is longer than the copy, so only the epoch shows the divergence.
    kafka.change("truncated", |topic| {
        topic.log.truncate(1);
        topic.epoch += 1;
        topic.push("x");
        topic.push("y");
    });
    kafka.change("elected", |topic| {
        topic.epoch += 1;
        topic.push("c");
    });
    let mut reader = cluster.kafka();
    for (name, reason, detail, values) in [
        ("oversized", StopReason::UnsupportedBatch, "offset 2", "0:a 1:b"),
        ("recreated", StopReason::SourceRecreated, "", "0:a 1:b"),
        ("truncated", StopReason::Diverged, "offset 1", "0:a 1:b"),
        ("corrupt", StopReason::UnsupportedBatch, "offset 3", "0:a 1:b 2:c"),
    ] {
        let stopped = cluster.stopped(name);
        assert!(stopped.0 == reason.name() && stopped.1.contains(detail), "{name}: {stopped:?}");
        becomes(&values.to_owned(), || reader.values(name));
    }
    cluster.caught_up("elected", &[3]);

    kafka.script().cluster = "second".to_owned();
    assert_eq!(cluster.stopped("elected").0, StopReason::SourceChanged.name());
}

#[test]
fn a_source_without_topic_ids_is_copied_with_a_warning_and_an_unknown_one_is_named() {
    let kafka = Scripted::start(&["orders"], None);
    kafka.change("orders", |topic| topic.id = 0);
    let cluster = Site::new().start(vec![source(PEER, kafka.address)]);
    cluster.apply(MirrorSpec::of_everything("typo"));
    cluster.problem(MirrorProblemKind::SourceUnreachable, "no source \"typo\" in mirror-sources");
    cluster.delete_mirror();
    cluster.apply(everything());
    cluster.caught_up("orders", &[2]);
    cluster.problem(MirrorProblemKind::NoTopicIds, "the source has no topic IDs");
    // An upgrade of the source gives the topic an ID, which does not show that it is still the same topic.
    kafka.change("orders", |topic| topic.id = 7);
    cluster.problem(MirrorProblemKind::NoTopicIds, "first copied without a topic ID");
}

#[test]
fn a_planned_promotion_waits_while_some_groups_have_no_coordinator() {
    let kafka = Scripted::start(&["orders", "__consumer_offsets"], None);
    kafka.change("__consumer_offsets", |topic| topic.is_offline = true);
    let cluster = Site::new().start(vec![source(PEER, kafka.address)]);
    cluster.apply(promoting(PromotionMode::Planned));
    cluster.problem(MirrorProblemKind::PromotionBlocked, "partition 0 of __consumer_offsets has no leader");
    kafka.change("__consumer_offsets", |topic| topic.is_offline = false);
    assert_eq!(cluster.promoted("orders"), [2]);
}

#[test]
fn broker_headers_from_kafka_have_no_effect() {
    let kafka = Scripted::start(&["orders"], None);
    kafka.change("orders", |topic| topic.log[1].rest = redriven_batch().slice(RecordBatch::PREFIX..));
    let cluster = Site::new().start(vec![source(PEER, kafka.address)]);
    cluster.apply(everything());
    cluster.caught_up("orders", &[2]);
    assert_eq!(cluster.kafka().values("orders"), "0:a 1:again");
}
