//! Keeps a producer's first batches in order while their partition moves.
//!
//! The previous owner refuses a batch, and the producer may send its next one to the new owner before it learns of that. If the
//! new owner adopted this one, the first could never be written. Producers retry in order, so it adopts only a retry.

use std::{collections::HashMap, time::Duration};

use super::{Sequenced, ahead};

/// How long an earlier batch may be on its way, after a takeover or a refusal. It is the default timeout of Kafka's requests.
const WINDOW: Duration = Duration::from_secs(30);
/// Further producers are not remembered, so they are refused until the window after the takeover ends.
const MAX_PRODUCERS: usize = 1_024;

/// For each unknown producer that was refused: the first sequence of that batch, and when it was refused.
#[derive(Debug, Default)]
pub(crate) struct Overtaking(HashMap<i64, (i32, Duration)>);

impl Overtaking {
    /// Whether an unknown producer may begin with `batch`. `moved` is when this owner took the partition over from another.
    pub(crate) fn admits(&mut self, batch: &Sequenced, moved: Duration, now: Duration) -> bool {
        self.0.retain(|_, (_, refused)| now < *refused + WINDOW);
        match self.0.get(&batch.id) {
            Some((first, _)) => ahead(batch.first, *first) <= 0,
            None if now >= moved + WINDOW => true,
            None => {
                if self.0.len() < MAX_PRODUCERS {
                    self.0.insert(batch.id, (batch.first, now));
                }
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admits(overtaking: &mut Overtaking, id: i64, first: i32, second: u64) -> bool {
        let batch = Sequenced { id, epoch: 0, first, last: first };
        overtaking.admits(&batch, Duration::ZERO, Duration::from_secs(second))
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
