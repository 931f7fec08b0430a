//! Temporary queues, on their own broker and through another.

use tidemill_broker_core::{
    QueueOwner,
    api::{ChannelEvent, ConsumerSpec, DeclaredName, DeleteConditions, QueueDeclaration},
    names::is_generated_queue_name,
};
use tidemill_types::{GroupConfig, GroupMode, GroupName};

use super::{
    declare::{declaration, subcode},
    *,
};

fn transient(name: DeclaredName) -> QueueDeclaration {
    QueueDeclaration { name, durable: false, auto_delete: true, ..declaration("", &[]) }
}

fn exclusive(name: &str) -> QueueDeclaration {
    QueueDeclaration { exclusive: true, ..declaration(name, &[]) }
}

fn ctx_of(owner: &QueueOwner) -> RequestContext {
    let mut ctx = ctx();
    ctx.connection = Some(owner.connection());
    ctx
}

async fn listed(node: &Node) -> Vec<String> {
    let all = node.core.queues().catalog().list_all_queues(&ctx()).await.unwrap();
    all.into_iter().map(|queue| queue.name).collect()
}

/// The code with which a dry run refuses a stored queue with this name.
async fn dry_run_refusal(node: &Node, name: &str) -> ErrorCode {
    let config = GroupConfig { mode: GroupMode::Queue, ..GroupConfig::default() };
    let name = GroupName::new(name).unwrap();
    refusal(node.core.queues().configs().validate_group(&ctx(), &name, &config).await).0
}

#[tokio::test(flavor = "multi_thread")]
async fn another_broker_uses_a_generated_queue_without_a_record() {
    let pair = Pair::start().await;
    let (a, b) = (&pair.a, &pair.b);
    let state = a.declare(transient(DeclaredName::Generated("tmp-".to_owned()))).await.unwrap();
    let name = state.info.name.as_str();
    assert!(state.temporary && state.info.topics.is_empty() && is_generated_queue_name(name), "{state:?}");
    assert_eq!((listed(a).await, listed(b).await), (vec![name.to_owned()], vec![]));

    b.send(name, &["1", "2", "3", "4"]).await;
    let received = b.receive(name, 2).await;
    assert_eq!(bodies(&received), ["1", "2"]);
    a.settle(name, &received[0], Settlement::Acknowledge).await.unwrap();
    b.settle(name, &received[1], RELEASE).await.unwrap();
    let again = a.next(name).await;
    assert_eq!((again.offset.0, again.deliveries), (1, 2));
    let stats = b.stats(name).await;
    assert_eq!((stats.available, stats.in_flight, stats.acknowledged), (2, 1, 1));

    let queues = b.core.queues();
    let if_empty = DeleteConditions { if_empty: true, if_unused: false };
    assert_eq!(subcode(queues.admin().delete_queue_if(&ctx(), name, if_empty).await), "QUEUE_NOT_EMPTY");
    assert_eq!(queues.admin().delete_queue_if(&ctx(), name, DeleteConditions::default()).await, Ok(2));
    let late = queues.sends().send_messages(&ctx(), name, vec![message("late")]).await;
    assert_eq!(refusal(late).0, ErrorCode::UnknownQueue);
    // Its name needs no grant, so nothing that is stored may have it.
    let stored = queues.admin().create_queue(&ctx(), spec(name, &[(keys::TOPICS, "t")])).await;
    assert_eq!(refusal(stored).0, ErrorCode::InvalidGroupName);
    assert_eq!(dry_run_refusal(b, name).await, ErrorCode::InvalidGroupName);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_exclusive_queue_belongs_to_its_connection_and_ends_with_it() {
    let pair = Pair::start().await;
    let (a, b) = (pair.a.core.queues(), pair.b.core.queues());
    let (owner, neighbour, remote) =
        (a.temporary().new_owner(), a.temporary().new_owner(), b.temporary().new_owner());
    assert!(a.admin().declare_queue(&ctx_of(&owner), exclusive("mine")).await.unwrap().created);
    pair.b.send("mine", &["1"]).await;
    assert_eq!(a.admin().declare_queue(&ctx_of(&owner), exclusive("mine")).await.unwrap().ready(), 1);

    let receive = || ReceiveRequest { queue: "mine".to_owned(), ..ReceiveRequest::default() };
    for (queues, ctx) in [(a, ctx_of(&neighbour)), (b, ctx_of(&remote))] {
        assert_eq!(subcode(queues.admin().declare_queue(&ctx, exclusive("mine")).await), "QUEUE_LOCKED");
        assert_eq!(subcode(queues.admin().declare_passively(&ctx, "mine").await), "QUEUE_LOCKED");
        assert_eq!(subcode(queues.consumers().receive_messages(&ctx, receive()).await), "QUEUE_LOCKED");
        assert_eq!(subcode(queues.admin().purge_queue(&ctx, "mine").await), "QUEUE_LOCKED");
        assert_eq!(subcode(queues.admin().delete_queue(&ctx, "mine").await), "QUEUE_LOCKED");
        assert!(queues.admin().queue_state(&ctx, "mine").await.unwrap().exclusive);
    }
    assert_eq!(refusal(b.admin().create_queue(&ctx(), spec("mine", &[])).await).0, ErrorCode::QueueExists);
    assert_eq!(dry_run_refusal(&pair.b, "mine").await, ErrorCode::InvalidArgument);
    assert_eq!(
        bodies(&a.consumers().receive_messages(&ctx_of(&owner), receive()).await.unwrap().messages),
        ["1"]
    );

    owner.close().await;
    assert_eq!(listed(&pair.b).await, [""; 0]);
    assert!(b.admin().declare_queue(&ctx_of(&remote), exclusive("mine")).await.unwrap().created);
    drop(remote);
    assert!(a.admin().declare_queue(&ctx_of(&neighbour), exclusive("mine")).await.unwrap().created);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_queue_takes_messages_only_for_its_consumer() {
    let pair = Pair::start().await;
    let (a, b) = (pair.a.core.queues(), pair.b.core.queues());
    let (owner, channel) = (a.temporary().new_owner(), a.consumers().open_channel().unwrap());
    let own = ctx_of(&owner);
    let name = a
        .admin()
        .declare_queue(&own, transient(DeclaredName::Reply("reply.".to_owned())))
        .await
        .unwrap()
        .info
        .name;
    assert_eq!(
        refusal(b.sends().send_messages(&ctx(), &name, vec![message("early")]).await).0,
        ErrorCode::UnknownQueue
    );

    let spec = ConsumerSpec { queue: name.clone(), auto_ack: true, ..ConsumerSpec::default() };
    let consumer = channel.consume(&own, spec).await.unwrap();
    assert_eq!(b.admin().declare_passively(&ctx(), &name).await.unwrap().consumers, 1);
    pair.b.send(&name, &["reply"]).await;
    let ChannelEvent::Delivery(_, delivery) = within("a reply", channel.next_event()).await else { panic!() };
    assert_eq!(delivery.record.value.unwrap(), "reply");
    let if_unused = DeleteConditions { if_empty: false, if_unused: true };
    assert_eq!(subcode(a.admin().delete_queue_if(&own, &name, if_unused).await), "QUEUE_IN_USE");

    channel.cancel(consumer, own.deadline).await.unwrap();
    assert_eq!(refusal(b.admin().declare_passively(&ctx(), &name).await).0, ErrorCode::UnknownQueue);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_temporary_queue_refuses_messages_until_some_leave() {
    let pair = Pair::start().await;
    let (a, b) = (&pair.a, &pair.b);
    a.declare(transient(DeclaredName::Given("full".to_owned()))).await.unwrap();
    // With 128 MiB, the messages of one temporary queue take up to 36 MiB.
    let large = || OutgoingMessage { body: vec![0; 1 << 20].into(), ..OutgoingMessage::default() };
    let mut sent = b.core.queues().sends().send_messages(&ctx(), "full", vec![large(); 36]).await.unwrap();
    assert_eq!(subcode(sent.pop().unwrap()), "QUEUE_FULL");
    assert!(sent.iter().all(Result::is_ok), "{sent:?}");
    assert_eq!(
        subcode(a.core.queues().sends().send_messages(&ctx(), "full", vec![large()]).await),
        "QUEUE_FULL"
    );

    a.settle("full", &a.next("full").await, Settlement::Acknowledge).await.unwrap();
    b.send_all("full", vec![large()]).await;
    assert_eq!(b.core.queues().admin().purge_queue(&ctx(), "full").await, Ok(35));
    assert_eq!(b.send_all("full", vec![large(); 4]).await.len(), 4);
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_temporary_queue_moves_its_dead_letters_to_a_stored_one() {
    let pair = Pair::start().await;
    pair.b.create("dead", &[]).await;
    let settings = [LONG, (keys::DEAD_LETTER_TOPIC, "dead")].into_iter().collect();
    let declaration = QueueDeclaration { settings, ..transient(DeclaredName::Given("work".to_owned())) };
    pair.a.declare(declaration).await.unwrap();
    pair.b.send("work", &["bad"]).await;
    let message = pair.b.next("work").await;
    pair.b.settle("work", &message, Settlement::Reject { error: None }).await.unwrap();
    let dead = pair.a.next("dead").await;
    assert_eq!((dead.id, dead.dead_letter.unwrap().queue), (message.id, "work".to_owned()));
    pair.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_declaration_waits_for_the_session_of_an_unreachable_broker() {
    let Pair { cluster, a, b } = Pair::start().await;
    let owner = a.core.queues().temporary().new_owner();
    a.core.queues().admin().declare_queue(&ctx_of(&owner), exclusive("mine")).await.unwrap();
    b.send("mine", &["lost"]).await;
    a.kill().await;

    let successor = b.core.queues().temporary().new_owner();
    let state = b.core.queues().admin().declare_queue(&ctx_of(&successor), exclusive("mine")).await.unwrap();
    assert_eq!((state.created, state.ready()), (true, 0));
    b.kill().await;
    cluster.stop().await;
}
