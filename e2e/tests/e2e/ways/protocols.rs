//! The ways to write a message to a queue or its topic.

use anyhow::{Result, ensure};
use base64::{Engine, prelude::BASE64_STANDARD};
use prost::Message;
use serde_json::{Value, json};
use tidemill_amqp_wire::{
    Properties,
    methods::{BasicPublish, ConfirmSelect},
};
use tidemill_kafka_wire::{
    Code,
    messages::{ProducePartition, ProduceRequest, ProduceTopic},
};
use tidemill_proto::v1;
use tidemill_record::{BatchBuilder, Compression, Limits};

use super::server::Server;

/// The direct exchange that leads to each queue by its name.
pub(super) const EXCHANGE: &str = "ways";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Send,
    ShortSend,
    Publish,
    ShortPublish,
    Sequenced,
    PublishBatch,
    Atomic,
    Exchange,
    Amqp,
    AmqpExchange,
    Management,
    Sqs,
    Sns,
    Kafka,
    Produce,
}

impl Protocol {
    pub(super) const ALL: [Self; 15] = [
        Self::Send,
        Self::ShortSend,
        Self::Publish,
        Self::ShortPublish,
        Self::Sequenced,
        Self::PublishBatch,
        Self::Atomic,
        Self::Exchange,
        Self::Amqp,
        Self::AmqpExchange,
        Self::Management,
        Self::Sqs,
        Self::Sns,
        Self::Kafka,
        Self::Produce,
    ];

    /// Writes one message to the queue or topic `name`. It fails unless the broker confirms the message.
    pub(super) fn write(
        self,
        server: &Server,
        name: &str,
        body: &str,
        key: Option<&str>,
        may_refuse: bool,
    ) -> Result<()> {
        let post = |path: &str, body: &str| {
            let response = server.post(path, key, body)?;
            ensure!(response["failed"] == 0, "{response}");
            Ok(())
        };
        let call =
            |method: &str, request: Value| post(&format!("/tidemill.v1.{method}"), &request.to_string());
        let publisher = || {
            let response = server.call("Messages/InitPublisher", &json!({ "topic": name }))?;
            anyhow::Ok(response["publisher"].clone())
        };
        let encoded = BASE64_STANDARD.encode(body);
        let records = json!([{ "value": encoded }]);
        match self {
            Self::Send => call("Queues/Send", json!({ "queue": name, "messages": [{ "body": encoded }] })),
            Self::ShortSend => post(&format!("/v1/queues/{name}/messages"), body),
            Self::Publish => call("Messages/Publish", json!({ "topic": name, "records": records })),
            Self::ShortPublish => post(&format!("/v1/topics/{name}/records"), body),
            Self::Sequenced => call(
                "Messages/Publish",
                json!({ "topic": name, "records": records, "publisher": publisher()? }),
            ),
            Self::PublishBatch => {
                let record = v1::Record { value: Some(body.to_owned().into()), ..Default::default() };
                let records =
                    BASE64_STANDARD.encode(v1::RecordList { records: vec![record] }.encode_to_vec());
                call(
                    "Messages/PublishBatch",
                    json!({ "topic": name, "records": records, "publisher": publisher()? }),
                )
            }
            Self::Atomic => {
                call("Messages/Publish", json!({ "topic": name, "records": records, "atomic": true }))
            }
            Self::Exchange => {
                let messages = json!([{ "routingKey": name, "body": encoded }]);
                call("Exchanges/Publish", json!({ "exchange": EXCHANGE, "messages": messages }))
            }
            Self::Amqp => through_amqp(server, "", name, body),
            Self::AmqpExchange => through_amqp(server, EXCHANGE, name, body),
            Self::Management => {
                let message = json!({ "properties": {}, "routing_key": name, "payload": body, "payload_encoding": "string" });
                let response = server.manage("POST /api/exchanges/%2F/amq.default/publish", &message)?;
                ensure!(serde_json::from_str::<Value>(&response)?["routed"] == true, "{response}");
                Ok(())
            }
            Self::Sqs => server.sqs(name, &format!("SendMessage&MessageBody={body}")),
            Self::Sns => server.sns(&format!("to-{name}"), &format!("Publish&Message={body}")),
            Self::Kafka => through_kafka(server, name, body),
            Self::Produce => {
                // The producer waits for room in a full queue until its timeout.
                let timeout = if may_refuse { " --delivery-timeout=2s" } else { "" };
                server.cli(&format!("produce {name}{timeout}"), &format!("{body}\n")).map(drop)
            }
        }
    }
}

fn through_amqp(server: &Server, exchange: &str, key: &str, body: &str) -> Result<()> {
    let mut amqp = server.amqp()?;
    amqp.call(ConfirmSelect::default())?;
    let method = BasicPublish {
        exchange: exchange.to_owned(),
        routing_key: key.to_owned().into(),
        ..Default::default()
    };
    amqp.publish_body(method, &Properties::default(), &body.to_owned().into())?;
    amqp.require("basic.ack").map(drop)
}

fn through_kafka(server: &Server, topic: &str, body: &str) -> Result<()> {
    let mut batch = BatchBuilder::new(Limits::DEFAULT);
    batch.append(1, None, Some(body.as_bytes()), &[])?;
    let partitions = vec![ProducePartition { index: 0, records: batch.finish(Compression::Zstd, None)? }];
    let topics = vec![ProduceTopic { name: topic.to_owned(), partitions }];
    let response = server.kafka(&ProduceRequest { timeout_ms: 30_000, topics, ..Default::default() })?;
    ensure!(response.topics[0].partitions[0].error == Code::NONE, "{response:?}");
    Ok(())
}
