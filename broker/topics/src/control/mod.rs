//! Declarative changes, as the Kubernetes operator and `tidemill apply` make them. Any broker serves these operations.

mod apply;
mod check_member;
mod delete;
mod differences;
mod list;
mod operator;
mod placement;
mod topic;
mod watch;

use std::sync::Arc;

use tidemill_broker_base::{metadata::Metadata, node::Node};

use crate::admin::Admin;

/// Applies desired state, and tells the operator what it may do.
pub struct Control {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    admin: Arc<Admin>,
}

impl Control {
    /// Creates the part.
    pub fn new(node: Arc<Node>, metadata: Arc<Metadata>, admin: Arc<Admin>) -> Self {
        Self { node, metadata, admin }
    }
}
