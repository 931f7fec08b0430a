//! At the owner of a partition: tells the queues that read it when it has new records. An idle partition costs a waiting task.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tidemill_partition_log::{LogState, PartitionLog};
use tidemill_types::{Epoch, GroupName, PartitionId, Revision};
use tokio::{task::JoinSet, time::Instant};

use super::Sends;
use crate::state_topic;

/// The shortest time between two notices about one partition, and between two searches for partitions that queues read.
const PAUSE: Duration = Duration::from_secs(1);
/// How often every partition is checked for acknowledged records, in case a notice was lost.
const FALLBACK: Duration = Duration::from_hours(1);

/// The logs that have a task.
struct Followed<'a> {
    sends: &'a Arc<Sends>,
    logs: BTreeSet<(PartitionId, Epoch)>,
    tasks: JoinSet<(PartitionId, Epoch)>,
    /// The versions of the metadata and of the owned partitions at the last search.
    searched: (Revision, u64),
    checked_all: Instant,
}

/// Runs until it is dropped.
pub(crate) fn run(sends: &Arc<Sends>) -> BoxFuture<'_, ()> {
    let mut followed = Followed {
        sends,
        logs: BTreeSet::new(),
        tasks: JoinSet::new(),
        searched: (Revision(0), 0),
        checked_all: Instant::now(),
    };
    let task = sends.node.background().task("queue partitions").every(FALLBACK).min_pause(PAUSE);
    let task =
        task.on_change(sends.metadata.mirror().changed()).on_change(sends.ownership.owned().subscribe());
    task.run(move || {
        followed.search();
        std::future::ready(())
    })
}

impl Followed<'_> {
    fn search(&mut self) {
        let sends = self.sends;
        while let Some(ended) = self.tasks.try_join_next() {
            match ended {
                Ok(key) => {
                    self.logs.remove(&key);
                }
                Err(error) => tracing::error!(%error, "a task that follows a queue's partition failed"),
            }
        }
        let owned = *sends.ownership.owned().subscribe().borrow();
        let table = sends.metadata.mirror().table();
        let (revision, was_owned) = std::mem::replace(&mut self.searched, (table.revision(), owned));
        let is_redefined = table.changed_since(revision).is_none_or(|mut changes| changes.next().is_some());
        drop(table);
        if is_redefined || owned != was_owned {
            let mut logs = sends.ownership.owned().logs();
            logs.retain(|log| {
                log.state() == LogState::Serving && !self.logs.contains(&(log.id(), log.epoch()))
            });
            logs.sort_by_key(|log| log.id());
            for log in logs.into_iter().filter(|log| !sends.all_readers(log.id()).is_empty()) {
                self.logs.insert((log.id(), log.epoch()));
                self.tasks.spawn(follow(sends.clone(), log));
            }
        }
        // A queue that was deleted or has given up a topic may have been the last to need its records.
        if is_redefined || self.checked_all.elapsed() >= FALLBACK {
            self.checked_all = Instant::now();
            sends.trim_soon(self.logs.iter().map(|(id, _)| *id));
        }
    }
}

async fn follow(sends: Arc<Sends>, log: Arc<PartitionLog>) -> (PartitionId, Epoch) {
    while !matches!(log.state(), LogState::Closed | LogState::Dropped) {
        let end = log.last_stable_offset();
        sends.announce(log.id());
        tokio::time::sleep(PAUSE).await;
        log.wait_for_stable(end).await;
    }
    (log.id(), log.epoch())
}

impl Sends {
    fn all_readers(&self, id: PartitionId) -> Vec<GroupName> {
        let table = self.metadata.mirror().table();
        table
            .topic(id.topic)
            .map_or_else(Vec::new, |topic| self.metadata.all_readers(&table, topic.name.as_str()))
    }

    fn announce(&self, id: PartitionId) {
        self.trim_soon(std::iter::once(id));
        // Without the state topic no queue has a coordinator yet, and the first one looks at every queue.
        if let Ok(state) = self.metadata.topic(state_topic::NAME) {
            let readers = self.all_readers(id).into_iter();
            self.calls.notify(readers.map(|name| (state_topic::partition_of(&state, &name), Some(name))));
        }
    }
}
