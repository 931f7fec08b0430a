//! Confirms, returns, transactions and flow control.

use std::net::Shutdown;

use tidemill_amqp_wire::{FRAME_MIN, Method, Properties, Table, Value, methods::*};

use crate::{client::*, harness::*};

fn limited(name: &str, length: i32) -> QueueDeclare {
    queue_with(name, Table::default().with("x-max-length", length).with("x-overflow", "reject-publish"))
}

#[test]
fn all_confirms_take_one_path_and_a_return_precedes_its_confirm() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.ok(queue("stored"));
    client.ok(limited("full", 0));
    client.ok(QueueDeclare { exclusive: true, ..queue("temporary") });
    client.fill("stored", &["before"]);
    client.ok(ConfirmSelect::default());
    // The later outcomes are known first.
    client.fill("stored", &["1"]);
    client.fill("temporary", &["2"]);
    client.publish(to("amq.direct", "none"), "3");
    client.publish(BasicPublish { mandatory: true, ..to("amq.direct", "none") }, "4");
    client.fill("full", &["5"]);
    client.publish(BasicPublish { mandatory: true, ..to("", "missing") }, "6");
    client.publish(BasicPublish { mandatory: true, ..to("", "stored") }, "7");
    assert_eq!(
        client.confirms(0, 7),
        ["ack", "ack", "ack", "return 312 NO_ROUTE 4", "ack", "nack", "return 312 NO_ROUTE 6", "ack", "ack"]
    );
    assert_eq!(client.drain("stored"), "before 1 7");
    assert_eq!(
        [node.metric(&["amqp_returned_messages"]), node.metric(&["amqp_nacked_messages"])],
        ["2", "1"]
    );

    client.fill("stored", &["8"]);
    client.publish(to("missing", ""), "9");
    assert_eq!(client.reopen(), "channel 404 basic.publish: NOT_FOUND - no exchange 'missing' in vhost '/'");
    assert_eq!(client.confirms(7, 8), ["ack"], "the earlier confirm comes before the close");

    // Without confirms, a full queue drops the message and the channel stays open.
    client.fill("full", &["dropped"]);
    assert_eq!(client.count("full"), 0);
}

#[test]
fn complete_publishes_are_stored_in_order_even_if_the_socket_closes() {
    let (cluster, a) = start();
    let b = cluster.broker("b");
    let (mut reader, mut writer) = (a.connect(), b.connect());
    reader.ok(queue("q"));
    let bodies: Vec<String> = (1..=2_000).map(|i| i.to_string()).collect();
    writer.fill("q", &bodies.iter().map(String::as_str).collect::<Vec<_>>());
    writer.send(to("", "q"));
    writer.write(|out| out.header(1, 10, &Properties::default()));
    writer.socket.shutdown(Shutdown::Write).unwrap();
    assert_eq!(writer.frame(), None);

    reader.ok(BasicConsume { no_ack: true, ..consumer("q") });
    for body in &bodies {
        assert_eq!(reader.next(), format!("{body} {body}"));
    }
    reader.ok(ChannelClose::default());
    reader.open(1);
    assert!(reader.has_nothing_pushed());
    assert_eq!(reader.count("q"), 0, "written deliveries are acknowledged, and half a message is not stored");
}

#[test]
fn a_large_message_keeps_its_body_and_properties_with_the_smallest_frames() {
    let (_cluster, node) = start();
    let mut client =
        Client::connect_with(node.address, "/", ConnectionTuneOk { frame_max: FRAME_MIN, ..LIMITS });
    client.ok(queue("q"));
    client.ok(exchange("Orders:Paid", "fanout"));
    client.ok(binding("Orders:Paid", "q", ""));
    let headers =
        Table::default().with("list", vec![Value::F32(1.5), Value::Void]).with("tidemill-priority", "9");
    let properties =
        Properties { user_id: Some("guest".into()), delivery_mode: Some(2), ..with_headers(headers) };
    let body = "0123456789".repeat(200_000);
    client.publish_with(to("Orders:Paid", "k"), &properties, &body);
    client.ok(consumer("q"));
    let (Method::BasicDeliver(deliver), content) = client.next_content() else { panic!("not a delivery") };
    assert_eq!((deliver.exchange.as_str(), &deliver.routing_key[..]), ("Orders:Paid", &b"k"[..]));
    assert_eq!(content.properties, properties);
    assert!(content.body == body.as_bytes(), "the body has changed");

    client.publish_with(
        to("", "q"),
        &Properties { user_id: Some("admin".into()), ..Properties::default() },
        "m",
    );
    assert_eq!(
        client.reopen(),
        "channel 406 basic.publish: PRECONDITION_FAILED - user_id property set to 'admin' but authenticated user was 'guest'"
    );
}

#[test]
fn a_transaction_holds_publishes_and_settlements_until_its_commit() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.ok(queue("in"));
    client.ok(queue("out"));
    client.ok(limited("full", 0));
    client.fill("in", &["a", "b"]);
    assert_eq!(
        client.refusal(Method::TxCommit),
        "channel 406 tx.commit: PRECONDITION_FAILED - channel is not transactional"
    );
    client.ok(Method::TxSelect);
    assert_eq!([client.get("in"), client.get("in")], ["1 a", "2 b"]);
    client.fill("out", &["lost"]);
    client.send(BasicAck { delivery_tag: 2, multiple: true });
    client.ok(Method::TxRollback);
    client.fill("out", &["kept"]);
    client.send(ack(1));
    assert_eq!(client.count("out"), 0);
    client.ok(Method::TxCommit);
    assert_eq!(client.drain("out"), "kept");

    // A refused publish ends the transaction before anything is stored.
    client.fill("out", &["lost"]);
    client.send(ack(2));
    client.publish(to("missing", ""), "m");
    assert!(client.reopen().starts_with("channel 404 basic.publish"));
    assert_eq!([client.drain("out"), client.drain("in")], ["", "b"]);

    client.ok(Method::TxSelect);
    client.fill("full", &["m"]);
    assert!(
        client
            .refusal(Method::TxCommit)
            .starts_with("channel 406 tx.commit: PRECONDITION_FAILED - partial tx completion")
    );
    client.ok(Method::TxSelect);
    assert!(client.refusal(ConfirmSelect::default()).ends_with("cannot switch from tx to confirm mode"));
}

#[test]
fn a_publisher_is_blocked_while_memory_is_short() {
    let (_cluster, node) = start();
    let (mut holders, mut client) = ([node.connect(), node.connect()], node.connect());
    client.ok(queue("q"));
    client.ok(ConfirmSelect::default());
    // Four announced bodies take nearly all of the 32 MiB for requests.
    for holder in &mut holders {
        for channel in [2, 3] {
            holder.open(channel);
            holder.send(to("", "q"));
            holder.write(|out| out.header(channel, 8_300_000, &Properties::default()));
        }
        holder.open(4);
    }

    let body = "x".repeat(400_000);
    client.send(to("", "q"));
    client.write(|out| out.header(1, body.len() as u64, &Properties::default()));
    assert_eq!(client.next(), "connection.blocked");
    assert_eq!(node.metric(&["amqp_blocked_connections"]), "1");
    drop(holders);
    assert_eq!(client.next(), "connection.unblocked");
    for part in body.as_bytes().chunks(100_000) {
        client.write(|out| out.frame(&body_frame(1, part)));
    }
    assert_eq!(client.confirms(0, 1), ["ack"]);
    assert_eq!(client.count("q"), 1);
}

#[test]
fn a_direct_reply_reaches_its_requester_through_another_broker() {
    const REPLY_TO: &str = "amq.rabbitmq.reply-to";
    let (cluster, a) = start();
    let b = cluster.broker("b");
    let (mut requester, mut server) =
        (Client::connect(a.address, "shop"), Client::connect(b.address, "shop"));
    server.ok(QueueDeclare { exclusive: true, ..queue("rpc") });
    server.ok(consumer("rpc"));
    assert_eq!(requester.declare(passive(REPLY_TO)).consumer_count, 1);
    let request = Properties { reply_to: Some(REPLY_TO.into()), ..Properties::default() };
    requester.publish_with(to("", "rpc"), &request, "early");
    assert!(requester.reopen().ends_with("fast reply consumer does not exist"));
    assert!(requester.refusal(consumer(REPLY_TO)).ends_with("reply consumer cannot acknowledge"));

    requester.ok(BasicConsume { no_ack: true, ..consumer(REPLY_TO) });
    requester.publish_with(to("", "rpc"), &request, "ping");
    let address = String::from_utf8(server.next_content().1.properties.reply_to.unwrap().to_vec()).unwrap();
    assert!(address.starts_with("amq.rabbitmq.reply-to."), "{address}");
    assert_eq!(server.declare(passive(&address)).consumer_count, 1);
    server.fill(&address, &["pong"]);
    assert_eq!(requester.next(), "1 pong");

    requester.ok(BasicCancel { consumer_tag: REPLY_TO.to_owned(), no_wait: false });
    assert!(server.refusal(passive(&address)).starts_with("channel 404 queue.declare"));
}
