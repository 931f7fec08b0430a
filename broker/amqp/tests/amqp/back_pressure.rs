//! Publishers without confirms wait instead of losing messages, and whatever is dropped is counted.

use std::thread;

use tidemill_amqp_wire::{Properties, Table, methods::*};

use crate::{client::*, harness::*};

/// So many messages of [`large`] exceed the memory of a temporary queue and of a publisher.
const TOO_MANY: usize = 500;

fn large(number: usize) -> String {
    format!("{number:04}{}", " ".repeat(100_000))
}

fn temporary(name: &str, arguments: Table) -> QueueDeclare {
    QueueDeclare { durable: false, auto_delete: true, ..queue_with(name, arguments) }
}

fn subscribe(node: &Node, queue: &str) -> Client {
    let mut client = node.connect();
    client.ok(BasicConsume { no_ack: true, ..consumer(queue) });
    client
}

fn expect_large(client: &mut Client) {
    for number in 0..TOO_MANY {
        assert_eq!(&client.next_content().1.body[..4], format!("{number:04}").as_bytes());
    }
}

/// Returns once the broker has handled all that the client has published.
fn finish(client: &mut Client) {
    client.send(prefetch(0));
    loop {
        match client.next().as_str() {
            "basic.qos-ok" => return,
            other => assert!(other.ends_with("blocked"), "{other}"),
        }
    }
}

/// The accepted messages of a queue, and those that it had no room for.
fn counts(cluster: &Cluster, node: &Node, queue: &str) -> (u64, u64) {
    let accounts = cluster.run(node.core.queues().admin().queue_state(&node.ctx, queue)).unwrap().accounts;
    assert_eq!(accounts.stats.dropped, accounts.overflowed);
    (accounts.accepted(), accounts.overflowed)
}

/// Queues with each kind of limit, overflow and storage. Ten messages of ten bytes fit.
fn limited_queues() -> Vec<QueueDeclare> {
    let mut all = Vec::new();
    for overflow in ["reject-publish", "drop-head", "reject-publish-dlx"] {
        for (limit, value) in [("x-max-length", 10), ("x-max-length-bytes", 100)] {
            let arguments = Table::default()
                .with(limit, value)
                .with("x-overflow", overflow)
                .with("x-dead-letter-exchange", "amq.fanout");
            all.push(queue_with(&format!("stored-{overflow}-{limit}"), arguments.clone()));
            all.push(temporary(&format!("temporary-{overflow}-{limit}"), arguments));
        }
    }
    all
}

#[test]
fn a_length_limit_counts_only_messages_that_no_consumer_has_room_for() {
    let (cluster, a) = start();
    let b = cluster.broker("b");
    let bodies: Vec<String> = (0..1_300).map(|number| format!("{number:010}")).collect();
    let bodies: Vec<&str> = bodies.iter().map(String::as_str).collect();
    for declaration in limited_queues() {
        let (name, mut worker, mut publisher) = (declaration.queue.clone(), a.connect(), b.connect());
        worker.ok(declaration);
        // That is more than a consumer's window.
        worker.ok(prefetch(1_200));
        worker.ok(consumer(&name));
        publisher.fill(&name, &bodies);
        for body in &bodies[..1_200] {
            assert_eq!(worker.next_content().1.body, body.as_bytes(), "{name}");
        }
        finish(&mut publisher);
        eventually(&name, || publisher.count(&name) == 10);
    }
}

#[test]
fn a_queue_counts_what_it_refuses_unless_the_publisher_is_told() {
    let (cluster, a) = start();
    let b = cluster.broker("b");
    let arguments = Table::default().with("x-max-length", 2).with("x-overflow", "reject-publish");
    for declaration in [queue_with("stored", arguments.clone()), temporary("temporary", arguments)] {
        let name = declaration.queue.clone();
        a.connect().ok(declaration);
        let mut client = b.connect();
        client.fill(&name, &["1", "2", "3", "4", "5"]);
        client.ok(ConfirmSelect::default());
        client.fill(&name, &["6"]);
        assert_eq!(client.confirms(0, 1), ["nack"]);
        assert_eq!(counts(&cluster, &a, &name), (5, 3));
        assert_eq!(client.drain(&name), "1 2");
    }
    assert_eq!(b.metric(&["routed_dropped"]), "6");
}

#[test]
fn a_full_temporary_queue_blocks_its_publisher_until_a_consumer_arrives() {
    let (cluster, a) = start();
    let b = cluster.broker("b");
    a.connect().ok(temporary("q", Table::default()));
    let mut publisher = b.connect();
    let publishing = thread::spawn(move || {
        (0..TOO_MANY).for_each(|number| publisher.publish(to("", "q"), &large(number)));
        finish(&mut publisher);
    });
    eventually("the publisher is blocked", || b.metric(&["publishers_blocked"]) == "1");
    // This publisher is told, so it waits only until the queue counts as unread.
    let mut told = a.connect();
    told.ok(ConfirmSelect::default());
    told.publish(to("", "q"), &large(0));
    assert_eq!(told.confirms(0, 1).last().unwrap(), "nack");
    expect_large(&mut subscribe(&a, "q"));
    publishing.join().unwrap();
}

#[test]
fn blocked_publishers_leave_memory_for_the_others() {
    const BLOCKED: usize = 8;
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.ok(temporary("unread", Table::default()));
    client.ok(queue("q"));
    let publish = |mut publisher: Client| {
        thread::spawn(move || {
            (0..100).for_each(|number| publisher.publish(to("", "unread"), &large(number)));
            finish(&mut publisher);
        })
    };
    (0..360).for_each(|number| client.publish(to("", "unread"), &large(number)));
    finish(&mut client);
    let publishers: Vec<_> = (0..BLOCKED).map(|_| publish(node.connect())).collect();
    eventually("all are blocked", || node.metric(&["publishers_blocked"]) == BLOCKED.to_string());
    (0..20).for_each(|number| client.publish(to("", "q"), &large(number)));
    finish(&mut client);
    assert_eq!(client.count("q"), 20);
    client.ok(QueueDelete { queue: "unread".to_owned(), ..QueueDelete::default() });
    publishers.into_iter().for_each(|publisher| publisher.join().unwrap());
}

#[test]
fn a_queue_that_nobody_reads_stops_neither_other_subscribers_nor_replies() {
    let (cluster, node) = start();
    let mut publisher = node.connect();
    for name in ["unread", "read"] {
        publisher.ok(temporary(name, Table::default()));
        publisher.ok(binding("amq.fanout", name, ""));
    }
    let mut subscriber = subscribe(&node, "read");
    let reading = thread::spawn(move || expect_large(&mut subscriber));
    (0..TOO_MANY).for_each(|number| publisher.publish(to("amq.fanout", ""), &large(number)));
    finish(&mut publisher);
    reading.join().unwrap();
    let (accepted, dropped) = counts(&cluster, &node, "unread");
    assert!(accepted == TOO_MANY as u64 && dropped > 0, "{accepted} {dropped}");

    let mut server = node.connect();
    let reply = Properties { correlation_id: Some("1".into()), ..Properties::default() };
    server.publish_with(to("", "unread"), &reply, &large(0));
    finish(&mut server);
    assert_eq!(counts(&cluster, &node, "unread"), (accepted + 1, dropped + 1));
}

#[test]
fn dead_letters_wait_for_room_in_a_temporary_queue() {
    let (cluster, node) = start();
    let mut client = node.connect();
    client.ok(temporary("dead", Table::default()));
    let arguments = Table::default()
        .with("x-message-ttl", 0)
        .with("x-dead-letter-exchange", "")
        .with("x-dead-letter-routing-key", "dead");
    client.ok(queue_with("q", arguments));
    (0..TOO_MANY).for_each(|number| client.publish(to("", "q"), &large(number)));
    finish(&mut client);
    let mut told = node.connect();
    told.ok(ConfirmSelect::default());
    // It fills the queue, if the dead letters have not, and is refused once nothing has left for a while.
    let mut sent = 0;
    eventually("the queue counts as unread", || {
        told.publish(to("", "dead"), &large(9_999));
        sent += 1;
        told.confirms(sent - 1, sent).last().unwrap() == "nack"
    });
    let mut subscriber = subscribe(&node, "dead");
    let numbers = std::iter::repeat_with(|| subscriber.next_content().1.body.slice(..4));
    let letters = numbers.filter(|number| number != "9999").take(TOO_MANY);
    assert!(letters.eq((0..TOO_MANY).map(|number| format!("{number:04}"))));
    assert_eq!(counts(&cluster, &node, "dead").1, 0);
}

#[test]
fn a_publisher_without_confirms_waits_while_its_destination_is_unavailable() {
    let (mut cluster, node) = start();
    let mut client = node.connect();
    client.ok(queue("q"));
    client.fill("q", &["before"]);
    assert_eq!(client.count("q"), 1);
    cluster.stop_bookie();
    client.fill("q", &["during"]);
    assert_eq!(client.next(), "connection.blocked");
    client.fill("q", &["after"]);
    cluster.restart_bookie();
    finish(&mut client);
    assert_eq!(client.drain("q"), "before during after");
}
