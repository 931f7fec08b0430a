//! Queues through the core's methods, on two brokers, so that every operation runs both directly and forwarded.

mod accounts;
mod admin;
mod bucket;
mod cancelled;
mod changes;
mod consumers;
mod declare;
mod dedup;
mod delivery;
mod exchanges;
mod failover;
mod headers;
mod inspect;
mod leftovers;
mod length;
mod limits;
mod listings;
mod memory;
mod mirrors;
mod own_letters;
mod receive_next;
mod redrive;
mod refusals;
mod retries;
mod space;
mod temporary;

use std::{sync::Arc, time::Duration};

use tidemill_broker::BrokerConfig;
use tidemill_broker_core::{
    Deadline, RequestContext, RequestError,
    api::{
        OutgoingMessage, QueueSpec, QueueStats, ReceiveRequest, ReceivedMessage, SentMessage, SettleRequest,
        Settlement, queue_keys as keys,
    },
};
use tidemill_types::ErrorCode;

use crate::harness::{Cluster, eventually, within};
pub(crate) use crate::in_process::Node;

/// A lease that never runs out during a test.
const LONG: (&str, &str) = (keys::LEASE, "3600000");
const RELEASE: Settlement = Settlement::Release { delay: None, error: None, not_started: false };

/// The contexts of a client of an open listener, and of a request that another broker forwards.
static CONTEXTS: std::sync::OnceLock<[RequestContext; 2]> = std::sync::OnceLock::new();
const TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) fn ctx() -> RequestContext {
    CONTEXTS.get().unwrap()[0].with_deadline(Deadline::within(TIMEOUT))
}

fn forwarded_ctx() -> RequestContext {
    CONTEXTS.get().unwrap()[1].with_deadline(Deadline::within(TIMEOUT))
}

impl Node {
    pub(crate) async fn start(cluster: &Cluster, name: &str) -> Self {
        Self::start_with(cluster.config(name)).await
    }

    pub(crate) async fn start_with(config: BrokerConfig) -> Self {
        let node = Self::with_fronts(BrokerConfig { internal_partitions: 1, ..config }, Vec::new()).await;
        CONTEXTS.get_or_init(|| [node.ctx.clone(), node.broker_ctx.clone()]);
        node
    }

    async fn create(&self, name: &str, settings: &[(&str, &str)]) {
        self.core.queues().admin().create_queue(&ctx(), spec(name, settings)).await.unwrap();
    }

    async fn send_all(&self, queue: &str, messages: Vec<OutgoingMessage>) -> Vec<SentMessage> {
        self.core
            .queues()
            .sends()
            .send_messages(&ctx(), queue, messages)
            .await
            .unwrap()
            .into_iter()
            .map(Result::unwrap)
            .collect()
    }

    async fn send(&self, queue: &str, bodies: &[&str]) -> Vec<SentMessage> {
        self.send_all(queue, bodies.iter().map(|body| message(body)).collect()).await
    }

    /// What is there now, once all partitions are served.
    async fn receive(&self, queue: &str, max_messages: u32) -> Vec<ReceivedMessage> {
        self.stats(queue).await;
        let request = ReceiveRequest { queue: queue.into(), max_messages, ..ReceiveRequest::default() };
        self.core.queues().consumers().receive_messages(&ctx(), request).await.unwrap().messages
    }

    /// Waits for one message.
    async fn next(&self, queue: &str) -> ReceivedMessage {
        let request =
            ReceiveRequest { queue: queue.into(), wait: Duration::from_secs(60), ..Default::default() };
        self.core
            .queues()
            .consumers()
            .receive_messages(&ctx(), request)
            .await
            .unwrap()
            .messages
            .pop()
            .expect("a message")
    }

    async fn settle(&self, queue: &str, message: &ReceivedMessage, how: Settlement) -> Result<(), ErrorCode> {
        let request = SettleRequest {
            queue: queue.into(),
            items: vec![(message.receipt.clone(), how)],
            ..SettleRequest::default()
        };
        self.core
            .queues()
            .consumers()
            .settle_messages(&ctx(), request)
            .await
            .unwrap()
            .remove(0)
            .map_err(|e| e.code())
    }

    async fn settle_all(&self, queue: &str, messages: &[ReceivedMessage], how: Settlement) {
        let items = messages.iter().map(|m| (m.receipt.clone(), how.clone())).collect();
        let request = SettleRequest { queue: queue.into(), items, ..SettleRequest::default() };
        self.core
            .queues()
            .consumers()
            .settle_messages(&ctx(), request)
            .await
            .unwrap()
            .into_iter()
            .for_each(Result::unwrap);
    }

    async fn stats(&self, queue: &str) -> QueueStats {
        self.core.queues().admin().describe_queue(&ctx(), queue).await.unwrap().1
    }

    async fn stats_when(&self, queue: &str, condition: impl Fn(&QueueStats) -> bool) -> QueueStats {
        eventually("counts", async || Some(self.stats(queue).await).filter(&condition)).await
    }

    pub(crate) async fn kill(self) {
        within("the end of a killed broker", self.sup.stop()).await;
    }
}

struct Pair {
    cluster: Cluster,
    a: Node,
    b: Node,
}

impl Pair {
    async fn start() -> Self {
        let cluster = Cluster::start(3).await;
        let (a, b) = (Node::start(&cluster, "a").await, Node::start(&cluster, "b").await);
        Self { cluster, a, b }
    }

    /// Kills both brokers, and starts two others.
    async fn crash(self, generation: u32) -> Self {
        self.a.kill().await;
        self.b.kill().await;
        let a = Node::start(&self.cluster, &format!("a{generation}")).await;
        let b = Node::start(&self.cluster, &format!("b{generation}")).await;
        Self { cluster: self.cluster, a, b }
    }

    async fn stop(self) {
        self.a.kill().await;
        self.b.kill().await;
        self.cluster.stop().await;
    }
}

fn spec(name: &str, settings: &[(&str, &str)]) -> QueueSpec {
    let (name, settings) = (name.to_owned(), settings.iter().copied().collect());
    QueueSpec { name, settings, create_dead_letter_queue: true, ..QueueSpec::default() }
}

fn message(body: &str) -> OutgoingMessage {
    OutgoingMessage { body: body.to_owned().into(), ..OutgoingMessage::default() }
}

fn keyed(key: &str, body: &str) -> OutgoingMessage {
    OutgoingMessage { key: Some(key.to_owned().into()), ..message(body) }
}

fn bodies(messages: &[ReceivedMessage]) -> Vec<&str> {
    messages.iter().map(|m| std::str::from_utf8(&m.body).unwrap()).collect()
}

fn refusal<T: std::fmt::Debug>(result: Result<T, RequestError>) -> (ErrorCode, String) {
    let error = result.unwrap_err();
    (error.code(), error.violation().map(|(field, _)| field.to_owned()).unwrap_or_default())
}
