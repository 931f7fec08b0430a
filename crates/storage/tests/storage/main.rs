//! Integration tests of the storage engine.
//!
//! `allocations.rs` is a separate binary because it replaces the global allocator.

mod bulk_reads;
mod cleaner;
mod common;
mod copies;
mod corpus;
mod corruption;
mod crash_matrix;
mod disk_faults;
mod early_roll;
mod engine;
mod erasure;
mod full_disk;
mod headroom;
mod holes;
mod month;
mod next_segment;
mod packed;
mod read_ahead;
mod real_disk;
mod reuse;
mod runs;
mod scrub;
mod sort;
mod stale_bytes;
