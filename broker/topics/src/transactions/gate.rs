//! C2: pauses commits for a moment, so that a recovery point has all markers of a transaction or none.
//!
//! The pause only makes that likely. The proof is the count of commits, which must not change while the point is taken.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemill_broker_base::{deadline::Deadline, error::RequestError, metadata::name_of};
use tidemill_transaction::TRANSACTIONS_TOPIC;
use tidemill_types::{Epoch, PartitionId};
use tokio::{sync::watch, time::Instant};

use super::Transactions;

/// The longest wait for the markers of earlier commits. Later commits wait meanwhile.
const DRAIN: Duration = Duration::from_secs(1);
/// A pause ends after this long, even if the broker that asked for it is gone.
const MAX_PAUSE: Duration = Duration::from_secs(3);

#[derive(Default)]
struct State {
    /// The end of each pause, by the ID of its recovery point.
    pauses: BTreeMap<u64, Instant>,
    /// Commit requests in progress, and commits whose markers are being written.
    active: usize,
    /// The commits whose markers this broker has begun to write.
    begun: u64,
}

/// The commits of this broker's coordinators.
#[derive(Clone, Default)]
pub(super) struct Gate(Arc<watch::Sender<State>>);

/// Counts as active until it is dropped.
pub(super) struct Active(Gate);

impl Drop for Active {
    fn drop(&mut self) {
        let Self(Gate(state)) = self;
        state.send_if_modified(|s| {
            s.active -= 1;
            s.active == 0 && !s.pauses.is_empty()
        });
    }
}

impl Gate {
    /// Admits a commit request once no pause applies.
    pub(super) async fn admit(&self) -> Active {
        let mut changed = self.0.subscribe();
        loop {
            let mut paused_until = None;
            self.0.send_if_modified(|s| {
                s.pauses.retain(|_, until| *until > Instant::now());
                paused_until = s.pauses.values().min().copied();
                s.active += usize::from(paused_until.is_none());
                false
            });
            let Some(until) = paused_until else { return Active(self.clone()) };
            // Either way, the pauses are read again.
            let _woken_or_expired = tokio::time::timeout_at(until, changed.changed()).await;
        }
    }

    /// Call it before the first marker of a commit is sent.
    pub(super) fn begin_markers(&self) -> Active {
        self.0.send_if_modified(|s| {
            s.active += 1;
            s.begun += 1;
            false
        });
        Active(self.clone())
    }

    fn pause(&self, id: u64) {
        self.0.send_modify(|s| {
            s.pauses.insert(id, Instant::now() + MAX_PAUSE);
        });
    }

    /// Waits until nothing is active, and returns the count of commits at that moment.
    async fn drained(&self, deadline: Deadline) -> Result<u64, RequestError> {
        let mut state = self.0.subscribe();
        let waiting = async { state.wait_for(|s| s.active == 0).await.map(|s| s.begun).ok() };
        let begun = deadline.bound(waiting).await.ok().flatten();
        begun.ok_or_else(|| {
            RequestError::not_ready("the markers of a committed transaction are not written yet")
        })
    }

    fn resume(&self, id: u64) -> u64 {
        self.0.send_modify(|s| {
            s.pauses.remove(&id);
        });
        self.0.borrow().begun
    }
}

impl Transactions {
    /// Pauses commits, and waits until every earlier one has all its markers. Returns the count of commits, and the
    /// coordinators that this is true of.
    pub async fn pause_commits(&self, id: u64) -> Result<(u64, Vec<(PartitionId, Epoch)>), RequestError> {
        let deadline = Deadline::within(DRAIN);
        self.gate.pause(id);
        self.gate.drained(deadline).await?;
        let mut coordinators = Vec::new();
        if let Ok(topic) = self.metadata.topic(TRANSACTIONS_TOPIC) {
            let logs = topic.partitions().filter_map(|id| self.ownership.owned().log(id));
            for log in logs.collect::<Vec<_>>() {
                // A coordinator responds to a commit just before it begins the markers, and to this query after that.
                let handle = self.coordinators.get(&log, &name_of(&topic, log.id()), deadline).await?;
                handle.query(deadline, |_| ()).await?;
                coordinators.push((log.id(), log.epoch()));
            }
        }
        Ok((self.gate.drained(deadline).await?, coordinators))
    }

    /// Ends a pause, and returns the count of commits.
    pub fn resume_commits(&self, id: u64) -> u64 {
        self.gate.resume(id)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_waits_for_earlier_markers_and_holds_later_commits_until_it_ends() {
        let gate = Gate::default();
        let markers = gate.begin_markers();
        gate.pause(7);
        assert!(gate.drained(Deadline::within(DRAIN)).await.is_err());
        drop(markers);
        assert_eq!(gate.drained(Deadline::within(DRAIN)).await.unwrap(), 1);

        let mut later = Box::pin(gate.admit());
        assert!((&mut later).now_or_never().is_none());
        assert_eq!(gate.resume(7), 1);
        assert!(later.now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_that_is_never_ended_expires_and_the_count_shows_it() {
        let (gate, began) = (Gate::default(), Instant::now());
        gate.pause(7);
        let _request = gate.admit().await;
        assert_eq!(began.elapsed(), MAX_PAUSE);
        let _markers = gate.begin_markers();
        assert_eq!(gate.resume(7), 1);
    }
}
