//! The temporary queues that this broker holds, and their messages.

pub(super) mod messages;
pub(super) mod table;
