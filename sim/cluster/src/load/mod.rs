//! What the clients of a run do with its topics.

mod amqp;
pub mod churn;
pub(crate) mod deletion;
pub mod group;
pub(crate) mod idle;
mod idle_queues;
pub mod kept;
pub(crate) mod mirror;
pub(crate) mod mixed;
pub mod operator;
mod produce;
pub(crate) mod queues;
mod read;
pub mod record;
pub(crate) mod removed;
pub(crate) mod replay;
pub(crate) mod restore;
pub(crate) mod rotation;
pub(crate) mod round_trips;
mod timing;
pub mod topic;
pub(crate) mod transactions;

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tidemill_client::{At, Client, ClientConfig, OffsetQuery};
use tidemill_history::Sent;

pub use self::{
    produce::{Pace, probe, produce},
    read::{Views, read},
    topic::Topic,
};

/// One producer's part of the history.
pub type Written = Arc<Mutex<Vec<Sent>>>;

/// A client of the cluster.
///
/// # Errors
/// Nobody answers in time.
pub async fn client(servers: &[String]) -> Result<Client> {
    let config =
        ClientConfig { timeout: Duration::from_secs(60), ..ClientConfig::new(servers.iter().cloned()) };
    Ok(Client::connect(config).await?)
}

/// The simulated time.
fn ns() -> u64 {
    u64::try_from(crate::now().as_nanos()).unwrap_or(u64::MAX)
}

/// Where each partition begins or ends.
///
/// # Errors
/// Not told within the client's time-out.
pub async fn offsets(client: &Client, topic: &Topic, at: At) -> Result<Vec<i64>> {
    let queries: Vec<OffsetQuery> = (0..topic.partitions)
        .map(|partition| OffsetQuery { topic: topic.name.into(), partition, at })
        .collect();
    let found = client.list_offsets(&queries).await?;
    found.iter().map(|r| r.offset.context("a place without an offset")).collect()
}
