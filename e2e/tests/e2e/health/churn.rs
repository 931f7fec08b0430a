//! Ordinary changes are not problems.

use std::thread::ScopedJoinHandle;

use anyhow::{Result, anyhow, ensure};
use tidemill_e2e::{Cluster, Options};

use super::Cli;

const ROUNDS: usize = 4;

/// Creates, uses and deletes a topic, a group, a queue and an exchange.
fn round(cluster: &Cluster, name: &str) -> Result<()> {
    for line in [
        format!("topic create {name}-topic --partitions 4"),
        format!("queue create {name}-queue"),
        format!("exchange create {name} --type fanout"),
        format!("exchange bind {name} --queue {name}-queue"),
        format!("exchange bind {name} --topic {name}-topic"),
        format!("exchange publish {name} a b c"),
        format!("consume {name}-topic --group {name} --max 1"),
        format!("exchange delete {name}"),
        format!("queue delete {name}-queue --yes"),
        format!("group delete {name}"),
        format!("topic delete {name}-topic --yes"),
    ] {
        cluster.ok(&line)?;
    }
    Ok(())
}

#[test]
fn the_cluster_stays_healthy_while_names_are_created_and_deleted() -> Result<()> {
    let cluster = &Cluster::start(Options { brokers: 2, ..Options::default() })?;
    std::thread::scope(|scope| {
        let clients =
            ["a", "b"].map(|name| scope.spawn(move || (0..ROUNDS).try_for_each(|_| round(cluster, name))));
        while !clients.iter().all(ScopedJoinHandle::is_finished) {
            let problems = cluster.problems()?;
            ensure!(problems.is_empty(), "false alarm: {problems:?}");
        }
        clients.into_iter().try_for_each(|client| client.join().map_err(|_| anyhow!("a client panicked"))?)
    })
}
