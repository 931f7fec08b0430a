//! The parts of a broker that work on topics: reading, writing, consumer groups, transactions and administration.
//!
//! Fronts use it through `tidemill-broker-core`. A module imports only those before it in the order that `cargo xtask layers` checks.

pub mod admin;
pub mod control;
pub mod fetch;
pub mod groups;
pub mod messages;
pub mod produce;
pub mod transactions;
