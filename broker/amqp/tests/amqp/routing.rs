//! Exchanges and bindings.

use std::collections::HashMap;

use tidemill_amqp_wire::{Method, Properties, Table, Value, methods::*};
use tidemill_broker_core::api::{
    OutgoingMessage,
    exchanges::{Binding, BindingQuery, Destination, ExchangeName, ExchangeSpec},
};
use tidemill_types::{Offset, TopicName, meta::Adoption};

use crate::{client::*, harness::*};

fn unbinding(binding: QueueBind) -> QueueUnbind {
    let QueueBind { queue, exchange, routing_key, arguments, .. } = binding;
    QueueUnbind { queue, exchange, routing_key, arguments }
}

#[test]
fn a_hash_matches_zero_words() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    for (name, pattern) in [("end", "a.#"), ("middle", "a.#.z"), ("all", "#"), ("star", "a.*")] {
        client.ok(queue(name));
        client.ok(binding("amq.topic", name, pattern));
    }
    for key in ["a", "a.z", "a.b.z", ""] {
        client.publish(to("amq.topic", key), &format!("[{key}]"));
    }
    assert_eq!(client.drain("end"), "[a] [a.z] [a.b.z]");
    assert_eq!(client.drain("middle"), "[a.z] [a.b.z]");
    assert_eq!(client.drain("all"), "[a] [a.z] [a.b.z] []");
    assert_eq!(client.drain("star"), "[a.z]");
}

#[test]
fn bcc_routes_and_is_removed_on_delivery() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.ok(exchange("x", "direct"));
    for name in ["to", "cc", "bcc"] {
        // With a dead-letter exchange, the queue stores the hidden keys.
        client.ok(queue_with(name, Table::default().with("x-dead-letter-exchange", "dead")));
        client.ok(binding("x", name, name));
    }
    let visible = Table::default().with("CC", vec![Value::from("cc")]);
    let sent = with_headers(visible.clone().with("BCC", vec![Value::from("bcc"), Value::from("to")]));
    for name in ["x", ""] {
        client.publish_with(to(name, "to"), &sent, "m");
    }
    for name in ["to", "cc", "bcc"] {
        let got: Vec<Properties> =
            client.take_all(name).into_iter().map(|content| content.properties).collect();
        assert_eq!(got, vec![with_headers(visible.clone()); 2], "{name}");
    }
}

#[test]
fn bindings_that_differ_only_in_arguments_are_distinct() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.ok(queue("q"));
    let with = |exchange: &str, value: Value| QueueBind {
        arguments: Table::default().with("n", value),
        ..binding(exchange, "q", "k")
    };
    let message = |n: i32| with_headers(Table::default().with("n", n));
    for name in ["amq.direct", "amq.headers"] {
        client.ok(with(name, Value::I32(1)));
        client.ok(with(name, Value::I32(2)));
        client.publish_with(to(name, "k"), &message(1), "both");
        client.ok(unbinding(with(name, Value::I64(1))));
        client.ok(unbinding(binding(name, "q", "k")));
        client.publish_with(to(name, "k"), &message(2), "second");
        client.ok(unbinding(with(name, Value::I32(2))));
        client.publish_with(to(name, "k"), &message(2), "none");
        assert_eq!(client.drain("q"), "both second", "{name}");
    }
}

#[test]
fn clients_repeat_their_declaration_after_the_alternate_is_changed() {
    let (cluster, node) = start();
    let mut client = node.connect();
    client.ok(exchange("spill", "fanout"));
    client.ok(queue("rest"));
    client.ok(binding("spill", "rest", ""));
    let with_alternate = |name: &str, alternate: &str| ExchangeDeclare {
        arguments: Table::default().with("alternate-exchange", alternate),
        ..exchange(name, "direct")
    };
    for declaration in [exchange("plain", "direct"), with_alternate("own", "first")] {
        client.ok(declaration.clone());
        let (exchanges, name) = (node.core.exchanges(), declaration.exchange.clone());
        let stored = exchanges.find_exchange(&node.ctx, &name).unwrap();
        let mut config = stored.config.clone();
        config.alternate = Some(ExchangeName::new("spill").unwrap());
        let spec = ExchangeSpec {
            name: stored.name.clone(),
            config,
            claim: None,
            adoption: Adoption::Fail,
            version: None,
        };
        cluster.run(exchanges.apply_exchange(&node.ctx, spec, false)).unwrap();
        client.ok(declaration);
        client.publish(to(&name, "key"), &name);
    }
    assert_eq!(client.drain("rest"), "plain own");
    let refusal = client.refusal(with_alternate("own", "other"));
    assert!(refusal.ends_with("received 'other' but current is 'first'"), "{refusal}");
}

#[test]
fn a_headers_exchange_passes_on_to_other_exchanges_and_to_its_alternate() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.ok(ExchangeDeclare {
        arguments: Table::default().with("alternate-exchange", "rest"),
        ..exchange("in", "headers")
    });
    for name in ["any", "rest"] {
        client.ok(ExchangeDeclare { internal: true, ..exchange(name, "fanout") });
        client.ok(queue(name));
        client.ok(binding(name, name, ""));
    }
    let arguments = Table::default().with("x-match", "any").with("paid", true).with("coupon", Value::Void);
    client.ok(ExchangeBind {
        destination: "any".to_owned(),
        source: "in".to_owned(),
        arguments,
        ..ExchangeBind::default()
    });
    for (name, value) in [("paid", Value::Bool(true)), ("paid", Value::Bool(false)), ("coupon", Value::I8(5))]
    {
        client.publish_with(to("in", ""), &with_headers(Table::default().with(name, value)), name);
    }
    assert_eq!([client.drain("any"), client.drain("rest")], ["paid coupon", "paid"]);

    client.publish(to("any", ""), "m");
    assert!(
        client.reopen().starts_with(
            "channel 403 basic.publish: ACCESS_REFUSED - cannot publish to the internal exchange"
        )
    );
    let invalid =
        QueueBind { arguments: Table::default().with("x-match", "some"), ..binding("in", "any", "") };
    assert!(
        client
            .refusal(invalid)
            .starts_with("channel 406 queue.bind: PRECONDITION_FAILED - invalid arg 'x-match'")
    );
}

#[test]
fn publishers_continue_while_many_bindings_are_deleted_and_churn_leaves_none() {
    const CHANNELS: u16 = 50;
    let (cluster, node) = start();
    let (mut admin, mut publisher) = (node.connect(), node.connect());
    for name in ["many", "kept"] {
        admin.ok(exchange(name, "topic"));
        admin.ok(queue(name));
    }
    admin.ok(binding("kept", "kept", "a.*"));
    for channel in 2..2 + CHANNELS {
        admin.open(channel);
    }
    // The channels bind at the same time, so their requests share the quorum's commands.
    let bindings = || {
        cluster
            .run(node.core.exchanges().list_bindings(&node.ctx, BindingQuery::default()))
            .unwrap()
            .bindings
            .len()
    };
    for channel in 2..2 + CHANNELS {
        admin.channel = channel;
        for i in 0..10 {
            admin.send(QueueBind { no_wait: true, ..binding("many", "many", &format!("a.{channel}.{i}.#")) });
        }
        let passing = binding("kept", "many", &format!("a.{channel}.#"));
        admin.send(QueueBind { no_wait: true, ..passing.clone() });
        admin.send(unbinding(passing));
    }
    for _ in 0..CHANNELS {
        assert_eq!(admin.next(), "queue.unbind-ok");
    }
    assert_eq!(bindings(), 501);

    publisher.ok(ConfirmSelect::default());
    admin.send(ExchangeDelete { exchange: "many".to_owned(), ..ExchangeDelete::default() });
    for sent in 0..20 {
        publisher.publish(to("kept", "a.2"), "m");
        assert_eq!(publisher.confirms(sent, sent + 1), ["ack"]);
    }
    assert_eq!(admin.next(), "exchange.delete-ok");
    assert_eq!((bindings(), publisher.count("kept"), publisher.count("many")), (1, 20, 0));
}

#[test]
fn other_protocols_read_what_is_published_and_write_what_is_consumed() {
    let (cluster, node) = start();
    let mut client = Client::connect(node.address, "shop");
    client.ok(exchange("orders", "fanout"));
    client.ok(queue("jobs"));
    let (core, ctx) = (&node.core, &node.ctx);
    cluster.run(core.admin().create_topic(ctx, "history", 1, &HashMap::new(), false)).unwrap();
    let to_topic = Binding::new(
        ExchangeName::new("shop--orders").unwrap(),
        Destination::Topic(TopicName::new("history").unwrap()),
    );
    cluster.run(core.exchanges().bind(ctx, to_topic, None)).unwrap();

    client.ok(ConfirmSelect::default());
    let properties = Properties {
        content_type: Some("text/plain".into()),
        ..with_headers(Table::default().with("n", 7_i32))
    };
    client.publish_with(to("orders", "eu.paid"), &properties, "body");
    assert_eq!(client.confirms(0, 1), ["ack"]);
    let (_, record) = cluster
        .run(core.reads().browse_records(ctx, "history", 0, Offset(0), 1 << 20))
        .unwrap()
        .records
        .remove(0);
    assert_eq!((record.key, record.value), (Some("eu.paid".into()), Some("body".into())));
    let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
    let headers: Vec<String> =
        record.headers.iter().map(|h| format!("{}={}", h.key, text(h.value.as_deref().unwrap()))).collect();
    assert_eq!(
        headers,
        ["amqp:content-type=text/plain", "amqp:type:n=int32", "n=7", "tidemill-exchange=shop--orders"]
    );

    let sent = vec![OutgoingMessage { body: "job".into(), ..OutgoingMessage::default() }];
    cluster.run(core.queues().sends().send_messages(ctx, "shop--jobs", sent)).unwrap().remove(0).unwrap();
    client.ok(consumer("jobs"));
    let (method, content) = client.next_content();
    let deliver = BasicDeliver {
        consumer_tag: "jobs".to_owned(),
        delivery_tag: 1,
        routing_key: "jobs".into(),
        ..BasicDeliver::default()
    };
    assert_eq!(
        (method, content.properties, content.body),
        (Method::from(deliver), Properties::default(), "job".into())
    );
}
