//! A mirror of members, topics and partitions, kept by a watch.

mod departures;
mod events;
mod follow;
mod recent;
mod table;
mod topics;

use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard};
use tidemill_runtime::Opaque;
use tidemill_types::Revision;
use tokio::sync::{broadcast, watch};

pub(crate) use self::follow::follow;
pub use self::{
    events::{MetaEvents, ViewEvent},
    recent::Changed,
    table::MetaTable,
    topics::{TopicsEvent, TopicsWatch},
};
use crate::Progress;

/// The mirror. Cheap to clone. It is behind the quorum by one network trip and may be behind by more when the quorum
/// cannot be reached: a hint, never a proof.
#[derive(Clone, Debug)]
pub struct MetaMirror {
    inner: Arc<Opaque<Shared>>,
}

#[derive(Debug)]
struct Shared {
    table: RwLock<MetaTable>,
    /// Revision of the table, `None` before the first view.
    revision: watch::Sender<Option<Revision>>,
    events: broadcast::Sender<ViewEvent>,
}

/// Events that a slow receiver may be behind before it is told to read the table again.
const EVENTS_KEPT: usize = 4_096;

impl MetaMirror {
    fn new() -> Self {
        Self {
            inner: Arc::new(Opaque::new(Shared {
                table: RwLock::new(MetaTable::default()),
                revision: watch::Sender::new(None),
                events: broadcast::Sender::new(EVENTS_KEPT),
            })),
        }
    }

    /// The table; hold the guard shortly and never across an await: the watch waits for it.
    pub fn table(&self) -> RwLockReadGuard<'_, MetaTable> {
        self.inner.table.read()
    }

    /// As [`Self::table`], for code whose caller may hold the table already. It does not let a waiting change go first.
    pub fn table_recursive(&self) -> RwLockReadGuard<'_, MetaTable> {
        self.inner.table.read_recursive()
    }

    /// Revision of the table; `None` before the first view came.
    #[must_use]
    pub fn revision(&self) -> Option<Revision> {
        *self.inner.revision.borrow()
    }

    /// A receiver that wakes at each change of the table.
    #[must_use]
    pub fn changed(&self) -> watch::Receiver<Option<Revision>> {
        self.inner.revision.subscribe()
    }

    /// Waits until the table is at least at this revision, such as that of a command just applied. With
    /// `Revision(0)`: until there is a table.
    pub async fn at_least(&self, revision: Revision) {
        let mut rx = self.inner.revision.subscribe();
        // The sender lives in `self`.
        let _closed = rx.wait_for(|r| r.is_some_and(|r| r >= revision)).await;
    }

    /// Waits until the table is at the revision of `progress`. Unlike [`Self::at_least`], it does not wait for the watch's
    /// keep-alive if the last commands changed nothing that is mirrored.
    pub async fn catch_up(&self, progress: Progress) {
        self.at_least(progress.last_change).await;
        if self.revision() < Some(progress.revision) {
            self.inner.table.write().advance(progress.revision);
            self.publish(progress.revision);
        }
    }

    /// The watch and [`Self::catch_up`] can do this at the same time, and the revision must not go back.
    fn publish(&self, revision: Revision) {
        self.inner.revision.send_if_modified(|known| {
            let is_new = *known < Some(revision);
            *known = (*known).max(Some(revision));
            is_new
        });
    }

    /// Every later change, in order. Take it before reading the table, then nothing is missed.
    #[must_use]
    pub fn events(&self) -> MetaEvents {
        MetaEvents { rx: self.inner.events.subscribe() }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn catching_up_waits_only_for_the_last_change() {
        let mirror = MetaMirror::new();
        let progress = Progress { revision: Revision(9), last_change: Revision(5) };
        mirror.publish(Revision(4));
        assert_eq!(mirror.catch_up(progress).now_or_never(), None);
        mirror.publish(Revision(5));
        assert_eq!(mirror.catch_up(progress).now_or_never(), Some(()));
        // A keep-alive that was under way.
        mirror.publish(Revision(7));
        assert_eq!((mirror.revision(), mirror.table().revision()), (Some(Revision(9)), Revision(9)));
    }
}
