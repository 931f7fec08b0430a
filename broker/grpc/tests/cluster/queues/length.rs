//! Length limits, through each way of writing to a queue.

use futures::StreamExt;
use tidemill_broker_core::api::{
    ExpiredProducer, Payload, ProduceEvent, ProduceFrame, ProduceRequest, Record,
};
use tidemill_record::{BatchBuilder, Compression, Limits};
use tidemill_types::Epoch;

use super::{declare::subcode, *};

const TWO: (&str, &str) = (keys::MAX_LENGTH, "2");

fn batch() -> bytes::Bytes {
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    builder.append(1, None, Some(b"produced"), &[]).unwrap();
    builder.finish(Compression::None, None).unwrap()
}

pub(super) async fn produce(node: &Node) -> Result<(), RequestError> {
    let request = ProduceRequest {
        topic: "q".to_owned(),
        topic_id: None,
        partition: Some(0),
        epoch: Epoch(0),
        payload: Payload::Batches(batch()),
        expired_producer: ExpiredProducer::Refuse,
        routed_over: 0,
    };
    node.core.writes().produce(&ctx(), request).await.map(drop)
}

/// Whether each of these frames of one stream is written.
pub(super) async fn stream(node: &Node, count: u64) -> Vec<bool> {
    let frame = |correlation| {
        Ok(ProduceFrame {
            correlation,
            topic: "q".to_owned(),
            topic_id: None,
            partition: 0,
            epoch: Epoch(0),
            batches: batch(),
            routed_over: 0,
        })
    };
    let frames: Vec<_> = (0..count).map(frame).collect();
    let mut events = node.core.writes().produce_stream(ctx(), futures::stream::iter(frames).boxed());
    let mut written = Vec::new();
    while let Some(event) = events.next().await {
        if let ProduceEvent::Results(results) = event.unwrap() {
            written.extend(results.into_iter().map(|(_, result)| result.is_ok()));
        }
    }
    written
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_refuses_every_kind_of_write_until_a_message_leaves() {
    let cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    node.create("q", &[LONG, TWO, (keys::OVERFLOW, "reject-publish")]).await;
    node.stats("q").await;
    node.send("q", &["sent"]).await;
    assert_eq!(stream(&node, 3).await, [true, false, false]);

    let record = Record { value: Some("published".into()), ..Record::default() };
    assert_eq!(subcode(node.core.messages().publish(&ctx(), "q", vec![record]).await), "QUEUE_FULL");
    assert_eq!(
        subcode(node.core.queues().sends().send_messages(&ctx(), "q", vec![message("sent")]).await),
        "QUEUE_FULL"
    );
    assert_eq!(subcode(produce(&node).await), "QUEUE_FULL");

    assert_eq!(bodies(&node.receive("q", 1).await), ["sent"]);
    produce(&node).await.unwrap();
    let stats = node.stats("q").await;
    assert_eq!((stats.available, stats.in_flight, stats.dropped), (2, 1, 0));
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_exceeds_a_limit_is_counted_or_dead_lettered() {
    let p = Pair::start().await;
    p.a.create("head", &[LONG, TWO, (keys::OVERFLOW, "drop-head")]).await;
    p.b.send("head", &["1", "2", "3", "4", "5"]).await;
    for node in [&p.a, &p.b] {
        let accounts = node.core.queues().admin().queue_accounts(&ctx(), "head").await.unwrap().1;
        assert_eq!((accounts.stats.dropped, accounts.overflowed, accounts.unexplained()), (3, 3, 0));
    }
    let lower = [(keys::MAX_LENGTH.to_owned(), Some("1".to_owned()))];
    let lowered = p.a.core.queues().admin().configure_queue(&ctx(), "head", &lower).await;
    assert_eq!(refusal(lowered), (ErrorCode::InvalidArgument, "settings".to_owned()));
    assert_eq!(bodies(&p.a.receive("head", 9).await), ["4", "5"]);

    p.a.create(
        "tail",
        &[LONG, TWO, (keys::OVERFLOW, "reject-publish-dlx"), (keys::DEAD_LETTER_TOPIC, "dead")],
    )
    .await;
    p.b.send("tail", &["1", "2", "3"]).await;
    let dead = p.a.next("dead").await;
    assert_eq!((&dead.body[..], dead.dead_letter.as_ref().unwrap().reason.as_str()), (&b"3"[..], "overflow"));
    assert_eq!(bodies(&p.a.receive("tail", 9).await), ["1", "2"]);
    p.stop().await;
}
