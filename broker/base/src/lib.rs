//! What every part of a broker builds on: the types of its operations, access control, the metadata, the ownership of
//! partitions, requests to other brokers, and the runner of coordinators.
//!
//! Fronts use it through `tidemill-broker-core`. A module imports only those before it in the order that `cargo xtask layers` checks.

pub mod access;
pub mod api;
pub mod audit;
pub mod availability;
pub mod common;
pub mod config;
pub mod coordinator;
pub mod deadline;
pub mod error;
pub mod follower;
pub mod full;
pub mod identity;
pub mod limits;
mod listener_config;
pub mod listeners;
pub mod memory;
pub mod metadata;
pub mod metrics;
pub mod names;
pub mod node;
pub mod ownership;
pub mod peers;
pub mod producer_ids;
pub mod quorum;
pub mod routing;
pub mod schemas;
pub mod stop;
pub mod tenants;
pub mod topic_config;
pub mod topic_settings;
pub mod users;
