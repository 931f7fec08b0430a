//! Mirrors between small clusters in one process, and from a scripted Kafka broker.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test")]

mod copying;
mod cutover;
mod faults;
mod harness;
#[path = "../../../tests/in_process/mod.rs"]
mod in_process;
mod kafka;
mod logins;
mod omissions;
mod promotion;
mod scripted;
