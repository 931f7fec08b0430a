//! The progress of the feeds of one queue.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_base::error::RequestError;
use tidemill_queue::{Now, Options, PartitionQueue};
use tidemill_types::PartitionId;
use tokio::{sync::watch, time::Instant};

use super::{
    activity::Activity,
    machine::{Changes, queue_time},
};

/// How far a feed is.
#[derive(Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The offset that it has reached, once its partition is open.
    pub(crate) cursor: Option<u64>,
    /// Whether it waits for room in the index.
    pub(crate) paused: bool,
}

/// The running feeds of a queue.
#[derive(Default)]
pub(crate) struct Feeds {
    pub(crate) cursors: BTreeMap<PartitionId, watch::Receiver<Progress>>,
    /// The log start that the queue was last trimmed to.
    log_starts: BTreeMap<PartitionId, u64>,
    /// The errors of the feeds whose last step failed.
    errors: BTreeMap<PartitionId, RequestError>,
    pub(crate) wanted_until: Option<Instant>,
    /// Where a receive last found a feed waiting for the bucket. `None` stands for the search for its first offset.
    pub(crate) stalled: BTreeMap<PartitionId, Option<u64>>,
}

impl Feeds {
    pub(crate) fn note_stall(&mut self, id: PartitionId, stalled: Option<Option<u64>>) {
        match stalled {
            Some(at) => self.stalled.insert(id, at),
            None => self.stalled.remove(&id),
        };
    }

    /// Why a running feed cannot read its partition.
    pub(crate) fn last_error(&self) -> Option<String> {
        self.errors.iter().find(|(id, _)| self.cursors.contains_key(*id)).map(|(_, error)| error.to_string())
    }

    pub(crate) fn note(&mut self, id: PartitionId, error: Option<&RequestError>) {
        self.errors.remove(&id);
        self.errors.extend(error.map(|error| (id, error.clone())));
    }

    /// How much longer requests want the feeds to wait for records.
    pub(crate) fn wanted_for(&self) -> Duration {
        self.wanted_until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn is_wanted(&self) -> bool {
        !self.wanted_for().is_zero()
    }
}

impl Activity {
    /// Removes the messages before `log_start` ahead of every later operation. A feed would notice only at its next read.
    pub(crate) fn trim(&self, id: PartitionId, log_start: u64) -> Result<(), RequestError> {
        let mut feeds = self.feeds.lock();
        if log_start <= feeds.log_starts.get(&id).copied().unwrap_or(0) {
            return Ok(());
        }
        let name = self.name.clone();
        self.handle.submit(move |machine, now| {
            let is_mirrored = machine.is_mirrored(id);
            match machine.store.partition_mut(&name, id) {
                Some(partition) if is_mirrored && partition.is_empty() => {
                    skip_to(partition, log_start, queue_time(now));
                }
                Some(partition) => partition.trim(log_start, queue_time(now)),
                None => {}
            }
            Changes::of(Vec::new(), name)
        })?;
        feeds.log_starts.insert(id, log_start);
        Ok(())
    }
}

/// Moves an empty queue forward without counting the offsets, which the source's queue has dealt with.
pub(crate) fn skip_to(partition: &mut PartitionQueue, offset: u64, now: Now) {
    partition.index(&[], now.wall_ms, offset, &Options::default(), now);
}
