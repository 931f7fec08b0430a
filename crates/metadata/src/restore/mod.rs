//! Restores. A client prepares the state of a backup (`prepare`), and sends it to a new quorum in pieces (`import`).

mod import;
mod prepare;

use std::{ops::Bound, sync::Arc};

use tidemill_types::GroupName;
use tidemill_types::restore::{GroupOffsets, RestoreAnswer, RestoreQuery, RestoreRecord};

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
    /// Restored offsets that no coordinator has stored yet.
    pub(crate) offsets: CowMap<GroupName, Arc<GroupOffsets>>,
}

impl Restore {
    /// Pieces and offsets exist only together with a record.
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
        }
    }
}
