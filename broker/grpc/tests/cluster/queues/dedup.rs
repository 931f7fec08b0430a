//! The deduplication window.

use tidemill_broker_core::api::Record;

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
