//! The commands of `tidemill` that manage and inspect a cluster. They spend their time waiting for responses.

pub mod admin;
pub mod bookie_drain;
pub mod bookie_inspect;
pub mod cluster;
mod cluster_init;
mod confirm;
pub mod context;
mod declared_name;
pub mod exchange;
mod feature_level;
pub mod group;
mod health;
pub mod ledger;
pub mod manifest;
pub mod metadata;
pub mod mirror;
mod no_effect;
pub mod offload;
pub mod queue;
mod quorum_members;
mod setting;
pub mod stats;
pub mod tenant;
pub mod top;
pub mod topic;
pub mod transaction;
pub mod user;
