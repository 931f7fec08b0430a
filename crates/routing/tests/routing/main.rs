//! Routing, the history of dead letters, and names in namespaces.

#![expect(clippy::unwrap_used, reason = "helpers of tests, outside of test functions")]

mod deaths;
mod graphs;
mod hashing;
mod matching;
mod namespaces;
mod patterns;
mod support;
