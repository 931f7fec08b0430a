//! Takes over the assignments of an earlier stream, and tells what the next one would find.

use tidemill_group::Crashes;
use tidemill_types::Offset;
use tokio::time::Instant;

use super::Assignments;
use crate::messages::consume::stream::{
    outputs::Base,
    resumption::Resumed,
    slot::{Hold, Phase, Slot},
};

impl Assignments {
    /// Makes the stream resumable. The coordinator's first assignment then ends those of `resumed` whose grants the member has lost,
    /// and nothing may be fetched or committed before it.
    pub(in crate::messages::consume::stream) fn resume(&mut self, resumed: Resumed, now: Instant) {
        self.is_resumable = true;
        for ((partition, epoch), given) in resumed.assignments {
            let mut slot = Slot::new(given.id, epoch, given.processed, None);
            slot.phase = if given.revoked { Phase::Revoked(None) } else { Phase::Active };
            slot.delivered = given.received.max(given.processed);
            // The earlier stream may not have committed all of it.
            if self.transforms {
                slot.outputs.base = Base::Claimed;
            } else {
                slot.committed = Offset(given.processed.0 - 1);
            }
            self.last_id = self.last_id.max(given.id);
            self.partitions.insert(given.id, partition);
            self.slots.insert(partition, slot);
            self.commit_by(now);
        }
    }

    /// Whether a handler may be running, or may have finished work that the client has not reported.
    pub(in crate::messages::consume::stream) fn is_busy(&self) -> bool {
        let may_run = |slot: &Slot| slot.phase != Phase::Ending && slot.hold != Some(Hold::Paused);
        self.slots.values().any(|slot| may_run(slot) && slot.delivered > slot.processed)
    }

    /// Where the client was, if its process has just ended.
    pub(in crate::messages::consume::stream) fn crashes(&self) -> Vec<Crashes> {
        let open = self.slots().filter(|(_, slot)| slot.has_unprocessed());
        open.map(|(partition, slot)| match slot.isolated {
            Some(record) => Crashes { partition, offset: record.0, shared: 0, isolated: 1 },
            None => Crashes { partition, offset: slot.processed.0, shared: 1, isolated: 0 },
        })
        .collect()
    }
}
