//! Declaring and deleting stored queues.

use tidemill_broker_core::api::{DeclaredName, DeleteConditions, QueueDeclaration, QueueState};

use super::*;

pub(super) fn declaration(name: &str, arguments: &[(&str, &str)]) -> QueueDeclaration {
    QueueDeclaration {
        name: DeclaredName::Given(name.to_owned()),
        durable: true,
        exclusive: false,
        auto_delete: false,
        settings: [LONG].into_iter().collect(),
        arguments: arguments.iter().copied().collect(),
    }
}

pub(super) fn subcode<T: std::fmt::Debug>(result: Result<T, RequestError>) -> String {
    let extra = result.unwrap_err().into_details().extra;
    extra.into_iter().find(|(key, _)| key == "subcode").unwrap().1
}

impl Node {
    pub(super) async fn declare(&self, declaration: QueueDeclaration) -> Result<QueueState, RequestError> {
        self.core.queues().admin().declare_queue(&ctx(), declaration).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_identical_declaration_needs_no_quorum() {
    let mut cluster = Cluster::start(3).await;
    let node = Node::start(&cluster, "a").await;
    let jobs = || declaration("jobs", &[("ttl", "5")]);
    assert!(node.declare(jobs()).await.unwrap().created);
    node.send("jobs", &["1", "2"]).await;
    node.stats_when("jobs", |stats| stats.available == 2).await;

    cluster.meta.take().unwrap().stop().await;
    let state = node.declare(jobs()).await.unwrap();
    assert_eq!((state.created, state.temporary, state.ready(), state.consumers), (false, false, 2, 0));
    assert_eq!(state.info.declared_arguments().collect::<Vec<_>>(), [("ttl", "5")]);
    let other = node.declare(declaration("jobs", &[("ttl", "6")])).await;
    assert_eq!(refusal(other), (ErrorCode::QueueExists, "ttl".to_owned()));
    node.kill().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_declarations_create_each_queue_once() {
    let pair = Pair::start().await;
    let names: Vec<String> = (0..20).map(|i| format!("queue-{i:02}")).collect();
    let both =
        names.iter().flat_map(|name| [&pair.a, &pair.b].map(|node| node.declare(declaration(name, &[]))));
    let states = futures::future::try_join_all(both).await.unwrap();
    assert_eq!(states.iter().filter(|state| state.created).count(), 20);
    let listed = pair.b.core.queues().catalog().list_all_queues(&ctx()).await.unwrap();
    assert_eq!(listed.iter().map(|queue| queue.name.clone()).collect::<Vec<_>>(), names);
    assert!(listed.iter().all(|queue| queue.topics.len() == 1));

    pair.a.create("foreign", &[]).await;
    let exclusive = QueueDeclaration { exclusive: true, ..declaration("foreign", &[("ttl", "5")]) };
    let state = pair.b.declare(exclusive).await.unwrap();
    assert!(!state.created && !state.exclusive && state.info.settings.is_empty(), "{state:?}");
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_that_is_deleted_and_declared_again_starts_empty() {
    let pair = Pair::start().await;
    let (a, b) = (&pair.a, &pair.b);
    a.declare(declaration("jobs", &[("ttl", "5")])).await.unwrap();
    b.send("jobs", &["1", "2", "3"]).await;
    assert_eq!(bodies(&a.receive("jobs", 1).await), ["1"]);
    let if_empty = DeleteConditions { if_empty: true, if_unused: false };
    assert_eq!(
        subcode(a.core.queues().admin().delete_queue_if(&ctx(), "jobs", if_empty).await),
        "QUEUE_NOT_EMPTY"
    );
    let if_unused = DeleteConditions { if_empty: false, if_unused: true };
    assert_eq!(a.core.queues().admin().delete_queue_if(&ctx(), "jobs", if_unused).await, Ok(2));

    assert!(b.declare(declaration("jobs", &[("ttl", "6")])).await.unwrap().created);
    b.send("jobs", &["new"]).await;
    assert_eq!(bodies(&b.receive("jobs", 10).await), ["new"]);
    assert_eq!(b.core.queues().admin().queue_state(&ctx(), "jobs").await.unwrap().accounts.accepted(), 1);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_of_an_empty_queue_never_takes_an_acknowledged_message_with_it() {
    let pair = Pair::start().await;
    let (a, b) = (pair.a.core.queues(), pair.b.core.queues());
    let (ctx, if_empty) = (ctx(), DeleteConditions { if_empty: true, if_unused: false });
    for round in 0..8 {
        let name = format!("q{round}");
        pair.b.create(&name, &[]).await;
        pair.b.stats(&name).await;
        // Each round sends at a later step of the deletion.
        let send = async {
            for _ in 0..2 * round {
                let _gone = b.admin().describe_queue(&ctx, &name).await;
            }
            b.sends().send_messages(&ctx, &name, vec![message("m")]).await.is_ok_and(|sent| sent[0].is_ok())
        };
        let (deleted, is_sent) = tokio::join!(a.admin().delete_queue_if(&ctx, &name, if_empty), send);
        if deleted.is_ok() {
            assert!(!is_sent, "round {round}");
            continue;
        }
        assert_eq!((subcode(deleted), is_sent), ("QUEUE_NOT_EMPTY".to_owned(), true));
        pair.b.send(&name, &["later"]).await;
        assert_eq!(bodies(&pair.b.receive(&name, 9).await), ["m", "later"]);
    }
    pair.stop().await;
}
