//! Passes the reports in the effects of the state machines to the tasks that act on them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::GroupName;
use tokio::{sync::Notify, time::Instant};

/// How long a queue counts as restricted after its state machine has reported that.
const RESTRICTED_FOR: Duration = Duration::from_secs(3);

/// What a state machine has found that it cannot deal with itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Report {
    /// The queue has messages to move.
    MovesDue,
    /// The queue is to be deleted.
    Abandoned,
    /// The queue does not admit every send.
    Restricted,
    /// The queue's counts may have changed.
    Changed,
}

/// The queues that wait for one task.
#[derive(Default)]
struct Worklist {
    names: Mutex<BTreeSet<GroupName>>,
    signal: Notify,
}

impl Worklist {
    fn add(&self, name: &GroupName) {
        self.names.lock().insert(name.clone());
        self.signal.notify_one();
    }

    async fn take(&self) -> BTreeSet<GroupName> {
        self.signal.notified().await;
        std::mem::take(&mut *self.names.lock())
    }
}

/// The reports of all state machines on this broker, until the parts that act on them take them.
#[derive(Default)]
pub(crate) struct Reports {
    moves_due: Worklist,
    abandoned: Worklist,
    changed: Mutex<BTreeSet<GroupName>>,
    /// Each with the time of its latest report.
    restricted: Mutex<BTreeMap<GroupName, Instant>>,
}

impl Reports {
    pub(crate) fn add(&self, name: &GroupName, report: Report) {
        match report {
            Report::MovesDue => self.moves_due.add(name),
            Report::Abandoned => self.abandoned.add(name),
            Report::Changed => {
                self.changed.lock().insert(name.clone());
            }
            Report::Restricted => {
                self.restricted.lock().insert(name.clone(), Instant::now());
            }
        }
    }

    /// Waits for queues that have messages to move.
    pub(crate) async fn take_moves_due(&self) -> BTreeSet<GroupName> {
        self.moves_due.take().await
    }

    /// Waits for queues that are to be deleted.
    pub(crate) async fn take_abandoned(&self) -> BTreeSet<GroupName> {
        self.abandoned.take().await
    }

    pub(crate) fn take_changed(&self) -> BTreeSet<GroupName> {
        std::mem::take(&mut *self.changed.lock())
    }

    pub(crate) fn is_restricted(&self, name: &GroupName) -> bool {
        self.restricted.lock().contains_key(name)
    }

    pub(crate) fn sweep(&self) {
        let now = Instant::now();
        self.restricted.lock().retain(|_, seen| now < *seen + RESTRICTED_FOR);
    }
}
