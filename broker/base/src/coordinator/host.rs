//! Starts a coordinator for every partition of an internal topic that this broker serves.

use std::{collections::HashMap, time::Duration};

use tidemill_partition_log::LogState;
use tidemill_types::{Epoch, PartitionId};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    handle::{Coordinators, Handle, Stage},
    inbox::{Inbox, QUEUE},
    machine::StateMachine,
    runner::Runner,
};
use crate::{
    metadata::{Metadata, Topic},
    node::Node,
    ownership::Ownership,
};

/// Delay before a coordinator that stopped is loaded again.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// Keeps `coordinators` in step with the partitions of the topic `name`. `empty` creates the state to replay a log into.
pub async fn run<M: StateMachine>(
    node: &Node,
    metadata: &Metadata,
    ownership: &Ownership,
    name: &str,
    coordinators: &Coordinators<M>,
    empty: impl Fn(&Topic, PartitionId) -> M,
) {
    let mut owned = ownership.owned().subscribe();
    let mut tasks: JoinSet<(PartitionId, Epoch)> = JoinSet::new();
    let mut running: HashMap<PartitionId, Epoch> = HashMap::new();
    // These count as running until `restart_at`.
    let mut stopped: Vec<(PartitionId, Epoch)> = Vec::new();
    let mut restart_at: Option<Instant> = None;
    loop {
        owned.mark_unchanged();
        if let Ok(topic) = metadata.topic(name) {
            let logs = topic.partitions().filter_map(|id| ownership.owned().log(id));
            for log in logs.filter(|l| l.state() == LogState::Serving) {
                let (id, epoch) = (log.id(), log.epoch());
                if running.get(&id).is_some_and(|e| *e >= epoch) {
                    continue;
                }
                running.insert(id, epoch);
                let (operations, queue) = mpsc::channel(QUEUE);
                let (polls, waiting_polls) = mpsc::channel(QUEUE);
                let (stage_tx, stage) = watch::channel(Stage::Loading);
                coordinators.insert(id, Handle { log: Some(log.clone()), operations, polls, stage });
                let runner = Runner::new(
                    empty(&topic, id),
                    log,
                    Inbox::new(queue),
                    waiting_polls,
                    node.clock().clone(),
                );
                tasks.spawn(async move {
                    runner.run(stage_tx).await;
                    (id, epoch)
                });
            }
        }
        tokio::select! {
            changed = owned.changed() => if changed.is_err() { return },
            Some(ended) = tasks.join_next(), if !tasks.is_empty() => match ended {
                Ok((id, epoch)) => {
                    coordinators.remove(id, epoch);
                    stopped.push((id, epoch));
                    restart_at.get_or_insert(Instant::now() + RESTART_DELAY);
                }
                Err(error) => tracing::error!(%error, topic = name, "a coordinator failed"),
            },
            () = sleep_until(restart_at.unwrap_or_else(Instant::now)), if restart_at.is_some() => {
                restart_at = None;
                for (id, epoch) in stopped.drain(..) {
                    if running.get(&id) == Some(&epoch) {
                        running.remove(&id);
                    }
                }
            }
        }
    }
}
