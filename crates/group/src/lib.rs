//! Consumer groups: the coordinator of one partition of the offsets topic as a pure state machine (2.2, 2.3).
//!
//! ```text
//!  heartbeats, commits, topics, ticks ──> Coordinator ──> answer
//!                                             │     └───> members that have news
//!                                             └─────────> records: appended before the answer is given
//!  records of the log, in order ──> Coordinator::replay ──> the very same state
//! ```
//!
//! Nothing here does I/O or reads a clock. The loop around it appends what an operation returned as one entry of the
//! partition's log and holds the answer back until that is durable; when the append fails it throws the coordinator away
//! and replays the log. Two things therefore need no further proof: what a client was told survives a failover, and an
//! answer without records is given only behind a check of ownership (metadata, Sessions).
//!
//! Who owns a partition of a topic within a group is decided by three fields of each member: its *target*, what it has
//! *assigned*, and what it is *revoking*. A partition is granted only while no member has it assigned or revoking, and a
//! member takes part in an epoch only after it confirmed every revocation. A confirmation names the *revision* of the
//! assignment that it is about, so that one which was delayed on the network confirms nothing.

pub mod assignor;
pub mod classic;
mod coordinator;
mod crashes;
mod error;
mod history;
pub mod log;
mod model;
mod notes;
mod ops;
mod report;
mod requests;
mod settle;
mod shared_map;
mod topics;

pub use coordinator::{Coordinator, Effects, Outcome};
pub use crashes::Crashes;
pub use error::GroupError;
pub use history::{Api, History};
pub use model::{
    Assignment, CommitOrder, Committed, Declaration, Group, GroupState, MAX_RESETS, Member, MemberId, Now,
    ResetDone, Rules, Settings, Staged, Subscription, Summary,
};
pub use notes::{FailingRecord, PartitionNote};
pub use ops::pause::{PAUSED_SETTING, is_paused};
pub use ops::{
    Enrolment, MAX_ZONE_BYTES, NO_TOPICS, NotCopied, OwnerZones, Poll, PollAction, Start, StreamId,
};
pub use report::{HandlerReport, MAX_REPORTED_PARTITIONS, PartitionReport};
pub use requests::{
    Commit, CommitDone, Declare, Heartbeat, Hold, Join, Leave, Release, Released, Reset, ResetOutcome,
    ResumeKey,
};
pub use tidemill_types::HandlerFailures;
pub use topics::{MAX_PARTITIONS, TopicEntry, TopicPattern, Topics, scoped_pattern, unscoped_pattern};
