//! A backlog that exceeds the memory of its queue. With 128 MiB, one index may take 16 MiB.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_backlog_beyond_the_index_stays_in_the_log_and_is_read_when_there_is_room() {
    const KEYS: u64 = 110_000;
    let p = Pair::start().await;
    p.a.core
        .queues()
        .admin()
        .create_queue(&ctx(), QueueSpec { fifo: true, ..spec("q", &[LONG]) })
        .await
        .unwrap();
    for first in (0..KEYS).step_by(10_000) {
        p.a.send_all("q", (first..first + 10_000).map(|key| keyed(&key.to_string(), "x")).collect()).await;
    }
    let full = p.b.stats_when("q", |s| s.available > 100_000).await;
    assert_eq!((full.available + full.unread, full.unread > 0), (KEYS, true));
    let topic = p.a.core.queues().catalog().queue_info(&ctx(), "q").await.unwrap().topics[0].id;
    let last = inspect::page(&p.a, "q", Some(format!("{}-0-{}", topic.0, KEYS - 2)), 10).await;
    assert_eq!((inspect::texts(&last.messages), last.next.as_deref()), (vec!["x", "x"], None));
    assert_eq!(last.messages[1].state.as_str(), "unread");
    let first = p.b.receive("q", 10).await;
    assert_eq!(first.iter().map(|m| m.offset.0).collect::<Vec<_>>(), (0..10).collect::<Vec<_>>());

    assert_eq!(p.b.core.queues().admin().purge_queue(&ctx(), "q").await.unwrap(), KEYS);
    p.a.send_all("q", vec![keyed("0", "later")]).await;
    assert_eq!(bodies(&p.b.receive("q", 10).await), ["later"]);
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_is_nearly_full_of_delays_takes_only_undelayed_messages() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    let delayed =
        |n: u64| OutgoingMessage { delay: Some(Duration::from_millis(3_600_000 + n)), ..message("x") };
    // Three quarters of the index are used only after the last of these requests.
    for first in (0..140_000).step_by(10_000) {
        p.a.send_all("q", (first..first + 10_000).map(delayed).collect()).await;
    }
    for node in [&p.a, &p.b] {
        let send =
            async || node.core.queues().sends().send_messages(&ctx(), "q", vec![delayed(0)]).await.err();
        let error = eventually("a refusal", send).await;
        assert_eq!(error.code(), ErrorCode::Overloaded);
        assert!(error.to_string().contains("queue q has no room for more delayed messages"), "{error}");
    }
    p.a.send("q", &["now"]).await;
    p.b.stats_when("q", |s| s.available == 1).await;
    assert_eq!(bodies(&p.b.receive("q", 10).await), ["now"]);

    p.a.core.queues().admin().purge_queue(&ctx(), "q").await.unwrap();
    let send = async || p.b.core.queues().sends().send_messages(&ctx(), "q", vec![delayed(0)]).await.ok();
    eventually("room", send).await;
    p.stop().await;
}
