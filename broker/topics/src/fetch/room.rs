//! How much one fetch may still take: by its own size limit, and by the broker's memory.

use tidemill_broker_base::memory::Charge;
use tidemill_partition_log::ReadResult;

use super::share;

pub(super) struct Room {
    /// Bytes that may still go into the response.
    pub(super) left: usize,
    /// Bytes of batches in the response.
    pub(super) used: usize,
    /// Bytes that merging has removed from them.
    pub(super) saved: usize,
    /// Something did not fit, so waiting for more is pointless.
    pub(super) full: bool,
    /// Covers `used` and `workspace` as soon as anything is used.
    pub(super) charge: Charge,
    /// Memory for decoding.
    workspace: usize,
    /// The charge was waited for, so the next first batch is kept whatever its size.
    prepaid: bool,
    /// The charge was waited for, and has not been given back.
    waited: bool,
    /// The memory that the first read needed and did not get.
    shortfall: Option<usize>,
}

impl Room {
    pub(super) fn new(max_bytes: usize, workspace: usize, charge: Charge) -> Self {
        Self {
            left: max_bytes,
            used: 0,
            saved: 0,
            full: false,
            charge,
            workspace,
            prepaid: false,
            waited: false,
            shortfall: None,
        }
    }

    /// The bytes that count towards `min_bytes`. Without those that merging has removed, a full response could wait for more.
    pub(super) fn stored(&self) -> usize {
        self.used + self.saved
    }

    /// Cuts `read` to what fits, and charges for it. Without memory, nothing of it is kept.
    pub(super) fn admit(&mut self, read: &mut ReadResult) {
        let (batches, first) = (read.batches.len(), self.used == 0);
        let mut kept = share::cut(read, self.left, first);
        if kept > 0 && !self.charge.try_resize(self.workspace + self.used + kept) {
            if first && !self.prepaid {
                self.shortfall.get_or_insert(self.workspace + kept);
            }
            kept = share::cut(read, 0, first && self.prepaid);
        }
        self.left = self.left.saturating_sub(kept);
        self.used += kept;
        self.full |= read.batches.len() < batches;
    }

    /// The memory to wait for, if the response is empty for lack of it.
    pub(super) fn take_shortfall(&mut self) -> Option<usize> {
        self.shortfall.take().filter(|_| self.used == 0)
    }

    /// Continues with the memory that was waited for.
    pub(super) fn prepay(&mut self, charge: Charge) {
        (self.charge, self.prepaid, self.full) = (charge, true, false);
        self.waited = true;
    }

    /// Gives back the memory of an empty response.
    pub(super) fn release(&mut self) {
        self.charge.set(0);
        self.waited = false;
    }

    /// Whether it holds no memory.
    pub(super) fn is_unused(&self) -> bool {
        self.used == 0 && !self.waited
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tidemill_partition_log::StoredBatch;
    use tidemill_types::Offset;

    use super::*;

    fn read(batches: i64) -> ReadResult {
        let batch = |i| StoredBatch { base_offset: Offset(i), append_time_ms: 0, bytes: vec![0; 30].into() };
        let (batches, end) = ((0..batches).map(batch).collect(), Offset(batches));
        ReadResult { batches, high_watermark: end, log_start: Offset(0), next_offset: end, gap: None }
    }

    #[test]
    fn without_memory_a_fetch_keeps_nothing_and_progresses_after_waiting() {
        let budget = tidemill_broker_base::memory::Pool::fixed(100);
        let (mut first, mut second) =
            (Room::new(1_000, 0, budget.empty(None)), Room::new(1_000, 10, budget.empty(None)));
        first.admit(&mut read(3));
        assert_eq!((first.used, first.take_shortfall()), (90, None));

        let mut dropped = read(2);
        second.admit(&mut dropped);
        assert_eq!(
            (dropped.batches.len(), dropped.next_offset, second.take_shortfall()),
            (0, Offset(0), Some(70))
        );

        drop(first);
        second.prepay(budget.charge(None, 70).now_or_never().unwrap());
        let _other = budget.charge(None, 30).now_or_never().unwrap();
        // More has arrived meanwhile than was paid for.
        let mut grown = read(3);
        second.admit(&mut grown);
        assert_eq!((second.used, grown.next_offset, second.take_shortfall()), (30, Offset(1), None));
    }
}
