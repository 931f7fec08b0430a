//! Keeps the state of idempotent producers within its pool.
//!
//! A client that creates a producer for each record leaves state behind that would otherwise be kept for a day. When a partition
//! nears its share of the pool, it forgets idle producers sooner. At its share it refuses new producers, and serves the known ones.

use std::time::Duration;

use super::{Appender, state::State};
use crate::{ProduceError, producers::PRODUCER_BYTES};

/// How long an idle producer is remembered while memory is short. No transaction lasts longer, and clients give up a retry after
/// a few minutes.
const SHORT_EXPIRY_MS: i64 = 15 * 60_000;
/// A partition with less memory than this for producers never forgets one early.
const SMALL_BYTES: u64 = 6 << 10;
const RETRY_AFTER: Duration = Duration::from_secs(1);

impl Appender {
    /// Refuses a producer that the partition does not know, unless there is memory for it.
    pub(super) fn admit_producer(&self, state: &mut State, id: i64) -> Result<(), ProduceError> {
        if !state.producers.is_new(id) {
            return Ok(());
        }
        let used = self.charge_producers(state);
        if used + PRODUCER_BYTES as u64 > self.owner.ctx.producers.limit(used) {
            return Err(ProduceError::Overloaded { retry_after: RETRY_AFTER });
        }
        Ok(())
    }

    /// Forgets the producers whose last batch is too old at `now_ms`.
    pub(super) fn expire_producers(&self, state: &mut State, now_ms: i64) {
        let used = state.producers.memory() as u64;
        let is_short = used >= SMALL_BYTES && used >= self.owner.ctx.producers.limit(used) / 4 * 3;
        let early = if is_short { now_ms.saturating_sub(SHORT_EXPIRY_MS) } else { i64::MIN };
        let known = state.producers.len();
        state.producers.expire(self.expired_before(now_ms).max(early));
        if is_short {
            let (partition, forgotten) = (self.owner.id, known - state.producers.len());
            tracing::warn!(
                %partition, known, forgotten,
                "a partition is short of memory for producers, and forgets those that were idle for 15 minutes; reuse producers, or raise memory-bytes"
            );
        }
    }

    /// Brings the charge up to date, and returns its size.
    pub(super) fn charge_producers(&self, state: &mut State) -> u64 {
        let bytes = state.producers.memory();
        if bytes == 0 {
            state.producer_memory = None;
        } else if state.producer_memory.as_ref().is_none_or(|charge| charge.bytes() != bytes) {
            state
                .producer_memory
                .get_or_insert_with(|| Box::new(self.owner.ctx.producers.empty(None)))
                .set(bytes);
        }
        bytes as u64
    }
}
