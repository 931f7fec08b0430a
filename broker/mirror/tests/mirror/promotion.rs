//! Applications move to the other cluster, and back.

use tidemill_broker_core::api::MirrorProblemKind;
use tidemill_kafka_wire::Code;
use tidemill_types::mirror::{PromotionMode, StopReason};

use crate::harness::{becomes, everything, pair, promoting};

#[test]
fn a_planned_promotion_loses_nothing_and_the_failback_copies_only_what_is_new() {
    let (east, west) = pair();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    old.create("orders", 1, &[]);
    let history: Vec<String> = (0..500).map(|n| format!("record-{n}")).collect();
    assert_eq!(old.write("orders", 0, &history.iter().map(String::as_str).collect::<Vec<_>>()), Ok(0));
    west.apply(everything());
    old.transact("orders", &["a"], true);
    old.commit("billing", "orders", 501);
    old.set_config("orders", "read.only", "true");

    west.apply(promoting(PromotionMode::Planned));
    assert_eq!(west.promoted("orders"), [502]);
    assert_eq!(new.read("orders", 0), old.read("orders", 0));
    assert_eq!(new.committed("billing", "orders").0, 501);
    assert_eq!(new.write_when_allowed("orders", &["b"]), 502);
    // Both clusters give their first producer the same id.
    new.transact("orders", &["c"], true);
    new.commit("billing", "orders", 504);

    east.apply(everything());
    east.caught_up("orders", &[505]);
    assert_eq!(old.read("orders", 0), new.read("orders", 0));
    assert!(old.values("orders").ends_with(" 500:a 502:b 503:c"));
    let fetched = east.metric("tidemill_mirror_fetched_bytes_total");
    assert!((1..1_000).contains(&fetched), "{fetched} bytes were copied back");
    becomes(&504, || old.committed("billing", "orders").0);
    assert_eq!(old.write("orders", 0, &["late"]), Err(Code::POLICY_VIOLATION));
}

#[test]
fn a_redriven_message_is_counted_and_holds_up_the_promotion_until_its_queue_has_passed_it() {
    let (east, west) = pair();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    old.create("work", 1, &[]);
    new.create("work", 1, &[]);
    assert_eq!(old.write("work", 0, &["a"]), Ok(0));
    assert_eq!(east.redrive("work"), 1);
    assert_eq!(old.write("work", 0, &["b"]), Ok(2));
    old.start_queue("jobs", "work", 0);
    new.start_queue("jobs", "work", 0);

    west.apply(promoting(PromotionMode::Planned));
    west.caught_up("work", &[3]);
    assert_eq!(west.status(|status| Some(status.lost_offsets).filter(|&lost| lost > 0)), 1);
    west.problem(MirrorProblemKind::PromotionBlocked, "queue jobs has not reached offset 2");
    old.start_queue("jobs", "work", 2);
    assert_eq!(west.promoted("work"), [3]);
    assert_eq!(new.values("work"), "0:a 2:b");
}

#[test]
fn a_forwarded_copy_of_a_redriven_message_is_an_ordinary_record_in_both_clusters() {
    let (east, west) = pair();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    old.create("results", 1, &[]);
    assert_eq!(old.forward_redriven("results"), Ok(0));
    west.apply(promoting(PromotionMode::Planned));
    assert_eq!(west.promoted("results"), [1]);
    assert_eq!([old.values("results"), new.values("results")], ["0:again"; 2]);
}

#[test]
fn a_forced_promotion_needs_no_source() {
    let (east, west) = pair();
    let (mut old, mut new) = (east.kafka(), west.kafka());
    old.create("orders", 2, &[]);
    assert_eq!(old.write("orders", 0, &["a", "b"]), Ok(0));
    west.apply(everything());
    west.caught_up("orders", &[2, 0]);

    let address = east.address;
    drop((old, east));
    let _never_responds = std::net::TcpListener::bind(address).unwrap();
    west.apply(promoting(PromotionMode::Forced));
    assert_eq!(west.promoted("orders"), [2, 0]);
    assert_eq!(new.write_when_allowed("orders", &["c"]), 2);
    assert_eq!(new.values("orders"), "0:a 1:b 2:c");
}

#[test]
fn a_source_that_is_written_after_the_promotion_is_reported_and_cannot_fail_back() {
    let (east, west) = pair();
    let mut old = east.kafka();
    old.create("orders", 1, &[]);
    assert_eq!(old.write("orders", 0, &["a"]), Ok(0));
    west.apply(everything());
    west.caught_up("orders", &[1]);
    west.apply(promoting(PromotionMode::Forced));
    assert_eq!(west.promoted("orders"), [1]);

    assert_eq!(old.write("orders", 0, &["extra"]), Ok(1));
    west.problem(MirrorProblemKind::SourceWritten, "");
    old.set_config("orders", "read.only", "true");
    east.apply(everything());
    east.problem(MirrorProblemKind::Stopped(StopReason::Diverged), "");
    assert_eq!(old.values("orders"), "0:a 1:extra");
}
