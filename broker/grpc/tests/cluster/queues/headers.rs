//! A client's copy of a broker header is data: consumers see it, and no broker acts on it.

use tidemill_broker_core::api::{ExpiredProducer, Header, Payload, ProduceRequest, Record};
use tidemill_record::{BatchBuilder, Compression, HeaderRef, Limits};
use tidemill_types::{Epoch, Offset};

use super::*;

fn header(key: &str, value: &str) -> Header {
    Header { key: key.to_owned(), value: Some(value.to_owned().into()) }
}

fn batch(record: &Record, compression: Compression) -> Payload {
    let headers: Vec<_> =
        record.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() }).collect();
    let mut builder = BatchBuilder::new(Limits::DEFAULT);
    builder.append(1, None, record.value.as_deref(), &headers).unwrap();
    Payload::Batches(builder.finish(compression, None).unwrap())
}

impl Pair {
    /// Writes to the first partition, on whichever broker owns it.
    async fn produce(&self, topic: &str, payload: Payload) {
        let request = ProduceRequest {
            topic: topic.to_owned(),
            topic_id: None,
            partition: Some(0),
            epoch: Epoch(0),
            payload,
            expired_producer: ExpiredProducer::Refuse,
            routed_over: 0,
        };
        let write = async || {
            let on_a = self.a.core.writes().produce(&ctx(), request.clone()).await;
            let on_b = async { self.b.core.writes().produce(&ctx(), request.clone()).await.ok() };
            if on_a.is_ok() { on_a.ok() } else { on_b.await }
        };
        eventually("the write", write).await;
    }

    /// Writes the record in every way that a client can, and returns their number.
    async fn write_in_all_ways(&self, topic: &str, record: &Record) -> usize {
        for compression in [Compression::None, Compression::Zstd] {
            self.produce(topic, batch(record, compression)).await;
            self.produce(topic, Payload::Records(vec![record.clone()], compression)).await;
        }
        for (node, key) in [(&self.a, "first"), (&self.b, "second")] {
            let (ctx, records) = (ctx(), || vec![record.clone()]);
            node.core.messages().publish(&ctx, topic, records()).await.unwrap();
            node.core.queues().sends().publish_once(&ctx, topic, key, records(), None).await.unwrap();
        }
        self.a.core.messages().publish_atomically(&ctx(), topic, vec![record.clone()], None).await.unwrap();
        9
    }
}

impl Node {
    async fn browse(&self, topic: &str) -> Vec<Record> {
        let read = async || self.core.reads().browse_records(&ctx(), topic, 0, Offset(0), 1 << 20).await.ok();
        eventually("the records", read).await.records.into_iter().map(|(_, record)| record).collect()
    }

    async fn queue_id(&self, queue: &str) -> String {
        self.core.queues().admin().describe_queue(&ctx(), queue).await.unwrap().0.options.id.to_string()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_broker_headers_are_delivered_and_have_no_effect() {
    let p = Pair::start().await;
    let settings =
        [LONG, (keys::DEDUP_WINDOW, "3600000"), (keys::DEAD_LETTER_TOPIC, "dead"), (keys::MAX_LENGTH, "100")];
    p.a.create("jobs", &settings).await;
    p.a.create("other", &[LONG, (keys::TOPICS, "jobs"), (keys::FILTER_KEY, "x")]).await;
    let with_id = |id: &str| OutgoingMessage { dedup_id: Some(id.to_owned()), ..message("sent") };
    p.a.send_all("jobs", vec![with_id("one")]).await;
    let sent = p.a.browse("jobs").await.remove(0);
    let dedup_key = sent.headers.last().unwrap().clone();
    let first = p.a.next("jobs").await;

    let (jobs, other) = (p.a.queue_id("jobs").await, p.a.queue_id("other").await);
    let mut headers = vec![dedup_key];
    for (name, value) in [
        ("priority", "3"),
        ("dedup-id", "copied"),
        ("message-id", first.id.as_str()),
        ("sent-to", other.as_str()),
        ("refused-by", jobs.as_str()),
        ("origin-queue", "other"),
        ("origin-topic", "jobs"),
        ("origin-partition", "0"),
        ("origin-offset", "0"),
        ("deliveries", "5"),
        ("dead-letter-reason", "rejected"),
        ("exchange", "orders"),
        ("redrive-to", other.as_str()),
    ] {
        headers.push(header(&format!("tidemill-{name}"), value));
    }
    let copy = Record { value: Some("copy".into()), headers, ..Record::default() };
    let count = p.write_in_all_ways("jobs", &copy).await;

    for node in [&p.a, &p.b] {
        let records = node.browse("jobs").await;
        assert_eq!(records.len(), 1 + count);
        assert!(records[1..].iter().all(|record| record.headers.starts_with(&copy.headers)));
    }
    let copies = p.b.receive("jobs", 100).await;
    assert_eq!(copies.len(), count);
    for m in &copies {
        assert_eq!((m.priority, &m.dedup_id, &m.dead_letter), (3, &None, &None));
        assert_ne!(m.id, first.id);
    }
    assert_eq!(p.a.receive("other", 100).await.len(), 0);

    // A new owner reads its deduplication window from the records.
    let p = p.crash(1).await;
    let again = p.a.send_all("jobs", vec![with_id("one")]).await.remove(0);
    assert_eq!((again.duplicate, again.offset), (true, first.offset));
    for node in [&p.a, &p.b] {
        node.core
            .queues()
            .sends()
            .publish_once(&ctx(), "jobs", "first", vec![copy.clone()], None)
            .await
            .unwrap();
    }
    assert_eq!(p.a.stats("jobs").await.available, 0);

    p.a.settle("jobs", &copies[0], Settlement::Reject { error: None }).await.unwrap();
    let origin = p.b.next("dead").await.dead_letter.unwrap();
    assert_eq!((&*origin.queue, origin.deliveries), ("jobs", 1));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_message_id_does_not_admit_a_record_that_no_queue_could_deliver() {
    let p = Pair::start().await;
    p.a.create("jobs", &[(keys::TTL, "1000")]).await;
    let headers = vec![header("tidemill-delay-ms", "2000"), header("tidemill-message-id", "copied")];
    let records = vec![Record { headers, ..Record::default() }];
    let published = p.a.core.messages().publish(&ctx(), "jobs", records).await;
    assert_eq!(refusal(published), (ErrorCode::InvalidArgument, "records[0]".to_owned()));
    p.stop().await;
}
