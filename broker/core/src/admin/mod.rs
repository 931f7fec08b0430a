//! Inspecting and changing a cluster. Any broker serves these operations.

mod bookies;
mod delete_records;
mod describe;
mod force_close;
mod ledgers;
mod lookups;
mod partition;
mod status;
mod topics;
