//! Retries of writes that are stored, while new records are refused or after the records are gone.

use std::collections::HashMap;

use tidemill_broker_core::api::{Header, Record, RequestSequence};
use tidemill_types::tenant::TenantLimits;

use super::{declare::subcode, *};

const WINDOW: (&str, &str) = (keys::DEDUP_WINDOW, "3600000");

#[derive(Clone, Copy, Debug)]
enum Write {
    Send(RequestSequence),
    SendWithId,
    Publish(RequestSequence),
    PublishWithKey,
}

impl Node {
    async fn publisher(&self) -> RequestSequence {
        self.core.queues().sends().next_sequence(&ctx(), "q", None).await.unwrap()
    }

    async fn each_kind_of_write(&self) -> [Write; 4] {
        let (send, publish) = (self.publisher().await, self.publisher().await);
        [Write::Send(send), Write::SendWithId, Write::Publish(publish), Write::PublishWithKey]
    }

    /// Writes one record to the queue `q`, and returns its offset.
    async fn write(&self, how: Write, body: &str) -> Result<i64, RequestError> {
        let (ctx, sends) = (ctx(), self.core.queues().sends());
        let body = body.repeat(5_000);
        let records = vec![Record { value: Some(body.clone().into()), ..Record::default() }];
        let (sequence, dedup_id) = match how {
            Write::Send(sequence) => (Some(sequence), None),
            Write::SendWithId => (None, Some(body[..1].to_owned())),
            Write::Publish(sequence) => {
                let mut all =
                    self.core.messages().publish_to(&ctx, "q", records, None, Some(sequence)).await?;
                return Ok(all.remove(0).offset?.unwrap().0);
            }
            Write::PublishWithKey => {
                return Ok(sends
                    .publish_once(&ctx, "q", "key", records, None)
                    .await?
                    .remove(0)
                    .offset?
                    .unwrap()
                    .0);
            }
        };
        let messages = vec![OutgoingMessage { dedup_id, ..message(&body) }];
        Ok(sends.send_sequenced(&ctx, "q", messages, sequence).await?.remove(0)?.offset.0)
    }
}

/// Creates the queue `q`, and stores one record with each kind of write.
async fn stored(p: &Pair, settings: &[(&str, &str)]) -> [Write; 4] {
    p.a.create("q", settings).await;
    let writes = p.a.each_kind_of_write().await;
    for (offset, how) in (0..).zip(writes) {
        assert_eq!(p.a.write(how, "a").await.unwrap(), offset);
    }
    writes
}

/// Once new records are refused with `expected`, both brokers still confirm the stored ones.
async fn only_retries_succeed(p: &Pair, writes: [Write; 4], expected: &str) {
    for node in [&p.a, &p.b] {
        // These records are never repeated, so it does not matter if a limit that has not arrived yet lets them pass.
        let send = async || node.write(Write::Send(node.publisher().await), "x").await.err();
        eventually(expected, async || send().await.filter(|e| subcode::<()>(Err(e.clone())) == expected))
            .await;
    }
    // A write can pass through the other broker, so both must know the limit first.
    for node in [&p.a, &p.b] {
        for (offset, how) in (0..).zip(writes) {
            assert_eq!(node.write(how, "a").await, Ok(offset), "{how:?} with {expected}");
        }
        for how in node.each_kind_of_write().await {
            assert_eq!(subcode(node.write(how, "b").await), expected, "{how:?}");
        }
        assert_eq!(node.write(writes[0], "b").await.unwrap_err().code(), ErrorCode::OutOfOrderSequence);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_confirms_the_messages_that_it_has() {
    let p = Pair::start().await;
    let writes =
        stored(&p, &[LONG, WINDOW, (keys::MAX_LENGTH, "4"), (keys::OVERFLOW, "reject-publish")]).await;
    only_retries_succeed(&p, writes, "QUEUE_FULL").await;

    let with_id = |id: &str| OutgoingMessage { dedup_id: Some(id.into()), ..message("m") };
    let mixed = p.b.core.queues().sends().send_messages(&ctx(), "q", vec![with_id("a"), with_id("b")]).await;
    let mut mixed = mixed.unwrap();
    assert!(mixed.remove(0).unwrap().duplicate);
    assert_eq!(subcode(mixed.remove(0)), "QUEUE_FULL");
    assert_eq!(p.a.stats("q").await.available, 4);
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_or_a_setting_that_applies_after_a_write_does_not_refuse_its_retry() {
    let p = Pair::start().await;
    let writes = stored(&p, &[LONG, WINDOW]).await;
    p.a.set_topic("q", &[("retention.bytes", "10000"), ("retention.overflow", "reject")]).await;
    only_retries_succeed(&p, writes, "TOPIC_FULL").await;
    p.a.set_topic("q", &[("read.only", "true")]).await;
    only_retries_succeed(&p, writes, "TOPIC_READ_ONLY").await;
    p.a.set_topic("q", &[("read.only", "false")]).await;
    p.a.limit(TenantLimits { stored_bytes: Some(0), ..TenantLimits::default() }).await;
    only_retries_succeed(&p, writes, "TENANT_LIMIT").await;

    p.a.set_topic("q", &[("max.message.bytes", "2048")]).await;
    for index in [0, 2, 3] {
        assert_eq!(p.a.write(writes[index], "a").await, Ok(i64::try_from(index).unwrap()));
    }
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_do_not_pass_for_others() {
    let p = Pair::start().await;
    let [send, _, publish, _] = stored(&p, &[LONG, WINDOW]).await;
    p.a.core.admin().delete_records(&ctx(), "q", 0, None).await.unwrap();
    for (how, offset) in [(send, 0), (publish, 2)] {
        assert_eq!(p.a.write(how, "b").await.unwrap_err().code(), ErrorCode::OutOfOrderSequence);
        for node in [&p.a, &p.b] {
            assert_eq!(node.write(how, "a").await, Ok(offset));
        }
    }

    // The second broker has no checksum, and only a queue's topic is expected to lose records this early.
    p.a.core.admin().create_topic(&ctx(), "t", 1, &HashMap::new(), false).await.unwrap();
    let sequence = Some(p.a.core.messages().next_sequence(&ctx(), "t", None).await.unwrap());
    let headers = vec![Header { key: "kind".into(), value: None }];
    let first = vec![Record { headers, ..Record::default() }];
    p.a.core.messages().publish_to(&ctx(), "t", first, None, sequence).await.unwrap();
    p.a.core.admin().delete_records(&ctx(), "t", 0, None).await.unwrap();
    let other = p.b.core.messages().publish_to(&ctx(), "t", vec![Record::default()], None, sequence).await;
    assert_eq!(other.unwrap_err().code(), ErrorCode::OutcomeUnknown);
    p.stop().await;
}
