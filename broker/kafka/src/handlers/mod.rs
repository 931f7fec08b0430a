//! One function for each API.

pub(crate) mod acls;
pub(crate) mod configs;
pub(crate) mod consumers;
pub(crate) mod elections;
pub(crate) mod fetch;
pub(crate) mod groups;
pub(crate) mod members;
pub(crate) mod metadata;
pub(crate) mod offsets;
pub(crate) mod positions;
pub(crate) mod produce;
pub(crate) mod quorum;
pub(crate) mod quotas;
pub(crate) mod reassignments;
pub(crate) mod scram;
mod share_config;
pub(crate) mod share_fetch;
pub(crate) mod share_groups;
pub(crate) mod share_offsets;
pub(crate) mod tools;
pub(crate) mod topic_pages;
pub(crate) mod topics;
pub(crate) mod transactions;
mod users;
