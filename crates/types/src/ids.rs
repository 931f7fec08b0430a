//! Newtypes for every id and position.

use std::fmt;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl From<$inner> for $name {
            fn from(v: $inner) -> Self {
                Self(v)
            }
        }
    };
}

macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub Uuid);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl std::str::FromStr for $name {
            type Err = uuid::Error;
            fn from_str(s: &str) -> Result<Self, Self::Err> {
                Uuid::parse_str(s).map(Self)
            }
        }
    };
}

uuid_id!(
    /// The cluster ID, generated once at bootstrap. It is stored in the quorum and in every cookie, and sent when a stream
    /// opens.
    ClusterId
);
uuid_id!(
    /// Identity of a process's volume (meta, bookie) or of a broker's configured name; survives restarts.
    MemberId
);

/// A bookie's UUID. Fragments refer to bookies by UUID, never by address (R26).
pub type BookieId = MemberId;

number!(
    /// A ledger ID. The quorum allocates IDs in increasing order and never reuses them.
    LedgerId(u64)
);
number!(
    /// A topic ID. The quorum allocates IDs in increasing order and never reuses them.
    TopicId(u64)
);
number!(
    /// Ownership epoch of a partition. Every `Acquire` increments it.
    Epoch(u64)
);
number!(
    /// A random number generated at each process start. It is never persisted before the boot that generated it.
    Incarnation(u64)
);
number!(
    /// A session of a broker or bookie with the quorum. Zero is "no session".
    SessionId(u64)
);
number!(
    /// ID of a request within a session. A retry uses the same ID (R9).
    RequestId(u64)
);
number!(
    /// Version of a metadata record. Every change increments it.
    Version(u64)
);
number!(
    /// Revision of the whole metadata state: the Raft log index of the command that produced it.
    Revision(u64)
);
number!(
    /// Number of ensemble changes of a ledger so far (R10).
    FragmentSeq(u32)
);
number!(
    /// Offset of a record in a partition, from 0.
    Offset(i64)
);
number!(
    /// Position of an entry in a ledger, from 0. [`EntryId::NONE`] (-1) means "no entry yet".
    EntryId(i64)
);

impl TopicId {
    /// An ID that also differs between clusters: the first half of the cluster's ID, and then this one.
    #[must_use]
    pub fn in_cluster(self, cluster: ClusterId) -> Uuid {
        Uuid::from_u64_pair(cluster.0.as_u64_pair().0, self.0)
    }
}

impl SessionId {
    /// No session: bootstrap and admin commands sent by the quorum itself.
    pub const NONE: Self = Self(0);
}

impl EntryId {
    /// Before the first entry.
    pub const NONE: Self = Self(-1);
    /// The first entry of a ledger.
    pub const FIRST: Self = Self(0);

    /// The entry after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The entry before this one ([`EntryId::NONE`] before the first).
    #[must_use]
    pub fn prev(self) -> Self {
        Self((self.0 - 1).max(-1))
    }
}

/// A partition of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId {
    /// The topic.
    pub topic: TopicId,
    /// Index within the topic, from 0.
    pub index: u32,
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.index)
    }
}
impl Incarnation {
    /// Of a member that never finished a boot.
    pub const NEVER: Self = Self(0);
}
