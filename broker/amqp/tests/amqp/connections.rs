//! The handshake, heartbeats, and the ways in which the broker ends a connection.

use std::io::{Read, Write};

use tidemill_amqp_wire::{FrameKind, Method, PROTOCOL_HEADER, Value, methods::*};
use tidemill_types::meta::{Answer, Query};

use crate::{client::*, harness::*};

#[test]
fn the_handshake_offers_rabbitmqs_capabilities_and_checks_the_limits() {
    let (_cluster, node) = start();
    let mut client = Client::dial(node.address);
    client.socket.write_all(&PROTOCOL_HEADER).unwrap();
    let Method::ConnectionStart(offer) = client.command().method else { panic!("no start") };
    assert_eq!(offer.server_properties.get("product"), Some(&Value::from("Tidemill")));
    assert_eq!(offer.mechanisms.0, "PLAIN AMQPLAIN");
    client.send(ConnectionOpen::default());
    assert_eq!(
        client.closed(),
        "connection 503 connection.open: COMMAND_INVALID - expected 'connection.start-ok', got 'connection.open'"
    );

    let (mut newer, mut response) = (Client::dial(node.address), Vec::new());
    newer.socket.write_all(b"AMQP\x00\x01\x00\x00").unwrap();
    newer.socket.read_to_end(&mut response).unwrap();
    assert_eq!(response, PROTOCOL_HEADER);

    let tiny = Client::tuned(node.address, ConnectionTuneOk { frame_max: 4_095, ..LIMITS });
    assert!(
        tiny.closed().starts_with("connection 530 connection.tune-ok: NOT_ALLOWED - invalid frame_max 4095")
    );
    let mut narrow = Client::connect_with(node.address, "/", ConnectionTuneOk { channel_max: 1, ..LIMITS });
    narrow.channel = 0;
    narrow.ok(ConnectionUpdateSecret { new_secret: "any".into(), reason: String::new() });
    narrow.channel = 2;
    narrow.send(Method::ChannelOpen);
    assert!(narrow.closed().ends_with("channel number (2) is greater than the negotiated channel_max (1)"));
}

#[test]
fn a_silent_client_gets_heartbeats_and_then_loses_its_connection_and_its_deliveries() {
    let (_cluster, node) = start();
    let mut other = node.connect();
    other.ok(queue("q"));
    other.fill("q", &["a"]);
    assert_eq!(other.count("q"), 1);
    let mut silent =
        Client::connect_with(node.address, "/", ConnectionTuneOk { heartbeat_secs: 1, ..LIMITS });
    assert_eq!(silent.get("q"), "1 a");
    let frames: Vec<FrameKind> = std::iter::from_fn(|| silent.frame()).map(|frame| frame.kind).collect();
    assert!(!frames.is_empty() && frames.iter().all(|kind| *kind == FrameKind::Heartbeat), "{frames:?}");
    assert_eq!(other.get("q"), "1 a again");
}

#[test]
fn a_broker_that_stops_or_loses_its_session_closes_its_connections_with_320() {
    let (cluster, a) = start();
    let idle = a.connect();
    let Answer::Members(members) = cluster.run(cluster.quorum.read(&Query::Members)).unwrap().0 else {
        panic!("no members")
    };
    let member = members.iter().find(|member| member.name == "a").unwrap();
    cluster.run(cluster.quorum.end_session(member.session.unwrap(), member.id, member.incarnation)).unwrap();
    assert_eq!(
        idle.closed(),
        "connection 320 -: CONNECTION_FORCED - this broker's session with the metadata quorum has ended"
    );

    let b = cluster.broker("b");
    let client = b.connect();
    let closing = std::thread::spawn(move || client.closed());
    cluster.run(b.handle.stop());
    assert!(closing.join().unwrap().starts_with("connection 320 -: CONNECTION_FORCED"));
}

#[test]
fn frames_after_the_close_of_a_connection_do_not_reset_it() {
    let (_cluster, node) = start();
    let mut client = node.connect();
    client.channel = 0;
    client.ok(ConnectionClose::default());
    assert_eq!(client.frame(), None);
    // That is more than the sockets hold, so the writes succeed only if the broker reads.
    for _ in 0..100 {
        client.write(|out| out.frame(&body_frame(1, &vec![0; 100_000])));
    }
    assert!(client.socket.take_error().unwrap().is_none());
}
