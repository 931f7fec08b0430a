//! The delay that a worker offers for a failed message applies only where nothing else names one.

use tidemill_proto::v1::{self, queues_client::QueuesClient};

use crate::harness::Cluster;

const HOUR_MS: u64 = 3_600_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fallback_delay_lets_the_next_message_run_unless_something_else_decides() {
    let cluster = Cluster::start(3).await;
    let broker = cluster.broker("a").await;
    let mut queues = QueuesClient::new(broker.channel());
    let offered = v1::ReleaseRequest { fallback_delay_ms: HOUR_MS, ..Default::default() };
    for (name, backoff, release, next) in [
        ("offered", None, offered.clone(), "good"),
        ("plain", None, v1::ReleaseRequest::default(), "bad"),
        ("own-backoff", Some("0"), offered.clone(), "bad"),
        ("own-delay", None, v1::ReleaseRequest { delay_ms: Some(0), ..offered.clone() }, "bad"),
        ("not-started", None, v1::ReleaseRequest { not_started: true, ..offered.clone() }, "bad"),
    ] {
        let settings = backoff.map(|ms| ("queue.backoff.ms".to_owned(), ms.to_owned())).into_iter().collect();
        queues
            .create_queue(v1::CreateQueueRequest { name: name.into(), settings, ..Default::default() })
            .await
            .unwrap();
        let messages = ["bad", "good"]
            .map(|body| v1::OutgoingMessage { body: body.into(), ..Default::default() })
            .into();
        queues.send(v1::SendRequest { queue: name.into(), messages, publisher: None }).await.unwrap();

        let receive = v1::ReceiveRequest { queue: name.into(), wait_ms: 60_000, ..Default::default() };
        let first = queues.receive(receive.clone()).await.unwrap().into_inner().messages.remove(0);
        assert_eq!(first.body, "bad");
        let release = v1::ReleaseRequest { queue: name.into(), receipts: vec![first.receipt], ..release };
        let too_long = v1::ReleaseRequest { fallback_delay_ms: u64::MAX, ..release.clone() };
        let refusal = queues.release(too_long).await.unwrap_err();
        assert!(refusal.message().contains("fallback_delay_ms"), "{refusal}");
        assert_eq!(queues.release(release).await.unwrap().into_inner().refused, []);
        assert_eq!(queues.receive(receive).await.unwrap().into_inner().messages[0].body, next, "{name}");
    }
}
