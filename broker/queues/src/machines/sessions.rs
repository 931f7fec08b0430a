//! The sessions of brokers, whose end also ends the leases of their consumers.

use std::collections::BTreeSet;

use tidemill_meta_client::MetaTable;
use tidemill_types::{MemberRole, SessionId};

/// The sessions of brokers, as a coordinator last saw them.
#[derive(Default)]
pub(super) struct Sessions {
    pub(super) live: BTreeSet<SessionId>,
    pub(crate) revision: u64,
    /// Whether every link of its queues has been compared with them.
    pub(super) are_applied: bool,
}

impl Sessions {
    pub(super) fn refresh(&mut self, table: &MetaTable) {
        if std::mem::replace(&mut self.revision, table.revision().0) == self.revision {
            return;
        }
        let live: BTreeSet<SessionId> =
            table.members_of(MemberRole::Broker).filter_map(|broker| broker.session).collect();
        self.are_applied &= self.live.is_subset(&live);
        self.live = live;
    }
}
