//! One charge for the small pieces of a request, so that they do not each take the lock of the budget twice.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::{Charge, Pool};

/// The largest shared charge. It lasts as long as its slowest piece, so this limits what one stuck piece keeps from others.
const MAX_SHARED_BYTES: usize = 64 << 10;
/// A larger piece is charged alone. This limits the unused rest of a shared charge to an eighth.
const MAX_PIECE_BYTES: usize = MAX_SHARED_BYTES / 8;

/// Charges a pool once for several pieces whose sizes are known in advance.
#[derive(Debug)]
pub struct Prepayment {
    pool: Pool,
    /// Only the task of one request takes this lock.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The bytes of the small pieces that have not asked yet.
    expected: usize,
    /// The current charge, and how many of its bytes no piece has taken.
    paid: Option<(Arc<Charge>, usize)>,
}

impl Prepayment {
    /// Expects pieces of these sizes. Nothing is charged yet.
    #[must_use]
    pub fn new(pool: Pool, sizes: impl Iterator<Item = usize>) -> Self {
        let expected = sizes.filter(|bytes| *bytes <= MAX_PIECE_BYTES).sum();
        Self { pool, state: Mutex::new(State { expected, paid: None }) }
    }

    /// A charge that covers a piece of `bytes`, and ends when all of its pieces have dropped it. It never waits, and never
    /// overtakes a waiting request. After `None`, the caller charges the piece itself.
    #[must_use]
    pub fn take(&self, bytes: usize) -> Option<Arc<Charge>> {
        if bytes > MAX_PIECE_BYTES {
            return None;
        }
        let mut state = self.state.lock();
        let wanted = state.expected.min(MAX_SHARED_BYTES);
        state.expected = state.expected.saturating_sub(bytes);
        let (charge, unused) = match state.paid.take() {
            Some((charge, unused)) if unused >= bytes => (charge, unused),
            _ if wanted <= bytes => return None,
            _ => (Arc::new(self.pool.try_charge(None, wanted)?), wanted),
        };
        state.paid = Some((charge.clone(), unused - bytes));
        Some(charge)
    }

    /// Leaves the current charge to the pieces that have it. Call this before waiting for anything, or the request could wait
    /// for memory that only it can free.
    pub fn release(&self) {
        self.state.lock().paid = None;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn prepayment(pool: &Pool, sizes: &[usize]) -> Prepayment {
        Prepayment::new(pool.clone(), sizes.iter().copied())
    }

    #[test]
    fn small_pieces_share_two_locks_and_the_last_one_frees_the_memory() {
        let pool = Pool::fixed(1 << 20);
        let prepayment = prepayment(&pool, &[300; 100]);
        let mut pieces: Vec<_> = (0..100).map(|_| prepayment.take(300).unwrap()).collect();
        drop(prepayment);
        pieces.truncate(1);
        assert_eq!(pool.budget_locks(), 1);
        assert_eq!(pool.used(), 30_000);
        pieces.clear();
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn every_piece_is_covered_and_a_stuck_one_keeps_little() {
        let pool = Pool::fixed(1 << 20);
        let prepayment = prepayment(&pool, &[5_000; 100]);
        let mut pieces = Vec::new();
        for count in 1..=100 {
            pieces.push(prepayment.take(5_000).unwrap());
            assert!(pool.used() >= count * 5_000);
        }
        assert!(pool.used() <= 500_000 / 7 * 8);
        prepayment.release();
        pieces.truncate(1);
        assert_eq!(pool.used(), MAX_SHARED_BYTES as u64);
    }

    #[test]
    fn a_single_piece_and_a_large_one_are_left_to_the_caller() {
        let pool = Pool::fixed(1 << 20);
        let prepayment = prepayment(&pool, &[MAX_PIECE_BYTES + 1, 10]);
        assert!(prepayment.take(MAX_PIECE_BYTES + 1).is_none());
        assert!(prepayment.take(10).is_none());
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test]
    async fn it_does_not_overtake_a_waiting_request() {
        let pool = Pool::fixed(1_000);
        let _used = pool.count(None, 600);
        let mut waiting = Box::pin(pool.charge(None, 600));
        assert!((&mut waiting).now_or_never().is_none());
        assert!(prepayment(&pool, &[10, 10]).take(10).is_none());
    }
}
