//! The loads that are put on a running system, and their clients.

pub(crate) mod amqp;
pub(crate) mod consume;
pub(crate) mod idle;
pub(crate) mod mirror;
mod native_queues;
pub(crate) mod partitions;
pub(crate) mod perf_test;
pub(crate) mod piece;
pub(crate) mod queues;
pub(crate) mod transactions;
