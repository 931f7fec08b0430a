//! How many replicas the cluster can give a topic.

use tidemill_types::{BookieState, MemberRole, Replication};

use super::Metadata;

impl Metadata {
    /// The replicas that new ledgers get for `asked`. A bookie that is only down or full still counts, because that passes and the
    /// health check reports it.
    pub fn available_replicas(&self, asked: Replication) -> u8 {
        let table = self.mirror.table();
        let bookies = table.members_of(MemberRole::Bookie);
        let usable = bookies.filter(|bookie| matches!(bookie.state, BookieState::Rw | BookieState::Ro));
        self.node.config().clamp(asked).copies.min(u8::try_from(usable.count()).unwrap_or(u8::MAX))
    }

    /// The number of live, writable bookies, if that is less than the replicas that ledgers get for `asked`. Pools do not matter,
    /// because other bookies stand in for theirs.
    #[must_use]
    pub fn bookie_shortage(&self, asked: Replication) -> Option<usize> {
        let (table, copies) = (self.mirror.table(), usize::from(self.node.config().clamp(asked).copies));
        let writable =
            table.members().filter(|m| m.is_writable_bookie() && m.is_working()).take(copies).count();
        (writable < copies).then_some(writable)
    }
}
