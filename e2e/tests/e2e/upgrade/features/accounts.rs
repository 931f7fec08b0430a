//! Checks the accounting rule of `docs/safety.md` on queues that were created at feature level 10.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tidemill_client::{Client, ClientConfig, SendRecord, TransactionConfig};
use tidemill_e2e::Cluster;

use super::cli;
use crate::upgrade::wait_until;

/// The CLI includes unread messages in `available`.
const OUTCOMES: &str =
    "available delayed inFlight moving acknowledged deadLettered redriven filtered purged dropped";
const REASONS: &str = "expired deliveryLimit rejected deleted unreadable unknown";

fn describe(cluster: &Cluster, queue: &str) -> Result<Value> {
    Ok(serde_json::from_str(&cli(cluster, &format!("queue describe {queue} -o json"), "")?)?)
}

fn sum(counts: &Value, keys: &str) -> Result<u64> {
    keys.split(' ').map(|key| counts[key].as_u64().with_context(|| format!("no {key} in {counts}"))).sum()
}

/// Waits until the broker has noticed the raised feature level. Until then it reports the sum of the other counts as accepted, so the
/// rule cannot fail. It also reports nothing as blocked, which an open transaction reveals.
pub(super) fn wait_for_tally(cluster: &Cluster) -> Result<()> {
    let blocked = || sum(&describe(cluster, "dead")?, "blocked");
    tokio::runtime::Runtime::new()?.block_on(async {
        let client = Client::connect(ClientConfig::new([cluster.server()])).await?;
        let mut transaction = client.transactional_producer(TransactionConfig::new("blocker")).await?;
        let topic = transaction.producer().topic("dead").await?;
        transaction.producer().send(&topic, SendRecord::new(None, Some(b"aborted"))).await?.await?;
        wait_until("the tally", || Ok(blocked()? > 0))?;
        transaction.abort().await?;
        wait_until("the end of the transaction", || Ok(blocked()? == 0))
    })
}

/// Checks the rule, and returns how many messages `jobs`, `payments.fifo` and `dead` have accepted.
pub(super) fn check(cluster: &Cluster) -> Result<[u64; 3]> {
    let accepted = |name: &str| -> Result<u64> {
        let queue = describe(cluster, name)?;
        let accepted = sum(&queue, "accepted")?;
        ensure!(accepted == sum(&queue, OUTCOMES)?, "the counts do not add up: {queue}");
        ensure!(
            sum(&queue, "dropped")? == sum(&queue["droppedBy"], REASONS)?,
            "the reasons do not add up: {queue}"
        );
        Ok(accepted)
    };
    Ok([accepted("jobs")?, accepted("payments.fifo")?, accepted("dead")?])
}
