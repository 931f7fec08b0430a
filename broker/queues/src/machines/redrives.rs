//! Tells each running redrive which of its messages have moved. The queue's state shows only that a message is gone, and a
//! purge or a worker can have removed it too.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tidemill_types::PartitionId;

/// A partition and an offset.
type Message = (PartitionId, u64);

#[derive(Default)]
struct Progress {
    marked: BTreeSet<Message>,
    moved: BTreeSet<Message>,
}

/// The running redrives of one queue. Report a mark or a move inside the operation that changes the queue's state, so that
/// both agree.
#[derive(Clone, Default)]
pub(crate) struct Redrives(Arc<Mutex<Vec<Weak<Mutex<Progress>>>>>);

/// One redrive. It is forgotten when its last clone is dropped.
#[derive(Clone)]
pub(crate) struct RunningRedrive {
    all: Redrives,
    progress: Arc<Mutex<Progress>>,
}

impl Redrives {
    pub(crate) fn begin(&self) -> RunningRedrive {
        let (progress, mut all) = (Arc::default(), self.0.lock());
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&progress));
        RunningRedrive { all: self.clone(), progress }
    }

    /// Credits a message to the redrive that marked it last, if that is still running.
    pub(crate) fn note_moved(&self, message: Message) {
        for progress in self.0.lock().iter().filter_map(Weak::upgrade) {
            let mut progress = progress.lock();
            if progress.marked.remove(&message) {
                progress.moved.insert(message);
            }
        }
    }
}

impl RunningRedrive {
    pub(crate) fn note_marked(&self, message: Message) {
        // The message may have returned to the queue from another redrive, whose destination refused it.
        for other in self.all.0.lock().iter().filter_map(Weak::upgrade) {
            other.lock().marked.remove(&message);
        }
        self.progress.lock().marked.insert(message);
    }

    pub(crate) fn has_moved(&self, message: Message) -> bool {
        self.progress.lock().moved.contains(&message)
    }

    pub(crate) fn count_moved(&self) -> u64 {
        self.progress.lock().moved.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    #[test]
    fn concurrent_redrives_count_only_their_own_messages() {
        let [purged, moved, refused, other] =
            [0, 1, 2, 3].map(|offset| (PartitionId { topic: TopicId(1), index: 0 }, offset));
        let redrives = Redrives::default();
        let (first, second) = (redrives.begin(), redrives.begin());
        for message in [purged, moved, refused] {
            first.note_marked(message);
        }
        for message in [refused, other] {
            second.note_marked(message);
        }
        for message in [moved, refused, other] {
            redrives.note_moved(message);
        }
        assert_eq!([purged, moved, refused, other].map(|m| first.has_moved(m)), [false, true, false, false]);
        assert_eq!((first.count_moved(), second.count_moved()), (1, 2));

        drop((first, second));
        let _third = redrives.begin();
        assert_eq!(redrives.0.lock().len(), 1);
    }
}
