//! Idle queues are not visited, and a send still reaches one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tidemill_client::{Client, v1};
use tokio::time::Instant;

use super::amqp::Connection;
use crate::hosts::Host;

/// Longer than a queue keeps reading after a request.
const SETTLE: Duration = Duration::from_secs(40);
const IDLE: Duration = Duration::from_secs(60);
/// How long the metrics may take to show a send.
const NOTICE: Duration = Duration::from_secs(5);

/// Either broker may coordinate the queues, so this is the sum over both.
fn metric(brokers: &[Host], name: &str, label: &str) -> Result<u64> {
    let value = |broker: &Host| -> Option<u64> {
        let metrics = broker.metrics();
        let line = metrics.lines().find(|line| line.starts_with(name) && line.contains(label))?;
        line.rsplit(' ').next()?.parse().ok()
    };
    brokers.iter().filter_map(value).reduce(|a, b| a + b).with_context(|| format!("{name} is missing"))
}

/// Waiting on `connection` sends its heartbeats.
pub(super) async fn check(client: &Client, brokers: &[Host], connection: &mut Connection) -> Result<()> {
    let queues = client.queues();
    for name in ["empty", "holding", "consumed"] {
        queues.create(v1::CreateQueueRequest { name: name.into(), ..Default::default() }).await?;
    }
    let send = async || -> Result<()> {
        let message = v1::OutgoingMessage { body: "job".into(), ..Default::default() };
        queues.send("holding", vec![message]).await?.pop().context("a response has no result")??;
        Ok(())
    };
    send().await?;
    connection.consume("consumed", 1).await?;
    connection.next(Instant::now() + SETTLE).await?;

    let inspections = || metric(brokers, "tidemill_broker_queue_inspections_total", "");
    let before = inspections()?;
    ensure!(before >= 3, "only {before} inspections were counted");
    connection.next(Instant::now() + IDLE).await?;
    let count = inspections()? - before;
    ensure!(count == 0, "idle queues were inspected {count} times in {IDLE:?}");

    send().await?;
    connection.next(Instant::now() + NOTICE).await?;
    let accepted = metric(brokers, "tidemill_broker_queue_accepted_total", "holding")?;
    ensure!(accepted == 2, "an idle queue has read {accepted} of 2 messages");
    Ok(())
}
