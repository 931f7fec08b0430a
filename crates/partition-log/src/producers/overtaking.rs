//! Keeps a producer's first batches in order while their partition moves.
//!
//! The previous owner refuses a batch, and the producer may send its next one to the new owner before it learns of that. If the
//! new owner adopted this one, the first could never be written. Producers retry in order, so it adopts only a retry.

use std::{collections::BTreeMap, time::Duration};

use tidemill_types::PartitionId;

use super::{Sequenced, ahead};

/// How long an earlier batch may be on its way, after a takeover or a refusal. It is the default timeout of Kafka's requests.
const WINDOW: Duration = Duration::from_secs(30);
/// Further refusals are not remembered, so their producers wait until the window after the takeover ends.
const MAX_REFUSALS: usize = 16_384;

/// For each partition of a broker and each unknown producer that it has refused: the first sequence of that batch, and the time.
#[derive(Debug, Default)]
pub(crate) struct Overtaking(BTreeMap<(PartitionId, i64), (i32, Duration)>);

impl Overtaking {
    /// Whether an unknown producer may begin with `batch`. `moved` is when this broker took the partition over.
    pub(crate) fn admits(
        &mut self,
        id: PartitionId,
        batch: &Sequenced,
        moved: Duration,
        now: Duration,
    ) -> bool {
        let is_recent = |since: Duration| now < since + WINDOW;
        match self.0.get(&(id, batch.id)) {
            Some(&(first, refused)) if is_recent(refused) => ahead(batch.first, first) <= 0,
            _ if !is_recent(moved) => true,
            _ => {
                if self.0.len() >= MAX_REFUSALS {
                    self.0.retain(|_, (_, refused)| is_recent(*refused));
                }
                if self.0.len() < MAX_REFUSALS {
                    self.0.insert((id, batch.id), (batch.first, now));
                }
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemill_types::TopicId;

    use super::*;

    fn admits(overtaking: &mut Overtaking, id: i64, first: i32, second: u64) -> bool {
        let partition = PartitionId { topic: TopicId(1), index: 0 };
        let batch = Sequenced { id, epoch: 0, first, last: first };
        overtaking.admits(partition, &batch, Duration::ZERO, Duration::from_secs(second))
    }

    #[test]
    fn after_a_move_only_a_retry_or_an_earlier_batch_is_adopted() {
        let mut o = Overtaking::default();
        assert_eq!([6, 7, 6, 5].map(|first| admits(&mut o, 1, first, 1)), [false, false, true, true]);
    }

    #[test]
    fn a_refusal_outlasts_the_window_of_the_move_but_not_its_own() {
        let mut o = Overtaking::default();
        assert!(!admits(&mut o, 1, 6, 29));
        assert!(!admits(&mut o, 1, 7, 31));
        assert!(admits(&mut o, 2, 7, 31));
        assert!(admits(&mut o, 1, 7, 59));
    }
}
