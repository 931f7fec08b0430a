//! Acknowledgements that lease the next messages.

use futures::StreamExt;
use tidemill_proto::v1::{self, queues_client::QueuesClient};

use super::{
    cancelled::{connect, open_stream},
    *,
};

/// Acknowledges a message of the queue `q`, and returns the next one if the response has it.
async fn acknowledge(node: &Node, receipt: &str, attempt_id: &str) -> Option<v1::QueueMessage> {
    let (connection, origin) = connect(node).await;
    let request = v1::AcknowledgeRequest {
        queue: "q".into(),
        receipts: vec![receipt.into()],
        receive_next: Some(v1::ReceiveNext { lease_ms: Some(600_000), attempt_id: attempt_id.into() }),
    };
    let response = QueuesClient::with_origin(connection, origin).acknowledge(request).await;
    let response = response.unwrap().into_inner();
    assert_eq!(response.refused, []);
    let mut next = response.next?;
    assert_eq!((next.messages.len(), next.lease_ms), (1, 600_000));
    next.messages.pop()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acknowledgement_leases_the_next_message_and_its_retry_leases_no_more() {
    const MESSAGES: usize = 20;
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    p.a.send("q", &["job"; MESSAGES + 3]).await;
    let mut receipt = p.a.receive("q", 1).await.remove(0).receipt;
    for (offset, node) in (1..).zip([&p.a, &p.b].into_iter().cycle().take(MESSAGES)) {
        let next = acknowledge(node, &receipt, "").await.unwrap();
        assert_eq!((next.offset, next.deliveries), (offset, 1));
        receipt = next.receipt;
    }

    let next = acknowledge(&p.a, &receipt, "attempt").await.unwrap();
    assert_eq!(acknowledge(&p.b, &receipt, "attempt").await.unwrap().receipt, next.receipt);
    assert_eq!(acknowledge(&p.b, &receipt, "").await, None);
    let stats = p.a.stats("q").await;
    assert_eq!((stats.in_flight, stats.available), (1, 1));
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_must_be_delivered_alone_is_left_to_a_stream() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG, (keys::MAX_DELIVERIES, "2")]).await;
    p.a.send("q", &["bad", "good", "later"]).await;
    let held = p.a.receive("q", 2).await;
    let failure = Settlement::Release { delay: Some(Duration::ZERO), error: None, not_started: false };
    p.a.settle("q", &held[0], failure).await.unwrap();
    assert_eq!(acknowledge(&p.a, &held[1].receipt, "").await, None);

    let alone = within("a response", open_stream(&p.a, 2).await.next()).await.unwrap().unwrap().messages;
    assert_eq!(alone.iter().map(|m| (m.offset, m.deliveries)).collect::<Vec<_>>(), [(0, 2)]);
    p.stop().await;
}
