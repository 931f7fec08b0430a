//! The dead letters that a queue keeps itself.

use std::collections::HashMap;

use tidemill_broker_core::api::BrowseQueueRequest;
use tidemill_types::user::Permission;

use super::{
    inspect::{page, texts},
    *,
};

const HIDDEN: &str = "__dead-letters.q";
const REJECT: Settlement = Settlement::Reject { error: None };

async fn await_letters(node: &Node, count: u64) {
    let counted = async || node.core.queues().admin().count_own_letters(&ctx(), "q").await.ok();
    eventually("the dead letters", async || counted().await.filter(|found| *found == count)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_given_up_is_kept_frees_its_key_and_can_be_redriven() {
    let p = Pair::start().await;
    let queue = QueueSpec { fifo: true, ..spec("q", &[LONG, (keys::MAX_DELIVERIES, "1")]) };
    p.a.core.queues().admin().create_queue(&ctx(), queue).await.unwrap();
    let sent = ["rejected", "spent", "chosen", "good"];
    p.a.send_all("q", sent.iter().map(|body| keyed("k", body)).collect()).await;
    for how in [REJECT, Settlement::Release { delay: None, error: None, not_started: false }] {
        p.a.settle("q", &p.a.next("q").await, how).await.unwrap();
    }
    assert_eq!(bodies(&[p.a.next("q").await]), ["chosen"]);
    let leased = [page(&p.a, "q", None, 1).await.messages.remove(0).position];
    assert_eq!(p.b.core.queues().admin().give_up_messages(&ctx(), "q", &leased).await.unwrap(), [Ok(())]);
    p.a.settle("q", &p.a.next("q").await, Settlement::Acknowledge).await.unwrap();

    let p = p.crash(1).await;
    await_letters(&p.b, 3).await;
    assert_eq!(p.a.stats("q").await.dropped, 0);
    let queues = p.b.core.queues();
    let (reaching, name) = queues.admin().reach_own_letters(&ctx(), "q", Permission::Manage).await.unwrap();
    let browse = BrowseQueueRequest { queue: name.clone(), ..BrowseQueueRequest::default() };
    assert_eq!(texts(&queues.consumers().browse_queue(&reaching, browse).await.unwrap().messages), sent[..3]);
    assert_eq!(queues.admin().redrive_queue(&reaching, &name, None, Some(1)).await, Ok(1));
    assert_eq!(bodies(&[p.a.next("q").await]), ["rejected"]);
    assert_eq!(queues.admin().purge_queue(&reaching, &name).await, Ok(2));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_are_hidden_and_are_protected_and_deleted_with_their_queue() {
    let p = Pair::start().await;
    let unrouted = [LONG, (keys::DEAD_LETTER_EXCHANGE, "missing"), (keys::DELETION_PROTECTION, "true")];
    p.a.create("q", &unrouted).await;
    p.a.send("q", &["unrouted"]).await;
    p.a.settle("q", &p.a.next("q").await, REJECT).await.unwrap();
    await_letters(&p.a, 1).await;

    let queues = p.a.core.queues();
    assert_eq!(queues.catalog().list_queues(&ctx()).await.unwrap().len(), 1);
    assert_eq!(refusal(queues.admin().delete_queue(&ctx(), HIDDEN).await).0, ErrorCode::PermissionDenied);
    assert_eq!(refusal(p.a.core.admin().delete_topic(&ctx(), HIDDEN).await).0, ErrorCode::PermissionDenied);
    let (reaching, name) = queues.admin().reach_own_letters(&ctx(), "q", Permission::Manage).await.unwrap();
    assert!(queues.admin().purge_queue(&reaching, &name).await.unwrap_err().is_protected());

    let protection = |value: Option<&str>| [(keys::DELETION_PROTECTION.to_owned(), value.map(str::to_owned))];
    assert!(queues.admin().configure_queue(&ctx(), "q", &protection(None)).await.unwrap_err().is_protected());
    queues.admin().configure_queue(&ctx(), "q", &protection(Some("false"))).await.unwrap();
    queues.admin().delete_queue(&ctx(), "q").await.unwrap();
    assert_eq!(p.a.core.metadata().find_topic_id(&reaching, HIDDEN), None);
    p.a.create("q", &[]).await;
    await_letters(&p.a, 0).await;
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn protection_of_the_queue_or_its_topic_keeps_what_the_settings_would_drop() {
    let p = Pair::start().await;
    let admin = p.a.core.queues().admin();
    p.a.create("q", &[LONG, (keys::GIVEN_UP, "drop"), (keys::DELETION_PROTECTION, "true")]).await;
    p.a.send("q", &["rejected", "covered by the topic"]).await;
    p.a.settle("q", &p.a.next("q").await, REJECT).await.unwrap();
    await_letters(&p.a, 1).await;

    let protection = |value: &str| HashMap::from([("deletion.protection".to_owned(), value.to_owned())]);
    p.a.core.admin().alter_topic(&ctx(), "q", None, &protection("true")).await.unwrap();
    assert!(
        p.a.core.admin().alter_topic(&ctx(), "q", None, &protection("")).await.unwrap_err().is_protected()
    );
    let lifted = [(keys::DELETION_PROTECTION.to_owned(), Some("false".to_owned()))];
    admin.configure_queue(&ctx(), "q", &lifted).await.unwrap();
    p.a.settle("q", &p.a.next("q").await, REJECT).await.unwrap();
    await_letters(&p.a, 2).await;
    assert_eq!(p.a.stats("q").await.dropped, 0);
    p.stop().await;
}
