//! The least grants are enough through either broker, and reach nothing that belongs to others.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tidemill_e2e::security::{SecureCluster, with_token};
use tidemill_proto::v1::{
    self, admin_client::AdminClient, control_client::ControlClient, groups_client::GroupsClient,
    messages_client::MessagesClient, metadata_client::MetadataClient, queues_client::QueuesClient,
    transactions_client::TransactionsClient, users_client::UsersClient,
};
use tidemill_runtime::net::{self, Dialer};
use tonic::{Code, Status, transport::Channel};

/// Only a hang takes this long.
const LIMIT: Duration = Duration::from_secs(60);

/// A connection to each of two brokers.
pub(super) async fn brokers(secure: &SecureCluster) -> Result<[Channel; 2]> {
    let second = net::endpoint(&format!("127.0.0.1:{}", secure.cluster.port("broker-1")?))?;
    Ok([secure.channel().await?, Dialer::with_tls(&secure.tls())?.connect(&second).await?])
}

/// One record for the topic `orders`.
pub(super) fn publish() -> v1::PublishRequest {
    let records = vec![v1::Record { value: Some("value".into()), ..Default::default() }];
    v1::PublishRequest { topic: "orders".into(), records, ..Default::default() }
}

/// Reads the topic `orders`.
pub(super) fn consume(group: &str) -> v1::ConsumeRequest {
    v1::ConsumeRequest { topics: vec!["orders".into()], group: group.into(), ..Default::default() }
}

/// A cluster with the topics `secrets` and `orders`.
async fn start() -> Result<(SecureCluster, [Channel; 2])> {
    let secure = SecureCluster::small(2, &[])?;
    let brokers = brokers(&secure).await?;
    for name in ["secrets", "orders"] {
        let topic = v1::CreateTopicRequest { name: name.into(), partitions: 1, ..Default::default() };
        AdminClient::new(brokers[0].clone()).create_topic(with_token(&secure.admin, topic)?).await?;
    }
    Ok((secure, brokers))
}

#[track_caller]
fn assert_denied<T>(result: Result<T, Status>, why: &str) {
    let status = result.map(drop).unwrap_err();
    assert!(status.code() == Code::PermissionDenied && status.message().contains(why), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_flow_until_access_is_revoked() -> Result<()> {
    let (secure, brokers) = start().await?;
    let mut clients = brokers.clone().map(MessagesClient::new);
    let first = secure.user("first", &["write:topic:orders"]).await?;
    let writer = secure.user("writer", &["write:topic:orders"]).await?;
    for client in &mut clients {
        assert_eq!(client.publish(with_token(&first, publish())?).await?.into_inner().failed, 0);
    }
    let mut users = UsersClient::new(brokers[0].clone());
    let delete = |name: &str| {
        with_token(&secure.admin, v1::DeleteUserRequest { name: name.into(), ..Default::default() })
    };
    users.delete_user(delete("first")?).await?;

    let other = secure.user("other", &["read:topic:orders", "read:group:*"]).await?;
    for (name, broker) in [("deleted", 1), ("rotated", 1), ("narrowed", 1), ("local", 0)] {
        let reader = secure.user(name, &["read:topic:orders", &format!("read:group:{name}")]).await?;
        let mut stream = clients[broker].consume(with_token(&reader, consume(name))?).await?.into_inner();
        let commit = v1::CommitRequest { token: stream.message().await?.context("no records")?.token };
        let client = &mut clients[1 - broker];
        assert_denied(client.commit(with_token(&other, commit.clone())?).await, "issued to another user");
        assert_eq!(client.commit(with_token(&reader, commit)?).await?.into_inner().refused, []);
        match name {
            "rotated" => drop(secure.user(name, &["read:topic:orders", "read:group:rotated"]).await?),
            "narrowed" => {
                let user = v1::User {
                    name: name.into(),
                    grants: vec!["read:group:narrowed".into()],
                    ..Default::default()
                };
                users
                    .apply_user(with_token(
                        &secure.admin,
                        v1::ApplyUserRequest { user: Some(user), ..Default::default() },
                    )?)
                    .await?;
            }
            _ => drop(users.delete_user(delete(name)?).await?),
        }
        let end = async {
            while stream.message().await?.is_some() {}
            Ok::<(), Status>(())
        };
        let status = tokio::time::timeout(LIMIT, end).await?.unwrap_err();
        assert!(
            status.message().contains("authenticate again")
                || status.message().contains("no longer exists")
                || status.code() == Code::PermissionDenied,
            "{name}: {status}"
        );
    }

    // Both brokers have seen the first writer's deletion. The lanes that it opened still serve others.
    for client in &mut clients {
        for atomic in [false, true] {
            let request = v1::PublishRequest { atomic, ..publish() };
            assert_eq!(client.publish(with_token(&writer, request)?).await?.into_inner().failed, 0);
        }
    }
    secure.cli(&writer, &["produce", "orders"], b"from the CLI\n")?.ok()?;
    let read =
        secure.cli(&other, &["consume", "orders", "--group=cli", "--from=earliest", "--max=7"], b"")?.ok()?;
    assert!(read.stdout.contains("from the CLI"), "{}", read.stdout);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_reaches_only_granted_topics() -> Result<()> {
    let (secure, brokers) = start().await?;
    let mut clients = brokers.map(QueuesClient::new);
    let manager = secure.user("manager", &["manage:queue:jobs*"]).await?;
    let sender = secure.user("sender", &["write:queue:jobs"]).await?;
    let worker = secure.user("worker", &["read:queue:jobs"]).await?;
    let other = secure.user("other", &["read:queue:jobs*"]).await?;
    let create = |key: &str, topic: &str| {
        let settings = [(key.to_owned(), topic.to_owned())].into();
        with_token(&manager, v1::CreateQueueRequest { name: "jobs".into(), settings, ..Default::default() })
    };
    assert_denied(clients[0].create_queue(create("queue.topics", "secrets")?).await, "read:topic:secrets");
    assert_denied(
        clients[0].create_queue(create("queue.dead.letter.topic", "secrets")?).await,
        "write:topic:secrets",
    );
    clients[0].create_queue(create("queue.dead.letter.topic", "jobs-dead")?).await?;

    let receive =
        |queue: &str| v1::ReceiveRequest { queue: queue.into(), wait_ms: 20_000, ..Default::default() };
    for (near, far) in [(0, 1), (1, 0)] {
        let messages = vec![v1::OutgoingMessage { body: "job".into(), ..Default::default() }];
        clients[near]
            .send(with_token(&sender, v1::SendRequest { queue: "jobs".into(), messages, publisher: None })?)
            .await?;
        let received = clients[near].receive(with_token(&worker, receive("jobs"))?).await?.into_inner();
        let receipts = vec![received.messages[0].receipt.clone()];
        let reject = v1::RejectRequest { queue: "jobs".into(), receipts, ..Default::default() };
        let refused = clients[far].reject(with_token(&other, reject.clone())?).await?.into_inner().refused;
        assert!(
            refused[0].error.as_ref().is_some_and(|e| e.message.contains("that this user has received")),
            "{refused:?}"
        );
        assert_eq!(clients[far].reject(with_token(&worker, reject)?).await?.into_inner().refused, []);
        let dead = clients[near].receive(with_token(&other, receive("jobs-dead"))?).await?.into_inner();
        assert_eq!(dead.messages[0].body, "job");
        let receipts = vec![dead.messages[0].receipt.clone()];
        let release = v1::ReleaseRequest {
            queue: "jobs-dead".into(),
            receipts,
            delay_ms: Some(0),
            ..Default::default()
        };
        clients[near].release(with_token(&other, release)?).await?;
    }

    let janitor = secure.user("janitor", &["manage:queue:jobs-dead"]).await?;
    let redrive = v1::RedriveQueueRequest { name: "jobs-dead".into(), ..Default::default() };
    assert_denied(
        clients[0].redrive_queue(with_token(&janitor, redrive.clone())?).await,
        "write:topic for the destination of a message of queue jobs-dead",
    );
    assert!(clients[1].redrive_queue(with_token(&manager, redrive)?).await?.into_inner().moved > 0);
    Ok(())
}

fn queue(name: &str, settings: &[(&str, &str)]) -> v1::CreateQueueRequest {
    let settings = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    v1::CreateQueueRequest { name: name.into(), settings, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_queue_of_a_reader_has_no_effect_on_the_topic() -> Result<()> {
    let (secure, [broker, _]) = start().await?;
    let (mut queues, mut admin) = (QueuesClient::new(broker.clone()), AdminClient::new(broker.clone()));
    let reader = secure.user("reader", &["manage:group:own-*", "read:topic:orders"]).await?;
    let on_orders = [("queue.topics", "orders")];
    let fifo = v1::CreateQueueRequest { fifo: true, ..queue("own-early", &on_orders) };
    queues.create_queue(with_token(&reader, fifo)?).await?;

    // Another FIFO queue would keep the topic from growing.
    let config = [("delete.on.ack".to_owned(), "true".to_owned())].into();
    let change = v1::AlterTopicRequest { name: "orders".into(), partitions: 2, config };
    admin.alter_topic(with_token(&secure.admin, change)?).await?;
    let late = queues.create_queue(with_token(&reader, queue("own-late", &on_orders))?).await;
    assert_denied(late, "manage:topic:orders");

    // Another queue would keep the topic from being deleted with its own.
    queues.create_queue(with_token(&secure.admin, queue("orders", &[]))?).await?;
    queues.delete_queue(with_token(&secure.admin, v1::DeleteQueueRequest { name: "orders".into() })?).await?;
    let all = with_token(&secure.admin, v1::DescribeRequest::default())?;
    let topics = MetadataClient::new(broker).describe(all).await?.into_inner().topics;
    assert_eq!(topics.iter().map(|topic| topic.name.as_str()).collect::<Vec<_>>(), ["secrets"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_description_or_denial_of_a_queue_names_another_topic() -> Result<()> {
    let (secure, [broker, _]) = start().await?;
    let (mut queues, mut groups) = (QueuesClient::new(broker.clone()), GroupsClient::new(broker));
    let mixed =
        queue("mixed", &[("queue.topics", "secrets,orders"), ("queue.dead.letter.topic", "secrets-dead")]);
    queues.create_queue(with_token(&secure.admin, mixed)?).await?;
    let user = secure.user("shop", &["all:group:mixed", "all:topic:orders"]).await?;

    let describe = with_token(&user, v1::DescribeQueueRequest { name: "mixed".into() })?;
    let described = queues.describe_queue(describe).await?.into_inner();
    assert_eq!((described.topics, described.dead_letter_topic), (vec!["orders".to_owned()], String::new()));
    assert_eq!(described.settings, [("queue.topics".to_owned(), "orders".to_owned())].into());
    let listed = queues.list_queues(with_token(&user, v1::ListQueuesRequest {})?).await?.into_inner().queues;
    assert_eq!(listed.iter().map(|queue| &queue.settings).collect::<Vec<_>>(), [&described.settings]);
    let get = with_token(&user, v1::GetGroupConfigRequest { group: "mixed".into() })?;
    let config = groups.get_group_config(get).await?.into_inner().config.context("no configuration")?;
    assert_eq!(config.settings, described.settings);

    let unnamed = "for a topic of group mixed";
    let write_back = v1::ConfigureGroupRequest { group: "mixed".into(), config: Some(config), version: None };
    assert_denied(groups.configure_group(with_token(&user, write_back)?).await, unnamed);
    let receive = v1::ReceiveRequest { queue: "mixed".into(), ..Default::default() };
    assert_denied(queues.receive(with_token(&user, receive)?).await, unnamed);
    let send = v1::SendRequest {
        queue: "mixed".into(),
        messages: vec![v1::OutgoingMessage::default()],
        publisher: None,
    };
    assert_denied(queues.send(with_token(&user, send)?).await, unnamed);
    assert_denied(
        queues
            .purge_queue(with_token(
                &user,
                v1::PurgeQueueRequest { name: "mixed".into(), dead_letters: false },
            )?)
            .await,
        unnamed,
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_grants_of_a_queue_decide_about_its_own_dead_letters() -> Result<()> {
    let (secure, brokers) = start().await?;
    let owner = secure.user("owner", &["all:queue:jobs"]).await?;
    let other = secure.user("other", &["all:queue:__*", "describe:queue:jobs"]).await?;
    QueuesClient::new(brokers[0].clone()).create_queue(with_token(&owner, queue("jobs", &[]))?).await?;
    for broker in brokers {
        let mut queues = QueuesClient::new(broker);
        let messages = vec![v1::OutgoingMessage::default()];
        queues
            .send(with_token(&owner, v1::SendRequest { queue: "jobs".into(), messages, publisher: None })?)
            .await?;
        let receive = v1::ReceiveRequest { queue: "jobs".into(), wait_ms: 20_000, ..Default::default() };
        let receipts =
            vec![queues.receive(with_token(&owner, receive)?).await?.into_inner().messages.remove(0).receipt];
        queues
            .reject(with_token(
                &owner,
                v1::RejectRequest { queue: "jobs".into(), receipts, ..Default::default() },
            )?)
            .await?;

        let peek = v1::PeekMessagesRequest { queue: "jobs".into(), dead_letters: true, ..Default::default() };
        let start = Instant::now();
        while queues.peek_messages(with_token(&owner, peek.clone())?).await?.into_inner().messages.is_empty()
        {
            ensure!(start.elapsed() < Duration::from_secs(60), "the message has not become a dead letter");
        }
        assert_denied(queues.peek_messages(with_token(&other, peek)?).await, "read:queue:jobs");
        let by_name = v1::PeekMessagesRequest { queue: "__dead-letters.jobs".into(), ..Default::default() };
        assert_denied(queues.peek_messages(with_token(&other, by_name)?).await, "__dead-letters.jobs");

        let redrive =
            v1::RedriveQueueRequest { name: "jobs".into(), dead_letters: true, ..Default::default() };
        assert_denied(queues.redrive_queue(with_token(&other, redrive.clone())?).await, "manage:queue:jobs");
        assert_eq!(queues.redrive_queue(with_token(&owner, redrive)?).await?.into_inner().moved, 1);
        let purge = v1::PurgeQueueRequest { name: "jobs".into(), dead_letters: true };
        assert_eq!(queues.purge_queue(with_token(&owner, purge)?).await?.into_inner().purged, 0);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_and_lists_keep_users_apart() -> Result<()> {
    let (secure, brokers) = start().await?;
    let alice =
        secure.user("alice", &["read,write:topic:orders", "write:transaction:a", "read:group:g"]).await?;
    let bob = secure.user("bob", &["write:topic:orders", "write:transaction:b"]).await?;
    let mut transactions = TransactionsClient::new(brokers[1].clone());
    let init = v1::InitTransactionsRequest { transactional_id: "a".into(), timeout_ms: 0 };
    let mut transaction =
        transactions.init_transactions(with_token(&alice, init)?).await?.into_inner().transaction;
    for broker in &brokers {
        let mut messages = MessagesClient::new(broker.clone());
        let request = v1::PublishRequest { transaction, ..publish() };
        transaction = messages.publish(with_token(&alice, request)?).await?.into_inner().transaction;
        let borrowed = transaction.clone().map(|t| v1::Transaction { transactional_id: "b".into(), ..t });
        let request = v1::PublishRequest { transaction: borrowed, ..publish() };
        assert_denied(messages.publish(with_token(&bob, request)?).await, "the transactional id of producer");
    }
    let commit = v1::CommitTransactionRequest { transaction, ..Default::default() };
    transactions.commit_transaction(with_token(&alice, commit)?).await?;

    // A page can be empty, and the next one still follows.
    let (mut control, mut after, mut names) = (ControlClient::new(brokers[1].clone()), 0, Vec::new());
    loop {
        let request = v1::ListTopicsRequest { after, limit: 1, ..Default::default() };
        let page = control.list_topics(with_token(&bob, request)?).await?.into_inner();
        names.extend(page.topics.into_iter().map(|topic| topic.name));
        after = page.next_after;
        if after == 0 {
            break;
        }
    }
    assert_eq!(names, ["orders"]);

    let subscription = Some(v1::Subscription { topics: Vec::new(), pattern: ".*".into() });
    let join_and_describe = async || -> Result<v1::DescribeGroupResponse> {
        let find = with_token(&alice, v1::FindCoordinatorRequest { group: "g".into() })?;
        let found = GroupsClient::new(brokers[0].clone()).find_coordinator(find).await?.into_inner();
        let mut groups = GroupsClient::new(brokers[usize::from(found.name == "broker-1")].clone());
        let join = v1::JoinGroupRequest {
            group: "g".into(),
            subscription: subscription.clone(),
            ..Default::default()
        };
        groups.join_group(with_token(&alice, join)?).await?;
        let describe = with_token(&secure.admin, v1::DescribeGroupRequest { group: "g".into() })?;
        Ok(groups.describe_group(describe).await?.into_inner())
    };
    // The group's partition may have no owner yet, or be moving to the other broker.
    let deadline = Instant::now() + LIMIT;
    let member = loop {
        match join_and_describe().await {
            Ok(mut group) => break group.members.remove(0),
            Err(error) => {
                let code = error.downcast_ref::<Status>().map(Status::code);
                let is_moving = matches!(code, Some(Code::Unavailable | Code::FailedPrecondition));
                ensure!(is_moving && Instant::now() < deadline, error);
            }
        }
    };
    assert_eq!(member.subscription, subscription);
    assert_eq!(member.target.iter().map(|p| &p.topic).collect::<Vec<_>>(), ["orders"]);

    // A stream that fetched from `secrets` would end with a denial.
    let carol = secure.user("carol", &["read:topic:orders", "read:group:c*"]).await?;
    for (i, broker) in brokers.iter().enumerate() {
        for group in [String::new(), format!("c{i}")] {
            let request = v1::ConsumeRequest { pattern: ".*".into(), group, ..Default::default() };
            let mut messages = MessagesClient::new(broker.clone());
            let mut stream = messages.consume(with_token(&carol, request)?).await?.into_inner();
            assert_eq!(stream.message().await?.context("no records")?.records[0].topic, "orders");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_is_enough_to_repeat_the_declaration_of_a_group() -> Result<()> {
    let secure = SecureCluster::small(1, &[])?;
    let app = secure.user("app", &["describe:group:billing"]).await?;
    let mut groups = GroupsClient::new(secure.channel().await?);
    let mut declare = async |token: &str, uid: &str| -> Result<Result<bool, Status>> {
        let claim = Some(v1::GroupClaim { uid: uid.into(), owner: "billing".into() });
        let request = v1::DeclareGroupRequest { group: "billing".into(), claim, ..Default::default() };
        let began = Instant::now();
        loop {
            match groups.declare_group(with_token(token, request.clone())?).await {
                // The coordinator is still loading.
                Err(status) if status.code() == Code::Unavailable && began.elapsed() < LIMIT => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                result => return Ok(result.map(|response| response.get_ref().changed)),
            }
        }
    };
    assert_denied(declare(&app, "first").await?, "manage:group:billing");
    assert!(declare(&secure.admin, "first").await??);
    assert!(!declare(&app, "first").await??);
    assert_denied(declare(&app, "second").await?, "manage:group:billing");
    Ok(())
}
