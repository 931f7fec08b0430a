//! Paging through a queue, redriving and deleting chosen messages, and pausing.

use tidemill_broker_core::api::{
    AcquireRequest, BrowseQueueRequest, ChannelEvent, ConsumerSpec, DeclaredName, ListedMessage, MessagePage,
    MessageState, QueueDeclaration, SkipReason,
};
use tidemill_types::{GroupName, PartitionId};

use super::{declare::declaration, *};

pub(super) async fn page(node: &Node, queue: &str, from: Option<String>, max_messages: u32) -> MessagePage {
    let request = BrowseQueueRequest { queue: queue.into(), from, max_messages, max_bytes: 0 };
    node.core.queues().consumers().browse_queue(&ctx(), request).await.unwrap()
}

/// All messages, in pages of two.
async fn all(node: &Node, queue: &str) -> Vec<ListedMessage> {
    let (mut found, mut from) = (Vec::new(), None);
    loop {
        let MessagePage { messages, next } = page(node, queue, from, 2).await;
        assert!(messages.len() <= 2);
        found.extend(messages);
        if next.is_none() {
            return found;
        }
        from = next;
    }
}

pub(super) fn texts(messages: &[ListedMessage]) -> Vec<&str> {
    messages.iter().map(|m| std::str::from_utf8(&m.message.body).unwrap()).collect()
}

fn positions(messages: &[ListedMessage], indexes: &[usize]) -> Vec<String> {
    indexes.iter().map(|i| messages[*i].position.clone()).collect()
}

/// A request that is repeated because the coordinator has moved finds the work of its first attempt.
fn is_taken(result: Result<(), SkipReason>) -> bool {
    matches!(result, Ok(()) | Err(SkipReason::Gone | SkipReason::Moving))
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_show_each_message_of_all_partitions_once_and_lease_none() {
    let p = Pair::start().await;
    let (a, b) = (p.a.core.queues(), p.b.core.queues());
    a.admin().create_queue(&ctx(), QueueSpec { partitions: 3, ..spec("q", &[LONG]) }).await.unwrap();
    let sent = ["0", "1", "2", "3", "4", "5", "6"];
    p.a.send_all("q", sent.iter().map(|text| keyed(text, text)).collect()).await;
    p.a.stats_when("q", |s| s.available == 7).await;
    let listed = all(&p.a, "q").await;
    assert_eq!(all(&p.b, "q").await, listed);
    let mut found = texts(&listed);
    found.sort_unstable();
    assert_eq!(found, sent);
    assert!(listed.iter().all(|m| m.state == MessageState::Available && m.message.receipt.is_empty()));

    let one_byte = BrowseQueueRequest { queue: "q".into(), max_bytes: 1, ..BrowseQueueRequest::default() };
    let first = b.consumers().browse_queue(&ctx(), one_byte.clone()).await.unwrap();
    assert_eq!((&first.messages[..], first.next.as_ref()), (&listed[..1], Some(&listed[1].position)));
    // The next page does not need the message at its start.
    assert!(is_taken(b.admin().delete_messages(&ctx(), "q", &positions(&listed, &[1])).await.unwrap()[0]));
    assert_eq!(page(&p.a, "q", first.next, 100).await.messages, listed[2..]);
    assert_eq!(p.b.next("q").await.deliveries, 1);

    for (bad, field) in [
        (BrowseQueueRequest { from: Some("7".into()), ..one_byte.clone() }, "from"),
        (BrowseQueueRequest { max_messages: 1_001, ..one_byte }, "max_messages"),
    ] {
        assert_eq!(
            refusal(a.consumers().browse_queue(&ctx(), bad).await),
            (ErrorCode::InvalidArgument, field.to_owned())
        );
    }
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_chosen_messages_are_redriven_or_deleted() {
    let p = Pair::start().await;
    let (a, b) = (p.a.core.queues(), p.b.core.queues());
    p.a.create("dead", &[LONG]).await;
    p.a.create("jobs", &[LONG, (keys::DEAD_LETTER_TOPIC, "dead")]).await;
    p.a.send("jobs", &["leased", "back", "deleted", "kept"]).await;
    p.a.stats_when("jobs", |s| s.available == 4).await;
    p.a.settle_all("jobs", &p.a.receive("jobs", 4).await, Settlement::Reject { error: Some("boom".into()) })
        .await;
    p.a.stats_when("dead", |s| s.available == 4).await;
    p.a.send("dead", &["stray"]).await;
    p.a.stats_when("dead", |s| s.available == 5).await;
    assert_eq!(p.a.next("dead").await.body, "leased");
    let letters = all(&p.b, "dead").await;
    assert_eq!(texts(&letters), ["leased", "back", "deleted", "kept", "stray"]);
    assert_eq!(letters[0].state, MessageState::Leased);
    assert_eq!(letters[1].message.dead_letter.as_ref().unwrap().error.as_deref(), Some("boom"));

    let twice = a.admin().delete_messages(&ctx(), "dead", &positions(&letters, &[3, 3])).await;
    assert_eq!(refusal(twice), (ErrorCode::InvalidArgument, "positions[1]".to_owned()));
    let moved =
        a.admin().redrive_messages(&ctx(), "dead", &positions(&letters, &[0, 4, 1]), None).await.unwrap();
    assert_eq!(moved[..2], [Err(SkipReason::Leased), Err(SkipReason::NoDestination)]);
    let deleted = b.admin().delete_messages(&ctx(), "dead", &positions(&letters, &[0, 2])).await.unwrap();
    assert_eq!(deleted[0], Err(SkipReason::Leased));
    let placed =
        b.admin().redrive_messages(&ctx(), "dead", &positions(&letters, &[4]), Some("jobs")).await.unwrap();
    assert!([moved[2], deleted[1], placed[0]].into_iter().all(is_taken));
    p.a.stats_when("dead", |s| s.moving == 0).await;
    let again =
        b.admin().redrive_messages(&ctx(), "dead", &positions(&letters, &[1, 2]), None).await.unwrap();
    assert_eq!(again, [Err(SkipReason::Gone); 2]);
    assert_eq!(texts(&all(&p.a, "dead").await), ["leased", "kept"]);
    let mut back = all(&p.a, "jobs").await;
    back.sort_by_key(|m| m.message.body.clone());
    assert_eq!(texts(&back), ["back", "stray"]);
    let tally = a.admin().queue_accounts(&ctx(), "dead").await.unwrap().1.tally;
    assert_eq!((tally.redriven, tally.purged), (2, 1));

    // The same offset in a queue that was created again is another message.
    a.admin().delete_queue(&ctx(), "jobs").await.unwrap();
    p.a.create("jobs", &[]).await;
    p.a.send("jobs", &["new"; 6]).await;
    assert_eq!(
        a.admin().delete_messages(&ctx(), "jobs", &positions(&back, &[0])).await,
        Ok(vec![Err(SkipReason::Gone)])
    );
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_queue_leases_nothing_after_a_change_and_a_failover() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    p.a.send("q", &["held"]).await;
    let held = p.a.next("q").await;
    for node in [&p.a, &p.b] {
        assert!(node.core.queues().admin().set_paused(&ctx(), "q", true).await.unwrap().paused);
    }
    p.a.send("q", &["waits"]).await;
    p.b.settle("q", &held, Settlement::Acknowledge).await.unwrap();
    let changed =
        p.b.core
            .queues()
            .admin()
            .configure_queue(&ctx(), "q", &[(keys::BACKOFF.into(), Some("1".into()))])
            .await;
    assert!(changed.unwrap().paused);

    let p = p.crash(1).await;
    let queues = p.b.core.queues();
    p.b.stats_when("q", |s| s.available == 1).await;
    let info = queues.catalog().list_queues(&ctx()).await.unwrap().remove(0);
    assert!(info.paused);
    let request = ReceiveRequest { queue: "q".into(), ..ReceiveRequest::default() };
    let received = queues.consumers().receive_messages(&ctx(), request).await.unwrap();
    assert_eq!((received.messages.len(), received.paused), (0, true));
    let acquire = AcquireRequest {
        holder: queues.share_groups().new_share_holder("member"),
        number: 0,
        partitions: vec![PartitionId { topic: info.topics[0].id, index: 0 }],
        max_records: 1,
        max_bytes: 1 << 20,
        wait: Duration::ZERO,
    };
    assert!(
        queues
            .share_groups()
            .acquire_records(&ctx(), &GroupName::new("q").unwrap(), acquire)
            .await
            .unwrap()
            .is_empty()
    );
    let channel = queues.consumers().open_channel().unwrap();
    assert!(channel.get(&ctx(), "q", false).await.unwrap().is_none());
    let consumer = ConsumerSpec { queue: "q".into(), prefetch: 1, ..ConsumerSpec::default() };
    channel.consume(&ctx(), consumer).await.unwrap();
    let stats = p.a.stats("q").await;
    assert_eq!((stats.available, stats.in_flight), (1, 0));

    assert!(!p.a.core.queues().admin().set_paused(&ctx(), "q", false).await.unwrap().paused);
    let ChannelEvent::Delivery(_, delivery) = within("a delivery", channel.next_event()).await else {
        panic!("the consumer has ended");
    };
    assert_eq!((delivery.record.value.as_deref(), delivery.deliveries), (Some(b"waits".as_slice()), 1));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_covers_a_queue_without_state_and_ends_with_its_queue() {
    let p = Pair::start().await;
    let queues = p.b.core.queues();
    p.a.create("q", &[]).await;
    queues.admin().set_paused(&ctx(), "q", true).await.unwrap();
    p.a.send("q", &["old"]).await;
    assert!(p.a.receive("q", 1).await.is_empty());
    queues.admin().delete_queue(&ctx(), "q").await.unwrap();
    p.b.create("q", &[]).await;
    p.b.send("q", &["new"]).await;
    assert_eq!(p.b.next("q").await.body, "new");

    let name = DeclaredName::Generated("tmp-".to_owned());
    let temporary = QueueDeclaration { name, durable: false, auto_delete: true, ..declaration("", &[]) };
    let name = p.a.declare(temporary).await.unwrap().info.name;
    assert_eq!(refusal(queues.admin().set_paused(&ctx(), &name, true).await).0, ErrorCode::Unsupported);
    p.a.send(&name, &["a", "b", "c"]).await;
    let listed = all(&p.b, &name).await;
    assert_eq!(
        queues.admin().delete_messages(&ctx(), &name, &positions(&listed, &[1])).await,
        Ok(vec![Ok(())])
    );
    assert_eq!(texts(&all(&p.a, &name).await), ["a", "c"]);
    p.stop().await;
}
