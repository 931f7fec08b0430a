//! The gRPC services. Each method decodes its request, calls the core, and encodes the result.

pub(crate) mod admin;
pub(crate) mod consumer;
pub(crate) mod control;
mod dispatch;
pub(crate) mod exchanges;
pub(crate) mod group;
pub(crate) mod large_method;
pub(crate) mod messages;
pub(crate) mod metadata;
pub(crate) mod mirror_tools;
pub(crate) mod mirrors;
pub(crate) mod producer;
pub(crate) mod queue_peer;
pub(crate) mod queues;
pub(crate) mod schema_import;
pub(crate) mod schemas;
pub(crate) mod transactions;
pub(crate) mod users;
