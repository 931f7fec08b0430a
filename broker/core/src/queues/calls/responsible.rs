//! Which broker runs each request about queues.

use tidemill_types::{GroupName, PartitionId, SessionId};

use super::requests::{Append, CatchUp, GroupUsage, ToQueue, WireForm};

/// The broker that runs a request.
pub(in crate::queues) enum Responsible<'a> {
    QueueCoordinator(&'a GroupName),
    GroupCoordinator(&'a GroupName),
    Owner(PartitionId),
    /// The broker that has this session.
    Broker(SessionId),
}

/// A request that knows where it has to go.
pub(in crate::queues) trait Addressed {
    fn responsible(&self) -> Responsible<'_>;
}

impl<R> Addressed for ToQueue<R> {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::QueueCoordinator(&self.0)
    }
}

impl Addressed for Append {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::Owner(self.partition)
    }
}

impl Addressed for CatchUp {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::Broker(self.0)
    }
}

impl Addressed for GroupUsage {
    fn responsible(&self) -> Responsible<'_> {
        Responsible::GroupCoordinator(&self.0)
    }
}

/// A request about queues that any broker can make.
pub(in crate::queues) trait QueueRequest: WireForm + Addressed + Sync {}

impl<R: WireForm + Addressed + Sync> QueueRequest for R {}
