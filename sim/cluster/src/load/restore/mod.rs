//! A restore at a random moment. Transactions, a pipeline, a plain group, an exchange and queues work until the bucket is copied,
//! as if the cluster had been lost then. A second cluster is restored from that copy, and checked against `docs/protocol/recovery.md`.

mod check;
mod work;

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tidemill_client::{Client, Routed, v1};
use tidemill_history::Id;
use tidemill_offload::MemoryStore;
use tidemill_types::ClusterId;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{
    Topic,
    record::{self, mix},
    transactions::{Route, retried},
};
use crate::{
    bucket::Bucket,
    clients,
    hosts::{PORT, Role},
    plan::Plan,
    trace::Trace,
};

/// Each transaction writes the same record to both partitions.
const INPUT: Topic = Topic {
    name: "restore-input",
    partitions: 2,
    producers: 1,
    keys: 0,
    kept_bytes: 0,
    padding: 0,
    is_erased: false,
};
const COPY: Topic = Topic { name: "restore-copy", ..INPUT };
const ROUTE: Route =
    Route { source: INPUT.name, target: COPY.name, group: "restore-copiers", id: "restore-copier" };
/// A queue. Its worker writes each job to `DONE` before it acknowledges it.
const JOBS: Topic = Topic { name: "restore-jobs", partitions: 1, ..INPUT };
const DONE: Topic = Topic { name: "restore-done", ..JOBS };
/// The group `RELAY` writes each job here before it commits its offset.
const RELAYED: Topic = Topic { name: "restore-relayed", ..JOBS };
const RELAY: &str = "restore-relay";
/// Sends each job to the queue `JOBS` and to the topic `ROUTED`.
const EXCHANGE: &str = "restore-exchange";
const ROUTED: Topic = Topic { name: "restore-routed", ..JOBS };
/// A queue without workers, which keeps the last `MAX_LENGTH` records of `ROUTED`.
const LATEST: &str = "restore-latest";
const MAX_LENGTH: u64 = 3;
const PAUSE: Duration = Duration::from_millis(400);

/// The hosts of the restored cluster. No fault affects them.
pub(crate) const HOSTS: [(&str, Role); 5] = [
    (META, Role::Meta),
    ("new-bookie-0", Role::Bookie),
    ("new-bookie-1", Role::Bookie),
    ("new-bookie-2", Role::Bookie),
    (BROKER, Role::Broker),
];
pub(crate) const META: &str = "new-meta";
const BROKER: &str = "new-broker";

/// The loss of the first cluster.
#[derive(Clone)]
pub(crate) struct Disaster {
    bucket: Bucket,
    /// The bucket as it was at that moment.
    pub(crate) remains: MemoryStore,
    /// Starts the hosts of the restored cluster.
    pub(crate) happened: CancellationToken,
}

impl Disaster {
    pub(crate) fn new(bucket: Bucket) -> Self {
        Self { bucket, remains: MemoryStore::named("remains"), happened: CancellationToken::new() }
    }
}

/// What the first cluster has confirmed.
#[derive(Clone, Default)]
struct Confirmed {
    /// The numbers of transactions.
    committed: BTreeSet<u32>,
    /// The offsets of jobs.
    acknowledged: BTreeSet<i64>,
    /// The numbers of the jobs that the exchange has stored.
    routed: BTreeSet<u32>,
}

#[derive(Default)]
struct History {
    confirmed: Mutex<Confirmed>,
    /// What was confirmed before the last successful request for a recovery point.
    saved: Mutex<Confirmed>,
}

pub(crate) async fn create(client: &Client) -> Result<()> {
    INPUT.create(client).await?;
    COPY.create(client).await?;
    for topic in [JOBS, DONE, RELAYED] {
        let settings = [("queue.lease.ms", "2000"), ("queue.max.deliveries", "100")];
        let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let queue =
            v1::CreateQueueRequest { name: topic.name.into(), settings, partitions: 1, ..Default::default() };
        client.queues().create(queue).await?;
    }
    Box::pin(create_exchange(client)).await?;
    // However early the disaster comes, the bucket has these topics and bindings.
    let admin = client.admin();
    retried(|| admin.write_catalog()).await.map(drop)
}

async fn create_exchange(client: &Client) -> Result<()> {
    ROUTED.create(client).await?;
    let settings = [("queue.topics", ROUTED.name.to_owned()), ("queue.max.length", MAX_LENGTH.to_string())];
    let settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    client
        .queues()
        .create(v1::CreateQueueRequest { name: LATEST.into(), settings, ..Default::default() })
        .await?;
    let exchanges = client.exchanges();
    exchanges.create(EXCHANGE, v1::ExchangeConfig { kind: "fanout".into(), ..Default::default() }).await?;
    for (kind, name) in [("queue", JOBS.name), ("topic", ROUTED.name)] {
        let destination = Some(v1::Destination { kind: kind.into(), name: name.into() });
        exchanges.bind(v1::Binding { source: EXCHANGE.into(), destination, ..Default::default() }).await?;
    }
    Ok(())
}

/// Publishes one job, and returns whether both copies are known to be stored.
async fn publish(client: &Client, sequence: u32) -> bool {
    let body = record::value(Id { producer: 1, sequence }).into();
    let results =
        client.exchanges().publish(EXCHANGE, vec![v1::RoutedMessage { body, ..Default::default() }]).await;
    matches!(results.as_deref(), Ok([Ok(Routed::Stored)]))
}

pub(crate) async fn run(client: Client, plan: Plan, disaster: Disaster, trace: Trace) -> Result<()> {
    let span_ms = u64::try_from(plan.heal_at.as_millis())?;
    let at = Duration::from_millis(3_000 + mix(plan.seed ^ 0x7265_7374) % span_ms);
    let (history, brokers) = (History::default(), plan.broker_names());
    tokio::select! {
        biased;
        () = sleep(at) => {}
        ended = Box::pin(work::run(&client, &brokers, &history, &trace)) => ended.context("before the restore")?,
    }
    for (name, bytes) in disaster.bucket.0.objects() {
        disaster.remains.replace(&name, bytes);
    }
    trace.line(format_args!("restore: the bucket is copied"));
    disaster.happened.cancel();

    let id = ClusterId(uuid::Uuid::from_u64_pair(plan.seed, 2));
    clients::form(vec![format!("{META}:{PORT}")], id).await.context("the new quorum does not come up")?;
    let restored =
        clients::connect(&[format!("{BROKER}:{PORT}")], 3).await.context("the restore does not end")?;
    let saved = history.saved.into_inner();
    Box::pin(check::restored(&restored, &saved, &trace)).await.context("after the restore")
}
