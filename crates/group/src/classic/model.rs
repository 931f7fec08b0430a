//! The state, requests and results of classic groups.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tidemill_types::{GroupName, PartitionId, TopicName};

use crate::MemberId;

/// The stage of a classic group's rebalance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It has no members.
    #[default]
    Empty,
    /// It waits for all members to join.
    Preparing,
    /// It waits for the leader's assignment.
    Completing,
    /// Every member can get its assignment.
    Stable,
}

/// What a group of classic members stores besides its epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicGroup {
    /// The kind of members, such as `consumer` or `connect`.
    pub protocol_type: String,
    /// The protocol chosen for this generation, such as `range`.
    pub protocol: String,
    /// The member that computes the assignment.
    pub leader: String,
    /// The stage of the rebalance.
    pub phase: Phase,
}

/// A protocol that a member supports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protocol {
    /// Its name.
    pub name: String,
    /// What the leader is given about the member if the group chooses this protocol.
    pub metadata: Vec<u8>,
}

/// What a classic member stores besides the fields of every member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassicMember {
    /// The client's IP address.
    pub host: String,
    /// Its protocols, in order of preference.
    pub protocols: Vec<Protocol>,
    /// What the leader assigned to it last.
    pub assignment: Vec<u8>,
    /// Whether it has joined the rebalance that is being prepared.
    pub joined: bool,
}

impl ClassicMember {
    /// Its metadata for a protocol, if it supports that.
    #[must_use]
    pub fn metadata(&self, protocol: &str) -> Option<&[u8]> {
        self.protocols.iter().find(|p| p.name == protocol).map(|p| p.metadata.as_slice())
    }

    pub(crate) fn size(&self) -> usize {
        self.host.len() + self.assignment.len() + protocols_size(&self.protocols)
    }
}

pub(super) fn protocols_size(protocols: &[Protocol]) -> usize {
    protocols.iter().map(|p| 8 + p.name.len() + p.metadata.len()).sum()
}

/// The member that a request claims to come from.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The group.
    pub group: GroupName,
    /// The id that the coordinator gave it.
    pub member: MemberId,
    /// The instance id of a static member.
    pub instance: Option<String>,
}

/// A request to join a classic group.
#[derive(Clone, Debug)]
pub struct ClassicJoin {
    /// Who joins. If `is_new`, the caller has generated the member id.
    pub who: Identity,
    /// The client has no member id.
    pub is_new: bool,
    /// A new dynamic member must join again with its id, so that a lost response leaves no member behind.
    pub confirm_id: bool,
    /// The client's name for itself.
    pub client: String,
    /// The client's IP address.
    pub host: String,
    /// Session timeout in ms.
    pub session_ms: u32,
    /// How long a rebalance waits for this member, in ms.
    pub rebalance_ms: u32,
    /// The kind of member.
    pub protocol_type: String,
    /// Its protocols, in order of preference.
    pub protocols: Vec<Protocol>,
    /// The topics in its metadata, if it is a consumer.
    pub topics: BTreeSet<TopicName>,
}

/// The result of a join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The generation.
    pub generation: u64,
    /// The group's protocol and leader.
    pub group: ClassicGroup,
    /// For the leader only: the id, instance id and metadata of every member.
    pub members: Vec<(MemberId, Option<String>, Vec<u8>)>,
}

/// What the leader assigns to one member.
#[derive(Clone, Debug, Default)]
pub struct Assigned {
    /// Returned to the member unchanged.
    pub bytes: Vec<u8>,
    /// The partitions in `bytes`, if the member is a consumer. They are used only to describe the group.
    pub partitions: BTreeSet<PartitionId>,
}

/// A request for a member's assignment.
#[derive(Clone, Debug)]
pub struct SyncRequest {
    /// Who asks.
    pub who: Identity,
    /// The generation that it joined.
    pub generation: u64,
    /// If set, it must be the group's.
    pub protocol_type: Option<String>,
    /// If set, it must be the group's.
    pub protocol: Option<String>,
    /// The assignments of all members. Only the leader's count.
    pub assignments: BTreeMap<MemberId, Assigned>,
}

/// The result of a sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synced {
    /// The group's protocol and leader.
    pub group: ClassicGroup,
    /// The member's assignment.
    pub assignment: Vec<u8>,
}

/// A refusal that only classic members get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClassicError {
    /// The request is from another generation.
    #[error("the generation is not the group's current one")]
    IllegalGeneration,
    /// The member has to join again.
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    /// A later member has the instance id.
    #[error("another member has taken over the instance id")]
    FencedInstance,
    /// The member has no protocol in common with the others.
    #[error("the group's members use another protocol")]
    InconsistentProtocol,
    /// See [`ClassicJoin::confirm_id`].
    #[error("join again with the member id")]
    MemberIdRequired,
}
