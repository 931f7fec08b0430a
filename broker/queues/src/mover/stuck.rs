//! Remembers the queues whose dead letters cannot move until somebody frees space or changes the configuration.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tidemill_broker_base::error::RequestError;
use tidemill_types::GroupName;
use tokio::time::Instant;

use super::Mover;

/// A blocked mover tries again within 10 seconds. Without an attempt, the messages are gone or the coordinator has moved.
const VALIDITY: Duration = Duration::from_secs(25);

/// For each queue its ID, the last error and when that was seen.
#[derive(Default)]
pub(super) struct StuckMoves(Mutex<BTreeMap<GroupName, (u64, RequestError, Instant)>>);

impl StuckMoves {
    /// Returns whether that is new: the queue was not stuck until now.
    pub(super) fn note(&self, name: &GroupName, queue_id: u64, error: &RequestError) -> bool {
        let earlier = self.0.lock().insert(name.clone(), (queue_id, error.clone(), Instant::now()));
        earlier.is_none_or(|(id, _, seen)| id != queue_id || seen.elapsed() >= VALIDITY)
    }

    pub(super) fn clear(&self, name: &GroupName) {
        self.0.lock().remove(name);
    }

    /// Also forgets those that are no longer valid.
    fn current(&self) -> Vec<(GroupName, u64, RequestError)> {
        let mut all = self.0.lock();
        all.retain(|_, (_, _, seen)| seen.elapsed() < VALIDITY);
        all.iter().map(|(name, (id, error, _))| (name.clone(), *id, error.clone())).collect()
    }
}

impl Mover {
    /// The queues on this broker that have dead letters which cannot move, each with the error.
    pub fn stuck_dead_letters(&self) -> Vec<(GroupName, RequestError)> {
        let mut all = self.stuck_moves.current();
        all.retain(|(name, id, _)| self.catalog.definition(name).is_ok_and(|queue| queue.options.id == *id));
        all.into_iter().map(|(name, _, error)| (name, error)).collect()
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::ErrorCode;

    use super::*;

    #[test]
    fn a_queue_is_newly_stuck_only_once_until_its_messages_move() {
        let (stuck, name) = (StuckMoves::default(), GroupName::new("q").unwrap());
        let error = RequestError::new(ErrorCode::UnknownTopic, "no destination");
        assert_eq!([1, 1, 2, 2].map(|id| stuck.note(&name, id, &error)), [true, false, true, false]);
        stuck.clear(&name);
        assert!(stuck.note(&name, 2, &error));
    }
}
