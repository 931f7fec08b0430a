//! What a mirror cannot or must not copy.

use tidemill_broker_core::api::{MirrorProblemKind, StoppedBatch};
use tidemill_kafka_wire::RecordBatch;
use tidemill_record::{BatchBuilder, Compression, HeaderRef, Limits};
use tidemill_types::{ErrorCode, Offset, mirror::StopReason};

use crate::{
    harness::{MIRROR, PEER, Site, everything, source},
    scripted::Scripted,
};

#[test]
fn a_batch_that_cannot_be_read_stops_its_topic_until_exactly_that_one_is_skipped() {
    let kafka = Scripted::start(&["orders"], None);
    let mut builder = BatchBuilder::new(Limits { headers: 1_500, ..Limits::DEFAULT });
    builder.append(1, None, None, &vec![HeaderRef { key: "h", value: None }; 1_500]).unwrap();
    let unreadable = builder.finish(Compression::Gzip, None).unwrap().slice(RecordBatch::PREFIX..);
    kafka.change("orders", |topic| {
        for value in ["c", "d", "e"] {
            topic.push(value);
        }
        topic.log[2].rest = unreadable;
        topic.log[3].rest = [&topic.log[3].rest[..], b"!"].concat().into();
    });
    let cluster = Site::new().start(vec![source(PEER, kafka.address)]);
    cluster.apply(everything());
    let skip = |topic, partition, offset| {
        let batch = StoppedBatch { partition, offset: Offset(offset) };
        cluster
            .run(cluster.core.mirrors().skip_batch(&cluster.ctx, MIRROR, topic, batch))
            .map_err(|e| e.code())
    };
    let stopped = MirrorProblemKind::Stopped(StopReason::UnsupportedBatch);

    cluster.problem(stopped, "offset 2: consumers could not read it");
    assert_eq!(skip("other", 0, 2), Err(ErrorCode::UnknownTopic));
    for (partition, offset) in [(1, 2), (0, 3), (0, -1)] {
        assert_eq!(skip("orders", partition, offset), Err(ErrorCode::InvalidArgument));
    }
    assert_eq!(skip("orders", 0, 2), Ok(true));
    cluster.problem(stopped, "offset 3");
    assert_eq!([2, 3].map(|offset| skip("orders", 0, offset)), [Ok(false), Ok(true)]);

    cluster.caught_up("orders", &[5]);
    assert_eq!(cluster.kafka().values("orders"), "0:a 1:b 4:e");
    cluster.problem(MirrorProblemKind::RecordsLost, "2 offsets");
    assert_eq!(skip("orders", 0, 4), Err(ErrorCode::WrongState));
}

#[test]
fn a_topic_without_an_id_stops_if_it_returns_with_other_records() {
    let names = ["recreated", "restarted"];
    let kafka = Scripted::start(&names, None);
    for name in names {
        kafka.change(name, |topic| topic.id = 0);
    }
    let cluster = Site::new().start(vec![source(PEER, kafka.address)]);
    cluster.apply(everything());
    for name in names {
        cluster.caught_up(name, &[2]);
    }

    // The new log is longer and has the same epochs, so only its records differ. The elections make one fetch fail.
    kafka.change("recreated", |topic| {
        topic.log.clear();
        for value in ["x", "y", "z"] {
            topic.push(value);
        }
        topic.epoch += 1;
    });
    kafka.change("restarted", |topic| {
        topic.push("c");
        topic.epoch += 1;
    });
    assert_eq!(cluster.stopped("recreated").0, StopReason::SourceRecreated.name());
    assert_eq!(cluster.kafka().values("recreated"), "0:a 1:b");
    cluster.caught_up("restarted", &[3]);
}

#[test]
fn a_topic_with_a_reserved_name_is_listed_and_the_mirror_is_ready() {
    let kafka = Scripted::start(&["orders", "__connect_offsets"], None);
    let cluster = Site::new().start(vec![source(PEER, kafka.address)]);
    cluster.apply(everything());
    let problems = cluster.status(|status| status.ready.then(|| status.problems.clone()));
    let listed: Vec<_> = problems.iter().map(|p| (p.reason.as_str(), p.topic.as_str())).collect();
    assert_eq!(listed, [("TopicSkipped", "__connect_offsets")]);
}
