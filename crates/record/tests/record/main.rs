//! Integration tests of the record batch format.
//!
//! `allocations.rs` is a separate binary because it replaces the global allocator.

mod common;
mod corpus;
mod merge;
mod refusals;
mod round_trip;
mod vectors;
