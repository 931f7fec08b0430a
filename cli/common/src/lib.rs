//! What the commands of `tidemill` share: global flags, errors, output, and connecting to a cluster.

pub mod ambiguity;
pub mod connect;
pub mod credentials;
pub mod error;
pub mod files;
pub mod from;
pub mod global;
pub mod json;
pub mod logs;
pub mod output;
pub mod partitions;
pub mod patterns;
pub mod progress;
mod reachability;
pub mod runtime;
pub mod security;
pub mod store;
pub mod stored_name;
pub mod table;
pub mod tls;
mod token_command;
pub mod values;
mod wrong_port;
