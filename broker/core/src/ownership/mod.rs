//! Which partitions this broker owns, and how it acquires and releases them.

pub(crate) mod manager;
mod open;
mod plan;
mod release;
pub(crate) mod table;
mod upkeep;
