//! The deduplication window.

use tidemill_broker_core::api::{ExpiredProducer, Payload, ProduceRequest, Record};
use tidemill_record::{BatchBuilder, Compression, HEADER_BYTES, HeaderRef, Limits};
use tidemill_types::Epoch;

use super::*;

fn with_id(group: &str, id: &str) -> OutgoingMessage {
    OutgoingMessage { dedup_id: Some(id.into()), ..keyed(group, id) }
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicates_are_suppressed_across_brokers_and_failovers() {
    let p = Pair::start().await;
    let window = (keys::DEDUP_WINDOW, "3600000");
    p.a.core
        .queues()
        .admin()
        .create_queue(&ctx(), QueueSpec { fifo: true, ..spec("q", &[LONG, window]) })
        .await
        .unwrap();
    p.a.create("content", &[window, (keys::DEDUP_CONTENT, "true"), (keys::DEDUP_SCOPE, "group")]).await;
    let config = [("dedup.window.ms".to_owned(), "3600000".to_owned())].into();
    p.a.core.admin().create_topic(&ctx(), "t", 3, &config, false).await.unwrap();

    let racing =
        [&p.a, &p.b, &p.a, &p.b].map(|node| node.send_all("q", vec![with_id("g", "x"), with_id("h", "x")]));
    let sent = futures::future::join_all(racing).await.concat();
    assert_eq!(sent.iter().filter(|m| !m.duplicate).count(), 1);
    assert!(sent.iter().all(|m| m.id == sent[0].id));
    let received = p.b.receive("q", 10).await;
    assert_eq!((received.len(), received[0].dedup_id.as_deref()), (1, Some("x")));
    p.b.settle_all("q", &received, Settlement::Acknowledge).await;

    let same =
        p.b.send_all("content", vec![keyed("a", "1"), keyed("b", "1"), keyed("a", "1"), keyed("a", "2")])
            .await;
    assert_eq!(same.iter().map(|m| m.duplicate).collect::<Vec<_>>(), [false, false, true, false]);

    let records = vec![Record { value: Some("v".into()), ..Record::default() }; 8];
    let published =
        p.a.core.queues().sends().publish_once(&ctx(), "t", "key", records.clone(), None).await.unwrap();
    assert!(published.iter().all(|r| r.offset.is_ok()));

    let p = p.crash(1).await;
    let again = p.a.send_all("q", vec![with_id("g", "x"), keyed("g", "no id"), with_id("g", "y")]).await;
    assert_eq!(again.iter().map(|m| m.offset.0).collect::<Vec<_>>(), [0, 1, 2]);
    assert!(again[0].duplicate && !again[1].duplicate);
    assert_eq!(
        p.b.core.queues().sends().publish_once(&ctx(), "t", "key", records.clone(), None).await.unwrap(),
        published
    );
    assert_ne!(
        p.b.core.queues().sends().publish_once(&ctx(), "t", "other", records, None).await.unwrap(),
        published
    );

    p.a.create("short", &[(keys::DEDUP_WINDOW, "1000")]).await;
    p.a.send_all("short", vec![with_id("g", "x")]).await;
    let is_new = async || (!p.a.send_all("short", vec![with_id("g", "x")]).await[0].duplicate).then_some(());
    eventually("the end of the window", is_new).await;
    p.stop().await;
}

fn records(values: &[&str]) -> Vec<Record> {
    let record = |value: &&str| Record { value: Some((*value).to_owned().into()), ..Record::default() };
    values.iter().map(record).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_without_a_window_and_published_contents_survive_a_failover() {
    let p = Pair::start().await;
    p.a.create("jobs", &[LONG]).await;
    for topic in ["t", "events"] {
        p.a.core.admin().create_topic(&ctx(), topic, 4, &[].into(), false).await.unwrap();
    }
    p.a.create("once", &[LONG, (keys::TOPICS, "events"), (keys::DEDUP_CONTENT, "true")]).await;
    p.a.create("all", &[LONG, (keys::TOPICS, "events")]).await;
    let write = async |node: &Node| {
        let (ctx, sends) = (ctx(), node.core.queues().sends());
        let sent =
            sends.send_once(&ctx, "jobs", vec![message("job")], "key").await.unwrap().remove(0).unwrap();
        let mut published = Vec::new();
        for key in 0..100 {
            published.push(
                sends.publish_once(&ctx, "t", &key.to_string(), records(&["v", "v"]), None).await.unwrap(),
            );
        }
        node.core.messages().publish(&ctx, "events", records(&["a", "b", "a"])).await.unwrap();
        (sent, published)
    };

    let (sent, published) = write(&p.a).await;
    assert!(published.iter().all(|pair| pair[0].partition == pair[1].partition && pair[0] != pair[1]));
    let received = p.a.receive("jobs", 10).await;
    p.a.settle_all("jobs", &received, Settlement::Acknowledge).await;
    let p = p.crash(1).await;
    let (again, republished) = write(&p.a).await;
    assert_eq!((again.offset, again.duplicate, republished), (sent.offset, true, published));
    assert!(p.a.send("once", &["b"]).await[0].duplicate);
    assert_eq!((p.a.receive("once", 10).await.len(), p.a.receive("all", 10).await.len()), (2, 6));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_of_a_queue_refuses_a_compressed_batch_that_no_reader_could_open() {
    let p = Pair::start().await;
    p.a.create("q", &[]).await;
    let batch = |limits: Limits, headers: usize| {
        let mut batch = BatchBuilder::new(limits);
        batch.append(1, None, Some(b"v"), &vec![HeaderRef { key: "h", value: None }; headers]).unwrap();
        batch.finish(Compression::Zstd, None).unwrap().to_vec()
    };
    let mut malformed = batch(Limits::DEFAULT, 0);
    malformed[HEADER_BYTES] ^= 0xff;
    let crc = crc_fast::crc32_iscsi(&malformed[21..]);
    malformed[17..21].copy_from_slice(&crc.to_be_bytes());
    let past_limit = batch(Limits { headers: 2_000, ..Limits::DEFAULT }, 1_001);
    p.a.stats("q").await;
    for bytes in [malformed, past_limit] {
        let request = ProduceRequest {
            topic: "q".to_owned(),
            topic_id: None,
            partition: Some(0),
            epoch: Epoch(0),
            payload: Payload::Batches(bytes.into()),
            expired_producer: ExpiredProducer::Refuse,
            routed_over: 0,
        };
        let refused = p.a.core.writes().produce(&ctx(), request).await.unwrap_err();
        assert_eq!(refused.violation().map(|(field, _)| field), Some("batches[0]"), "{refused}");
    }
    p.stop().await;
}
