//! What members, operators and others ask of the coordinator.

use std::collections::BTreeSet;

use tidemill_types::{Claim, GroupName, PartitionId, TopicName};

use crate::{Committed, Crashes, HandlerReport, MemberId, Subscription};

/// A join.
#[derive(Clone, Debug)]
pub struct Join {
    /// The group.
    pub group: GroupName,
    /// The member's id.
    pub member: MemberId,
    /// Drawn by the process; 0 = not told.
    pub incarnation: u64,
    /// Number of this join within the process.
    pub attempt: u64,
    /// Static membership.
    pub instance: Option<String>,
    /// For people.
    pub client: String,
    /// What it wants.
    pub subscription: Subscription,
    /// Session time-out, ms; `None` = the group's.
    pub session_ms: Option<u32>,
    /// Rebalance time-out, ms; `None` = the group's.
    pub rebalance_ms: Option<u32>,
    /// The zone in which it reads.
    pub zone: Option<String>,
    /// Set if the membership can outlive its stream. `attempt` then numbers the streams.
    pub resume: Option<ResumeKey>,
}

/// A random number, other than 0, that tells a membership from every other with its member id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResumeKey {
    /// Begin a membership with this key.
    New(u64),
    /// Continue the membership that has it.
    Known(u64),
}

impl ResumeKey {
    /// The number.
    #[must_use]
    pub fn get(self) -> u64 {
        let (Self::New(key) | Self::Known(key)) = self;
        key
    }
}

/// A sign of life.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    /// The group.
    pub group: GroupName,
    /// The member.
    pub member: MemberId,
    /// The last epoch that it heard.
    pub epoch: u64,
    /// The revision of the assignment that it acts upon.
    pub revision: u64,
    /// All partitions that it still reads or has results of to commit; `None`: not told, confirms nothing.
    pub owned: Option<BTreeSet<PartitionId>>,
    /// A changed subscription.
    pub subscription: Option<Subscription>,
    /// The state of the member's handler, which replaces its previous report; `None`: unchanged.
    pub report: Option<HandlerReport>,
    /// The zone in which it reads; `None`: unchanged.
    pub zone: Option<String>,
}

/// A farewell.
#[derive(Clone, Debug)]
pub struct Leave {
    /// The group.
    pub group: GroupName,
    /// The member.
    pub member: MemberId,
    /// The last epoch that it heard.
    pub epoch: u64,
    /// A static member that comes back: its partitions wait.
    pub comes_back: bool,
    /// It leaves only if it is not resumed first.
    pub hold: Option<Hold>,
}

/// How a member whose stream has ended waits to be resumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// How long it keeps its partitions.
    pub ms: u32,
    /// Where it has crashed, if it is not resumed.
    pub crashes: Vec<Crashes>,
}

/// Offsets to be committed.
#[derive(Clone, Debug)]
pub struct Commit {
    /// The group.
    pub group: GroupName,
    /// The member with its epoch; `None`: somebody outside, allowed while the group has no members.
    pub member: Option<(MemberId, u64)>,
    /// Rises with every commit that the member makes in one life: one that was overtaken changes nothing. 0 = not numbered, and it
    /// always counts. Nothing for somebody outside.
    pub number: u64,
    /// Partitions and what to commit; judged one by one.
    pub offsets: Vec<(PartitionId, Committed)>,
}

/// What became of one offset of a commit that was not refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitDone {
    /// It is the committed one.
    Written,
    /// A newer commit of the member came first, and stays.
    Superseded,
}

/// A declaration.
#[derive(Clone, Debug)]
pub struct Declare {
    /// The group.
    pub group: GroupName,
    /// Who declares it.
    pub claim: Claim,
    /// A holder whose object is known to be gone: its claim is taken over.
    pub from_uid: Option<String>,
    /// Topics that the group reads.
    pub topics: BTreeSet<TopicName>,
}

/// The end of a declaration.
#[derive(Clone, Debug)]
pub struct Release {
    /// The group.
    pub group: GroupName,
    /// Only when this uid holds the claim.
    pub uid: String,
    /// The group and its committed offsets go too.
    pub delete: bool,
}

/// What became of the end of a declaration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Released {
    /// The claim is free, or the group is gone.
    Done,
    /// There is no such group.
    Absent,
    /// It is somebody else's, or nobody's; nothing was changed.
    NotHolder(Option<Claim>),
}

/// A reset of committed offsets.
#[derive(Clone, Debug)]
pub struct Reset {
    /// The group.
    pub group: GroupName,
    /// A declared reset: its id, carried out once, and where it goes to, for people.
    pub once: Option<(String, String)>,
    /// New positions.
    pub set: Vec<(PartitionId, Committed)>,
    /// Positions to be forgotten.
    pub forget: Vec<PartitionId>,
    /// Removes the members first: they join again and begin at the new positions. Without it the group has to be empty.
    pub evict: bool,
}

/// What became of a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResetOutcome {
    /// Carried out by this operation.
    Done,
    /// One with this id was carried out before; nothing was changed.
    Already,
}
