//! The coordinator from outside: the bugs of other systems by name, replay equals state over random interleavings, golden
//! bytes.

#![expect(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

mod bugs;
mod classic;
mod copies;
mod corpus;
mod declared;
mod golden;
mod harness;
mod history;
mod membership;
mod notes;
mod offsets;
mod pause;
mod polls;
mod random;
mod reports;
mod resumption;
mod streams;
mod transactions;
mod zones;
