//! Receives that are cancelled before their messages have been sent.

use futures::{StreamExt, future::poll_immediate, stream};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tidemill_broker_core::Patience;
use tidemill_proto::{
    inspect::codec,
    v1::{self, queues_client::QueuesClient},
};
use tonic::Streaming;

use super::*;
use crate::raw::Connection;

/// The client's window, which a response with one message of [`BODY`] bytes does not fit into.
const WINDOW: u32 = 64 << 10;
const BODY: usize = 100 << 10;

pub(super) async fn connect(node: &Node) -> (Connection, http::Uri) {
    let tcp = tokio::net::TcpStream::connect(node.handle.addr()).await.unwrap();
    let mut settings = hyper::client::conn::http2::Builder::new(TokioExecutor::new());
    let handshake = settings.initial_stream_window_size(WINDOW).handshake(TokioIo::new(tcp));
    let (send, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    (Connection(send), format!("http://{}", node.handle.addr()).parse().unwrap())
}

pub(super) async fn open_stream(node: &Node, credit: u32) -> Streaming<v1::ReceiveResponse> {
    let (connection, origin) = connect(node).await;
    let first = v1::ReceiveStreamRequest { queue: "q".into(), credit, ..Default::default() };
    let requests = stream::iter([first]);
    QueuesClient::with_origin(connection, origin).receive_stream(requests).await.unwrap().into_inner()
}

/// Calls `Receive` without reading its response.
async fn open_unary(node: &Node) -> Streaming<v1::ReceiveResponse> {
    let (connection, origin) = connect(node).await;
    let mut grpc = tonic::client::Grpc::with_origin(connection, origin);
    grpc.ready().await.unwrap();
    let request =
        v1::ReceiveRequest { queue: "q".into(), max_messages: 3, wait_ms: 60_000, ..Default::default() };
    let path = http::uri::PathAndQuery::from_static("/tidemill.v1.Queues/Receive");
    let codec = codec::<v1::ReceiveRequest, v1::ReceiveResponse>(&http::Extensions::new());
    grpc.server_streaming(tonic::Request::new(request), path, codec).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_returns_the_messages_that_it_has_not_sent_and_keeps_the_others_leased() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    let body = "x".repeat(BODY);
    p.a.send("q", &[body.as_str(); 5]).await;
    for node in [&p.a, &p.b] {
        let sent = within("a response", open_stream(node, 1).await.next()).await.unwrap().unwrap();
        assert_eq!(sent.messages[0].body.len(), BODY);
    }
    for node in [&p.a, &p.b] {
        for is_stream in [true, false] {
            let unread = if is_stream { open_stream(node, 3).await } else { open_unary(node).await };
            node.stats_when("q", |s| s.in_flight > 2).await;
            drop(unread);
            node.stats_when("q", |s| (s.available, s.in_flight) == (3, 2)).await;
        }
    }
    let deliveries: Vec<_> = p.a.receive("q", 10).await.iter().map(|m| m.deliveries).collect();
    assert_eq!(deliveries, [1, 1, 1]);
    p.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receive_that_is_dropped_while_its_response_is_on_the_way_does_not_count() {
    let p = Pair::start().await;
    p.a.create("q", &[LONG]).await;
    p.a.send("q", &["one"]).await;
    for node in [&p.a, &p.b] {
        let request =
            ReceiveRequest { queue: "q".into(), wait: Duration::from_secs(60), ..Default::default() };
        let ctx = ctx();
        let mut receive = node.core.queues().consumers().receive_paced(&ctx, request, Patience::Unlimited);
        // It is not polled again once the coordinator has leased the message.
        while poll_immediate(&mut receive).await.is_none() && node.stats("q").await.in_flight == 0 {}
        drop(receive);
        node.stats_when("q", |s| (s.available, s.in_flight) == (1, 0)).await;
    }
    assert_eq!(p.b.next("q").await.deliveries, 1);
    p.stop().await;
}
