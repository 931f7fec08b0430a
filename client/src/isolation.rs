//! Whether readers see the records of open and aborted transactions.

use tidemill_proto::v1;

use crate::Client;

/// Which records a read returns. It makes no difference for topics that are written without transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Skip aborted records, and stop before the first record of a transaction that is still open.
    #[default]
    ReadCommitted,
    /// Return every acknowledged record.
    ReadUncommitted,
}

impl Isolation {
    pub(crate) fn wire(self) -> i32 {
        match self {
            Self::ReadCommitted => v1::Isolation::ReadCommitted.into(),
            Self::ReadUncommitted => v1::Isolation::ReadUncommitted.into(),
        }
    }
}

impl Client {
    /// A clone whose consumers and offset lookups use `isolation`. It shares this client's connections.
    #[must_use]
    pub fn with_isolation(&self, isolation: Isolation) -> Self {
        Self { inner: self.inner.clone(), isolation }
    }
}
