//! Clients that share the broker's memory, which is 128 MiB here.

use tidemill_amqp_wire::{Method, Properties, methods::*};

use crate::{client::*, harness::*};

const MIB: usize = 1 << 20;

fn used(node: &Node, pool: &str) -> usize {
    node.metric(&["tidemill_broker_memory_used_bytes", &format!("pool=\"{pool}\"")]).parse().unwrap()
}

/// Publishes 6 MiB on each of six channels, with their frames alternating, and waits for the confirms.
fn interleave(mut client: Client) {
    let (channels, piece) = (2..8, vec![b'x'; 64 << 10]);
    for channel in channels.clone() {
        client.open(channel);
        client.ok(ConfirmSelect::default());
    }
    client.write(|out| {
        for channel in channels.clone() {
            out.method(channel, &to("", "files").into());
            out.header(channel, 6 * MIB as u64, &Properties::default());
        }
    });
    for _ in 0..6 * MIB / piece.len() {
        client.write(|out| channels.clone().for_each(|channel| out.frame(&body_frame(channel, &piece))));
    }
    // On a slow machine, the wait for memory is long enough to be announced.
    let replies = std::iter::repeat_with(|| client.next()).filter(|reply| !reply.ends_with("blocked"));
    assert_eq!(replies.take(channels.len()).collect::<Vec<_>>(), ["basic.ack"; 6]);
}

#[test]
fn connections_that_interleave_more_than_the_memory_for_requests_all_finish() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.ok(queue("files"));
    let publishers = [node.connect(), node.connect()].map(|client| std::thread::spawn(|| interleave(client)));
    publishers.into_iter().for_each(|publisher| publisher.join().unwrap());
    assert_eq!(client.count("files"), 12);
    eventually("free memory", || used(&node, "requests") == 0);
}

#[test]
fn a_large_open_transaction_leaves_room_for_another() {
    let (_cluster, node) = start();
    let (mut bulk, mut other) = (node.connect(), node.connect());
    for client in [&mut bulk, &mut other] {
        client.ok(queue("q"));
        client.ok(Method::TxSelect);
    }
    let body = "x".repeat(MIB);
    bulk.fill("q", &[body.as_str(); 60]);
    assert_eq!(bulk.count("q"), 0);
    other.fill("q", &[&body]);
    other.ok(Method::TxCommit);

    // The limit is that of the connection, so a second transaction cannot wait for the first.
    bulk.open(2);
    bulk.ok(Method::TxSelect);
    bulk.fill("q", &[body.as_str(); 4]);
    assert!(bulk.reopen().contains("commit more often"));
    bulk.channel = 1;
    bulk.ok(Method::TxCommit);
    assert_eq!((other.count("q"), used(&node, "staged")), (61, 0));
}

#[test]
fn consumers_that_read_nothing_leave_memory_for_the_others_and_stay_connected() {
    let (_cluster, node) = start();
    let (mut publisher, body) = (node.connect(), "x".repeat(100_000));
    let mut frozen = Vec::new();
    // Each would buffer 2 MiB, which is more than the 32 MiB for responses in total.
    for n in 0..20 {
        let (name, mut client) = (format!("q{n}"), node.connect());
        publisher.ok(queue(&name));
        publisher.fill(&name, &[body.as_str(); 40]);
        assert_eq!(publisher.count(&name), 40);
        client.ok(consumer(&name));
        frozen.push(client);
    }
    let mut modest = node.connect();
    modest.ok(queue("modest"));
    publisher.fill("modest", &[body.as_str(); 20]);
    modest.ok(consumer("modest"));
    for (client, count) in std::iter::once((&mut modest, 20)).chain(frozen.iter_mut().map(|c| (c, 40))) {
        for tag in 1..=count {
            assert!(client.next() == format!("{tag} {body}"), "delivery {tag}");
        }
    }
    eventually("free memory", || used(&node, "responses") == 0);
}

#[test]
fn a_client_that_leaks_channels_is_refused_and_the_others_are_not() {
    let (_cluster, node) = start();
    let (mut leaking, mut modest) = (node.connect(), node.connect());
    let refusal = (2..=2_047).find_map(|channel| {
        leaking.channel = channel;
        Some(describe(&leaking.request(Method::ChannelOpen))).filter(|text| text != "channel.open-ok")
    });
    assert!(refusal.unwrap().starts_with("connection 506 channel.open"));
    modest.open(2);
    drop((leaking, modest));
    eventually("free memory", || used(&node, "channels") == 0);
}
