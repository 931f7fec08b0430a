//! Lets concurrent requests without keys share a partition for a while, so that they can share its batches.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tidemill_types::TopicId;
use tokio::time::Instant;

/// The longest turn. It also bounds the share of the requests that an unavailable partition gets.
const TURN_TIME: Duration = Duration::from_millis(100);
/// A turn takes no request that would bring it above this many bytes, so that a burst is spread over the partitions.
const TURN_BYTES: usize = 256 << 10;

/// The topics that have requests without keys in progress. Clones share them.
#[derive(Clone, Default)]
pub(in crate::messages) struct Turns(Arc<Mutex<HashMap<TopicId, Current>>>);

/// The latest turn of a topic.
struct Current {
    number: u32,
    began: Instant,
    bytes: usize,
    /// The topic's requests in progress, of any turn.
    requests: usize,
}

/// The turn of a request. Keep it until the request has ended.
pub(super) struct Turn {
    pub(super) number: u32,
    topic: TopicId,
    turns: Turns,
}

impl Turns {
    /// Joins the topic's current turn, or begins the one that `next` returns. A lone request always begins one.
    pub(super) fn take(
        &self,
        topic: TopicId,
        bytes: usize,
        now: Instant,
        next: impl FnOnce() -> u32,
    ) -> Turn {
        let mut topics = self.0.lock();
        let current = topics.entry(topic).or_insert(Current { number: 0, began: now, bytes: 0, requests: 0 });
        if current.requests == 0 || now >= current.began + TURN_TIME || current.bytes + bytes > TURN_BYTES {
            *current = Current { number: next(), began: now, bytes: 0, requests: current.requests };
        }
        current.bytes += bytes;
        current.requests += 1;
        Turn { number: current.number, topic, turns: self.clone() }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut topics = self.turns.0.lock();
        if let Entry::Occupied(mut current) = topics.entry(self.topic) {
            current.get_mut().requests -= 1;
            if current.get().requests == 0 {
                current.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_concurrent_requests_share_a_turn_and_only_up_to_its_limits() {
        let (turns, now, mut numbers) = (Turns::default(), Instant::now(), 1_u32..);
        let mut take = |topic, bytes, at| turns.take(TopicId(topic), bytes, at, || numbers.next().unwrap());
        assert_eq!(take(1, 100, now).number, 1);
        assert_eq!(take(1, 100, now).number, 2);
        let concurrent = [
            take(1, 100, now),
            take(2, 100, now),
            take(1, 100, now + TURN_TIME / 2),
            take(1, 100, now + TURN_TIME),
            take(1, TURN_BYTES - 100, now + TURN_TIME),
            take(1, 1, now + TURN_TIME),
        ];
        assert_eq!(concurrent.each_ref().map(|turn| turn.number), [3, 4, 3, 5, 5, 6]);
        drop(concurrent);
        assert!(turns.0.lock().is_empty());
    }
}
