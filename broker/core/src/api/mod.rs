//! The arguments and results of the core's operations. They are plain data and belong to no wire protocol.

mod admin;
mod control;
mod fetch;
mod group_overview;
mod groups;
mod messages;
mod offload;
mod produce;
mod queue;
mod redrive;
mod share;
mod transactions;

pub use tidemill_partition_log::OffsetSpec;

pub use self::{
    admin::*, control::*, fetch::*, group_overview::*, groups::*, messages::*, offload::*, produce::*,
    queue::*, redrive::*, share::*, transactions::*,
};
pub use crate::access::users::{AppliedUser, CredentialAction, Precondition, UserInfo, UserSpec};
