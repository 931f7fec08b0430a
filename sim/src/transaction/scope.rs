//! How large a world is explored, and under which rules.

use tidemill_transaction::{Flow, Rules};

/// What is explored.
#[derive(Clone, Debug)]
pub struct TransactionScope {
    /// The producers' flow.
    pub flow: Flow,
    /// Partitions that transactions may write to.
    pub partitions: u8,
    /// Transactions may also commit offsets for a group.
    pub group: bool,
    /// Transactions in all.
    pub transactions: u8,
    /// Producers that start with the same transactional id while the old one runs on.
    pub restarts: u8,
    /// Transactions that time out.
    pub timeouts: u8,
    /// Failovers of the coordinator.
    pub coordinator_failovers: u8,
    /// Failovers of participants. A partition loses what is not durable.
    pub participant_failovers: u8,
    /// Messages that are delivered twice.
    pub duplicates: u8,
    /// A partition's writes become durable in a step of their own.
    pub slow_writes: bool,
    /// A producer's requests may arrive after it has moved on to its next transaction. Markers always may.
    pub late_requests: bool,
    /// Its commits and aborts may, on a connection that it has replaced. Each transaction then has its own connection.
    pub late_ends: bool,
    /// The letters of the invariants to check.
    pub invariants: &'static str,
    /// The rules of the coordinator and the partitions.
    pub rules: Rules,
    /// T3: markers are sent only once the decision is durable.
    pub markers_wait_for_the_log: bool,
    /// T8: a group takes its guard before it asks the coordinator.
    pub group_guard_comes_first: bool,
    /// A partition's next owner reads the transaction state from the log.
    pub state_is_in_the_log: bool,
}

impl Default for TransactionScope {
    /// Two transactions of one producer on one partition, without failures.
    fn default() -> Self {
        Self {
            flow: Flow::Implicit,
            partitions: 1,
            group: false,
            transactions: 2,
            restarts: 0,
            timeouts: 0,
            coordinator_failovers: 0,
            participant_failovers: 0,
            duplicates: 0,
            slow_writes: false,
            late_requests: true,
            late_ends: false,
            invariants: "ATHFO",
            rules: Rules::default(),
            markers_wait_for_the_log: true,
            group_guard_comes_first: true,
            state_is_in_the_log: true,
        }
    }
}

impl TransactionScope {
    /// With changes.
    #[must_use]
    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }
}
