//! A secure cluster, and plans against it by a user who may only describe.

use std::fs;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tidemill_client::{
    At, Client, ClientConfig, ErrorCode, OffsetQuery, ProducerConfig, Security, SendRecord, v1,
};
use tidemill_e2e::{Finished, security::SecureCluster};

use super::LIMIT;

/// The records that [`Scene::fill`] writes.
pub(super) const RECORDS: i64 = 20;

pub(super) struct Scene {
    pub(super) secure: SecureCluster,
    pub(super) client: Client,
    /// The token of a user with `describe:cluster`.
    pub(super) reader: String,
}

/// An object of the Cluster `main`, unless `spec` names another.
pub(super) fn object(kind: &str, name: &str, mut spec: Value) -> Value {
    if kind == "Cluster" {
        spec["bookiePools"] = json!([{"name": "hot", "storage": {"size": "5Gi"}}]);
    } else if spec["clusterRef"].is_null() {
        spec["clusterRef"] = json!({"name": "main"});
    }
    let mut object = json!({"apiVersion": "tidemill.dev/v1alpha1", "kind": kind, "metadata": {"name": name}});
    object["spec"] = spec;
    object
}

fn stream(objects: &[Value]) -> String {
    objects.iter().map(Value::to_string).collect::<Vec<_>>().join("\n---\n")
}

/// The result of `tidemill plan -o json`.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) code: Option<i32>,
    pub(super) findings: Vec<Value>,
}

impl Scene {
    pub(super) async fn start() -> Result<Self> {
        let secure = SecureCluster::small(1, &["broker.time-settle-ms=1s", "meta.tick-ms=1s"])?;
        let client = connect(&secure, &secure.admin).await?;
        let reader = secure.user("planner", &["describe:cluster"]).await?;
        Ok(Self { secure, client, reader })
    }

    /// Runs `apply` or `delete`.
    pub(super) fn run(&self, verb: &str, objects: &[Value]) -> Result<Finished> {
        self.secure.cli(&self.secure.admin, &[verb, "-f", "-", "--yes"], stream(objects).as_bytes())
    }

    /// Plans with the cluster's address in `TIDEMILL_SERVER`.
    pub(super) fn plan_as(&self, token: &str, flags: &[&str], base: &[Value], new: &[Value]) -> Result<Plan> {
        let path = self.secure.cluster.root().join("base.yaml");
        fs::write(&path, stream(base))?;
        let base = format!("--base={}", path.display());
        let args = [&["plan", "-f", "-", "-o", "json", &base], flags].concat();
        let done = self.secure.cli(token, &args, stream(new).as_bytes())?;
        let document: Value = serde_json::from_str(&done.stdout).with_context(|| format!("{done:?}"))?;
        Ok(Plan { code: done.code, findings: document["findings"].as_array().context("findings")?.clone() })
    }

    /// Plans with `--server`, so that a slow connection does not skip the comparison.
    pub(super) fn plan(&self, base: &[Value], new: &[Value]) -> Result<Plan> {
        self.plan_as(&self.reader, &["--server", &self.secure.cluster.server()], base, new)
    }

    /// Writes records with different keys to the first partition. The first `old` of them have a timestamp in 1970.
    pub(super) async fn fill(&self, topics: &[&str], old: i64) -> Result<()> {
        let producer = self.client.producer(ProducerConfig::default()).await?;
        let mut deliveries = Vec::new();
        for name in topics {
            let topic = producer.topic(name).await?;
            for index in 0..RECORDS {
                let key = index.to_string();
                let record = SendRecord {
                    partition: Some(0),
                    timestamp: (index < old).then_some(1_000),
                    ..SendRecord::new(Some(key.as_bytes()), Some(b"value"))
                };
                deliveries.push(producer.send(&topic, record).await?);
            }
        }
        for delivery in deliveries {
            delivery.await?;
        }
        producer.close().await;
        Ok(())
    }

    /// A topic, unless it is deleted, with the first offset of its first partition.
    pub(super) async fn topic(&self, name: &str) -> Result<Option<(v1::TopicState, i64)>> {
        let request = v1::ListTopicsRequest { names: vec![name.to_owned()], ..Default::default() };
        let listed = self.client.control().list_topics(request).await?.topics.pop();
        let Some(topic) = listed.filter(|topic| topic.tombstone.is_none()) else { return Ok(None) };
        let query = [OffsetQuery { topic: name.into(), partition: 0, at: At::Earliest }];
        Ok(Some((topic, self.client.list_offsets(&query).await?[0].offset.context("first offset")?)))
    }

    /// The topics that a token shows, or `None` if it does not log in.
    pub(super) async fn visible(&self, token: &str, names: Vec<String>) -> Result<Option<Vec<String>>> {
        let client = match connect(&self.secure, token).await {
            Err(error) if error.code == Some(ErrorCode::Unauthenticated) => return Ok(None),
            connected => connected?,
        };
        let listed =
            client.control().list_topics(v1::ListTopicsRequest { names, ..Default::default() }).await?;
        Ok(Some(listed.topics.into_iter().map(|topic| topic.name).collect()))
    }
}

async fn connect(secure: &SecureCluster, token: &str) -> Result<Client, tidemill_client::ClientError> {
    let config = ClientConfig { timeout: LIMIT, ..ClientConfig::new([secure.cluster.server()]) };
    Client::connect_with(config, Security::default().ca_file(secure.ca_file()).token(token)).await
}
