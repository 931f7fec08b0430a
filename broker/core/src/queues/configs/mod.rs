//! The configurations of consumer groups, share groups and queues.

pub(super) mod change;
pub(super) mod checks;
mod groups;
mod policies;
mod take_over;

use std::sync::Arc;

use super::{calls::QueueCalls, catalog::Catalog, sends::Sends};
use crate::{admin::Admin, fetch::Reads, groups::Groups, metadata::Metadata, node::Node, produce::Writes};

/// Validates and stores the configurations of groups, which may define queues.
pub struct GroupConfigs {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    reads: Arc<Reads>,
    groups: Arc<Groups>,
    writes: Arc<Writes>,
    admin: Arc<Admin>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    sends: Arc<Sends>,
}

impl GroupConfigs {
    #[expect(clippy::too_many_arguments, reason = "the parameters list the parts that this one uses")]
    pub(super) fn new(
        node: Arc<Node>,
        metadata: Arc<Metadata>,
        reads: Arc<Reads>,
        groups: Arc<Groups>,
        writes: Arc<Writes>,
        admin: Arc<Admin>,
        catalog: Arc<Catalog>,
        calls: Arc<QueueCalls>,
        sends: Arc<Sends>,
    ) -> Self {
        Self { node, metadata, reads, groups, writes, admin, catalog, calls, sends }
    }
}
