//! Restores. A client prepares the state of a backup (`prepare`), and sends it to a new quorum in pieces (`import`).

mod bucket;
mod generation;
mod hold;
mod import;
mod keys;
mod point;
mod prepare;

use std::{ops::Bound, sync::Arc};

use tidemill_types::restore::{GroupOffsets, RestoreAnswer, RestoreQuery, RestoreRecord, RestoredRecord};
use tidemill_types::{GroupName, LedgerId};

pub use self::point::{NotSaved, decode_offsets, decode_point, encode_point};
pub(crate) use self::prepare::EPOCH_GAP;
pub use self::prepare::MovedOffset;
use crate::State;
use crate::cow::CowMap;

/// A page of offsets ends with the group that takes it above this size.
const PAGE_BYTES: usize = 1 << 20;

/// The part of the state that restores use.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restore {
    pub(crate) record: RestoreRecord,
    /// The pieces of [`RestoreRecord::importing`], by index.
    pub(crate) pieces: CowMap<u32, Arc<Vec<u8>>>,
    /// Restored offsets that no coordinator has stored yet. An entry without offsets stands for a queue in `queues`.
    pub(crate) offsets: CowMap<GroupName, Arc<GroupOffsets>>,
    /// Restored queue state that no coordinator has stored yet. The records of each queue are numbered from 0.
    pub(crate) queues: CowMap<(GroupName, u32), Arc<RestoredRecord>>,
    /// Ledgers whose objects were missing at a restore. They read as lost records.
    pub(crate) lost: CowMap<LedgerId, ()>,
    /// The tokens that the cluster has recently written to its bucket, oldest first.
    pub(crate) writer_tokens: Vec<u64>,
    pub(crate) access: tidemill_types::restore::OutsideAccess,
    pub(crate) rebuild: crate::rebuild::Rebuild,
}

impl Restore {
    /// Everything but the writer tokens exists only together with a record.
    pub(crate) fn is_empty(&self) -> bool {
        self.record == RestoreRecord::default()
    }
}

impl State {
    /// What is known about restores of this cluster.
    #[must_use]
    pub fn restore_record(&self) -> &RestoreRecord {
        &self.restore.record
    }

    /// Whether the loss of a ledger was accepted in a restore.
    #[must_use]
    pub fn is_lost(&self, ledger: LedgerId) -> bool {
        self.restore.lost.contains(&ledger)
    }

    /// The number of users.
    #[must_use]
    pub fn user_count(&self) -> usize {
        self.users.records.len()
    }

    pub(crate) fn restore_query(&self, query: &RestoreQuery) -> RestoreAnswer {
        match query {
            RestoreQuery::Record => RestoreAnswer::Record(self.restore.record.clone()),
            RestoreQuery::PendingOffsets { after } => {
                let (mut page, mut bytes) = (Vec::new(), 0);
                for (_, group) in
                    self.restore.offsets.range(after.as_ref().map_or(Bound::Unbounded, Bound::Excluded))
                {
                    page.push(GroupOffsets::clone(group));
                    bytes += GroupName::MAX_LEN
                        + group.offsets.iter().map(|o| 32 + o.metadata.len()).sum::<usize>();
                    if bytes > PAGE_BYTES {
                        break;
                    }
                }
                RestoreAnswer::PendingOffsets(page)
            }
            RestoreQuery::QueueRecord { queue, index } => {
                let found = self.restore.queues.get(&(queue.clone(), *index));
                RestoreAnswer::QueueRecord(found.map(|record| RestoredRecord::clone(record)))
            }
            RestoreQuery::LostLedgers => {
                RestoreAnswer::LostLedgers(self.restore.lost.iter().map(|(id, ())| *id).collect())
            }
            RestoreQuery::OutsideAccess => {
                RestoreAnswer::OutsideAccess { access: self.restore.access, generation: self.generation() }
            }
            RestoreQuery::WriterTokens => RestoreAnswer::WriterTokens(self.restore.writer_tokens.clone()),
            RestoreQuery::Holds => RestoreAnswer::Holds(self.holds()),
            RestoreQuery::Rebuild(query) => RestoreAnswer::Rebuild(self.rebuild_query(query)),
        }
    }
}
