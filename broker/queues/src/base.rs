//! The parts of the broker that queues are built on.

use std::sync::Arc;

use super::{calls::QueueCalls, catalog::Catalog};
use crate::{
    admin::Admin, control::Control, fetch::Reads, groups::Groups, messages::Messages, metadata::Metadata,
    node::Node, ownership::Ownership, produce::Writes, routing::Router, tenants::Tenants,
};

/// Each part of queues keeps those that it uses. `catalog` and `calls` exist before the others, because `writes` needs them.
pub(crate) struct Base {
    pub(crate) node: Arc<Node>,
    pub(crate) metadata: Arc<Metadata>,
    pub(crate) ownership: Arc<Ownership>,
    pub(crate) tenants: Arc<Tenants>,
    pub(crate) router: Arc<Router>,
    pub(crate) reads: Arc<Reads>,
    pub(crate) groups: Arc<Groups>,
    pub(crate) writes: Arc<Writes>,
    pub(crate) messages: Arc<Messages>,
    pub(crate) admin: Arc<Admin>,
    pub(crate) control: Arc<Control>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) calls: Arc<QueueCalls>,
}
