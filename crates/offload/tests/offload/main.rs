//! Tests of the object store layer.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs)]

mod credentials;
mod objects;
mod packed;
mod prefixes;
mod reads;
mod stores;
mod support;
