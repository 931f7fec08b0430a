//! Plain HTTP on the gRPC port. The tests with TLS, credentials and quotas are in `e2e`.

mod bad_input;
mod calls;
mod events;
mod headers;
mod origins;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderMap, Request, Response, Version};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tidemill_broker::BrokerConfig;
use tonic::body::Body;

use crate::{
    harness::{Broker, Cluster, within},
    raw,
};

const VERSIONS: [Version; 2] = [Version::HTTP_11, Version::HTTP_2];
const JSON: (&str, &str) = ("content-type", "application/json");
const PUBLISH: &str = "POST /tidemill.v1.Messages/Publish";

async fn start() -> (Cluster, Broker) {
    start_with(|config| config).await
}

async fn start_with(change: impl FnOnce(BrokerConfig) -> BrokerConfig) -> (Cluster, Broker) {
    let cluster = Cluster::start(1).await;
    let config = BrokerConfig { internal_partitions: 1, max_copies: Some(1), ..cluster.config("a") };
    let broker = cluster.start_broker(change(config)).await;
    within("a broker", broker.sup.health().ready()).await;
    (cluster, broker)
}

async fn stop(cluster: Cluster, broker: Broker) {
    broker.kill().await;
    cluster.stop().await;
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}

/// Sends each request on a new connection.
#[derive(Clone, Copy)]
struct Client<'a>(&'a Broker, Version);

#[derive(Debug)]
struct Reply {
    status: u16,
    headers: HeaderMap,
    /// Null without a body.
    json: Value,
}

impl Client<'_> {
    /// `line` has the method and the target.
    async fn open(self, line: &str, headers: &[(&str, &str)], body: Body) -> Response<Incoming> {
        let (method, target) = line.split_once(' ').unwrap();
        let host = headers.iter().find(|(name, _)| *name == "host").map_or(self.0.address.as_str(), |h| h.1);
        let mut request = Request::builder().method(method);
        for (name, value) in headers.iter().filter(|(name, _)| *name != "host") {
            request = request.header(*name, *value);
        }
        if self.1 == Version::HTTP_2 {
            let request = request.uri(format!("http://{host}{target}")).body(body).unwrap();
            return within(line, raw::connect(self.0).await.0.0.send_request(request)).await.unwrap();
        }
        let socket = tokio::net::TcpStream::connect(self.0.handle.addr()).await.unwrap();
        let (mut sender, connection) = http1::handshake(TokioIo::new(socket)).await.unwrap();
        tokio::spawn(connection);
        let request = request.uri(target).header("host", host).body(body).unwrap();
        within(line, sender.send_request(request)).await.unwrap()
    }

    async fn send_body(self, line: &str, headers: &[(&str, &str)], body: Body) -> Reply {
        let (head, body) = Box::pin(self.open(line, headers, body)).await.into_parts();
        let body = within(line, body.collect()).await.unwrap().to_bytes();
        let json = if body.is_empty() { Value::Null } else { serde_json::from_slice(&body).unwrap() };
        Reply { status: head.status.as_u16(), headers: head.headers, json }
    }

    async fn send(self, line: &str, headers: &[(&str, &str)], body: impl Into<Bytes>) -> Reply {
        self.send_body(line, headers, Body::new(Full::new(body.into()))).await
    }

    /// The response of a method such as `Queues/Send`, which must succeed.
    async fn call(self, method: &str, request: Value) -> Value {
        self.send(&format!("POST /tidemill.v1.{method}"), &[JSON], request.to_string()).await.ok()
    }

    async fn create(self, topic: &str, partitions: u32) {
        self.call("Admin/CreateTopic", json!({ "name": topic, "partitions": partitions })).await;
        self.0.owners_when(topic, |owners| owners.iter().all(|owner| !owner.is_empty())).await;
    }
}

impl Reply {
    #[track_caller]
    fn ok(self) -> Value {
        assert_eq!(self.status, 200, "{self:?}");
        assert_eq!(self.headers["content-type"], "application/json");
        self.json
    }

    #[track_caller]
    fn assert_error(&self, status: u16, code: &str, text: &str) {
        assert_eq!((self.status, self.json["tidemillCode"].as_str()), (status, Some(code)), "{self:?}");
        assert!(self.json["message"].as_str().unwrap().contains(text), "{self:?}");
    }
}
