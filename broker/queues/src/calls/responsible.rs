//! The targets of the requests about queues.

use tidemill_broker_base::routing::{GroupCoordinator, Owner};
use tidemill_types::{GroupName, PartitionId, SessionId};

/// A target: the coordinator of this queue, or its host if it is temporary.
pub(crate) struct Queue(pub(super) GroupName);

/// A target: the broker that has this session.
pub(crate) struct Session(pub(super) SessionId);

/// The broker that runs a request.
pub(crate) enum Responsible {
    QueueCoordinator(GroupName),
    GroupCoordinator(GroupName),
    Owner(PartitionId),
    Broker(SessionId),
}

impl From<Queue> for Responsible {
    fn from(target: Queue) -> Self {
        Self::QueueCoordinator(target.0)
    }
}

impl From<GroupCoordinator> for Responsible {
    fn from(target: GroupCoordinator) -> Self {
        Self::GroupCoordinator(target.0)
    }
}

impl From<Owner> for Responsible {
    fn from(target: Owner) -> Self {
        Self::Owner(target.0)
    }
}

impl From<Session> for Responsible {
    fn from(target: Session) -> Self {
        Self::Broker(target.0)
    }
}
