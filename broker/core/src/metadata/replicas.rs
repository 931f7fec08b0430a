//! How many replicas the cluster can give a topic.

use tidemill_types::{BookieState, MemberRole, Replication};

use super::Metadata;

impl Metadata {
    /// The replicas that new ledgers get for `asked`. A bookie that is only down or full still counts, because that passes and the
    /// health check reports it.
    pub(crate) fn available_replicas(&self, asked: Replication) -> u8 {
        let table = self.mirror.table();
        let bookies = table.members_of(MemberRole::Bookie);
        let usable = bookies.filter(|bookie| matches!(bookie.state, BookieState::Rw | BookieState::Ro));
        self.node.config().clamp(asked).copies.min(u8::try_from(usable.count()).unwrap_or(u8::MAX))
    }
}
