//! One file per operation; each checks everything before it writes anything.

mod boot;
mod cluster;
pub(crate) mod compact;
pub(crate) mod control;
mod create_ledger;
pub(crate) mod drop_chain;
mod ensemble;
pub(crate) mod evict;
pub(crate) mod force_close;
mod fragments;
mod group;
mod ledger_close;
mod link;
mod log_start;
mod member_state;
mod ownership;
mod queue;
mod recovery;
mod repair;
mod report;
mod session;
pub(crate) mod set_log_start;
pub(crate) mod settings;
pub(crate) mod tier;
pub(crate) mod topic;
