//! The words of Tidemill as types: ids and positions, quorum arithmetic, the records that the metadata quorum keeps,
//! the format of a ledger entry, the error codes that reach a user, and the parsers for values that users type.
//!
//! Nothing here does I/O, reads a clock or knows a transport.

pub mod block;
pub mod claim;
pub mod cleanup;
mod control_encoding;
pub mod digest;
pub mod disk;
pub mod entry;
mod entry_run;
pub mod erasure;
pub mod error;
pub mod exchange;
mod field_error;
mod filter;
pub mod gate;
pub mod generation;
pub mod give_up;
pub mod group;
mod group_encoding;
pub mod growth;
mod handler;
pub mod health;
pub mod hold;
pub mod ids;
pub mod ledger;
pub mod listeners;
pub mod member;
mod member_encoding;
pub mod meta;
pub mod mirror;
pub mod own_letters;
pub mod partition;
pub mod policy;
pub mod protection;
pub mod quorum;
pub mod rebuild;
pub mod recovery;
pub mod replicas;
pub mod restore;
pub mod role;
mod safety_rules;
pub mod schema;
pub mod schema_framing;
pub mod setting;
pub mod settings;
mod stable_hash;
pub mod subcode;
pub mod tenant;
pub mod text;
pub mod tier;
pub mod time_jump;
pub mod topic;
pub mod topic_schema;
pub mod trace;
pub mod unenforced;
pub mod unframed;
pub mod units;
pub mod usage;
pub mod user;
pub mod zone_swaps;

pub use claim::{Claim, OperatorEpoch, Tombstone, TopicControl};
pub use cleanup::{Cleanup, CleanupPolicy};
pub use entry::{Body, Entry, EntryError, EntryHeader};
pub use entry_run::{EntryRun, EntryView, PackedRun, RunCursor, RunItem, RunPiece, RunWriter, UnverifiedRun};
pub use error::{ErrorCode, StatusClass};
pub use field_error::FieldError;
pub use filter::{InvalidFilter, RecordFilter};
pub use group::{
    Assignor, GroupConfig, GroupMode, GroupName, GroupRecord, OFFSETS_TOPIC, QUEUE_STATE_TOPIC, StartAt,
    StaticAssignment,
};
pub use handler::HandlerFailures;
pub use ids::{
    BookieId, ClusterId, EntryId, Epoch, FragmentSeq, Incarnation, LedgerId, MemberId, Offset, PartitionId,
    RequestId, Revision, SessionId, TopicId, Version,
};
pub use ledger::{EntryRange, Fragment, LedgerRecord, LedgerState, Repair};
pub use listeners::BrokerListeners;
pub use member::{BookieState, Endpoint, LanePosition, Member, MemberRole};
pub use partition::{ChainElement, Owner, PartitionRecord};
pub use quorum::{Coverage, Replication};
pub use settings::Settings;
pub use stable_hash::stable_hash;
pub use subcode::Subcode;
pub use topic::{TopicConfig, TopicName, TopicRecord};
