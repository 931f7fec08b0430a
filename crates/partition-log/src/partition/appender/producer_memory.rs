//! Keeps the state of idempotent producers within its pool.
//!
//! A client that creates a producer for each record leaves state behind that would otherwise be kept for a day. When a partition
//! nears its share of the pool, it forgets idle producers sooner. At its share it forgets the oldest ones to make room,
//! and a new producer waits only while none has been idle for two minutes.

use std::time::Duration;

use tidemill_memory::Charge;
use tidemill_record::Batch;

use super::{Appender, state::State};
use crate::{
    ProduceError,
    producers::{PRODUCER_BYTES, Sequenced},
};

/// How long an idle producer is remembered while memory is short. No transaction lasts longer, and clients give up a retry after
/// a few minutes.
const SHORT_EXPIRY_MS: i64 = 15 * 60_000;
/// A partition with less memory than this for producers never forgets one early.
pub(super) const SMALL_BYTES: u64 = 6 << 10;
/// No producer is forgotten sooner. It is the default delivery timeout of Kafka's Java client.
const MIN_IDLE_MS: i64 = 2 * 60_000;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The memory of a partition's producers.
pub(super) struct ProducerMemory {
    charge: Charge,
    next_search_ms: i64,
    next_warning_ms: i64,
}

impl Appender {
    /// Refuses a producer that the partition does not know, unless there is room for it.
    pub(super) fn admit_producer(&self, state: &mut State, id: i64) -> Result<(), ProduceError> {
        if state.producers.is_new(id) && !self.has_room_for_producer(state, id) {
            return Err(ProduceError::Overloaded { retry_after: RETRY_AFTER });
        }
        Ok(())
    }

    /// Forgets the oldest producers if a request has a new one that does not fit. It must run before the request's batches
    /// are evaluated, because it changes what is known of their producers.
    pub(super) fn make_room_for_producers(&self, state: &mut State, batches: &[Batch]) {
        let mut ids = batches.iter().filter_map(|batch| Sequenced::of(&batch.header)).map(|batch| batch.id);
        let Some(id) = ids.find(|id| state.producers.is_new(*id)) else { return };
        if self.has_room_for_producer(state, id) {
            return;
        }
        // The search visits all producers, so a fruitless one is not repeated within a second.
        let now_ms = state.sequenced.append_time_ms.max(self.quorum_bound());
        let Some(memory) = state.producer_memory.as_mut().filter(|memory| now_ms >= memory.next_search_ms)
        else {
            return;
        };
        let forgotten =
            state.producers.expire_oldest(now_ms.saturating_sub(MIN_IDLE_MS), self.tail.high_watermark());
        if forgotten == 0 {
            memory.next_search_ms = now_ms.saturating_add(1_000);
        } else if now_ms >= memory.next_warning_ms {
            memory.next_warning_ms = now_ms.saturating_add(60_000);
            tracing::warn!(
                partition = %self.owner.id, forgotten,
                "a partition has no memory for more producers, and forgets the oldest ones; reuse producers, or raise memory-bytes"
            );
        }
    }

    fn has_room_for_producer(&self, state: &mut State, id: i64) -> bool {
        let used = self.charge_producers(state);
        state.producers.has_room_for(id)
            && used + PRODUCER_BYTES as u64 <= self.owner.ctx.producers.limit(used)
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
        } else if state.producer_memory.as_ref().is_none_or(|memory| memory.charge.bytes() != bytes) {
            let empty = || ProducerMemory {
                charge: self.owner.ctx.producers.empty(None),
                next_search_ms: 0,
                next_warning_ms: 0,
            };
            state.producer_memory.get_or_insert_with(|| Box::new(empty())).charge.set(bytes);
        }
        bytes as u64
    }
}
