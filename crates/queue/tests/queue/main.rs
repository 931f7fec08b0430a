//! The state machine with a log in memory.
#![allow(clippy::unwrap_used, reason = "a test")]

mod changes;
mod format;
mod holders;
mod known_bugs;
mod replay;
mod rules;
mod scale;
mod world;
