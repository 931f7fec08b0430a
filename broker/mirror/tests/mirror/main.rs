//! Mirrors between small clusters in one process, and from a scripted Kafka broker.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a test")]

mod copying;
mod cutover;
mod faults;
mod harness;
mod kafka;
mod logins;
mod omissions;
mod promotion;
mod scripted;
