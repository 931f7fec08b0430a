//! The cluster under test, with a client for each of its listeners.

use std::{collections::BTreeMap, net::SocketAddr};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tidemill_e2e::{free, security::SecureCluster};
use tidemill_kafka_wire::Request as KafkaRequest;

use crate::upgrade::{amqp::Amqp, https::Request, kafka::Kafka, set::Set};

pub(super) type Settings = BTreeMap<String, String>;

pub(super) struct Server {
    pub(super) secure: SecureCluster,
    amqp: SocketAddr,
    management: SocketAddr,
}

/// The pairs `KEY=VALUE` of `text`, with `prefix` before each key.
pub(super) fn settings(prefix: &str, text: &str) -> Settings {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (format!("{prefix}{key}"), value.to_owned())).collect()
}

impl Server {
    pub(super) fn start() -> Result<Self> {
        let [amqp, management] = [free()?, free()?];
        let set =
            [format!("broker.amqp-listen={amqp}"), format!("broker.amqp-management-listen={management}")];
        Ok(Self { secure: SecureCluster::small(1, &set.each_ref().map(String::as_str))?, amqp, management })
    }

    /// Returns the body of a successful response.
    fn http(&self, address: SocketAddr, line: &str, headers: &str, body: &str) -> Result<String> {
        let (status, text) = Request::send_with(&self.secure, address, line, headers, body)?.response()?;
        ensure!((200..300).contains(&status), "{line} {body}: {status} {text}");
        Ok(text)
    }

    /// A `POST` to Tidemill's own API, with the idempotency `key` if there is one.
    pub(super) fn post(&self, path: &str, key: Option<&str>, body: &str) -> Result<Value> {
        let key = key.map(|key| format!("Idempotency-Key: {key}\r\n")).unwrap_or_default();
        let headers = format!("Content-Type: application/json\r\n{key}");
        let text = self.http(self.secure.cluster.address(), &format!("POST {path}"), &headers, body)?;
        Ok(serde_json::from_str(&text)?)
    }

    pub(super) fn call(&self, method: &str, request: &Value) -> Result<Value> {
        self.post(&format!("/tidemill.v1.{method}"), None, &request.to_string())
    }

    pub(super) fn queue(&self, name: &str) -> Result<Value> {
        self.call("Queues/DescribeQueue", &json!({ "name": name }))
    }

    pub(super) fn cli(&self, line: &str, input: &str) -> Result<String> {
        Set { secure: &self.secure, prefix: "" }.run_as(&self.secure.admin, line, input)
    }

    pub(super) fn manage(&self, line: &str, body: &Value) -> Result<String> {
        self.http(self.management, line, "", &body.to_string())
    }

    pub(super) fn sqs(&self, queue: &str, action: &str) -> Result<()> {
        let body =
            format!("Version=2012-11-05&QueueUrl=https://localhost/000000000000/{queue}&Action={action}");
        self.http(self.secure.sqs, "POST /", "", &body).map(drop)
    }

    pub(super) fn sns(&self, topic: &str, action: &str) -> Result<()> {
        let body =
            format!("Version=2010-03-31&TopicArn=arn:aws:sns:us-east-1:000000000000:{topic}&Action={action}");
        self.http(self.secure.sqs, "POST /", "", &body).map(drop)
    }

    pub(super) fn amqp(&self) -> Result<Amqp> {
        Amqp::login(&self.secure, self.amqp, "/")
    }

    pub(super) fn kafka<R: KafkaRequest>(&self, request: &R) -> Result<R::Response> {
        Kafka::login(&self.secure, "admin", &self.secure.admin)?.call(request)
    }
}
