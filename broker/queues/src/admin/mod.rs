//! Manages queues through any broker.

mod chosen;
mod closing;
mod configure;
mod create;
mod declare;
pub(super) mod delete;
mod describe;
mod drain;
mod existing;
mod inspect;
mod mirrored;
mod own_letters;
mod pause;
mod redrive;
mod redrive_group;
mod restored;
mod topic_deletion;

use std::sync::Arc;

use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource},
    error::RequestError,
    metadata::Metadata,
    node::Node,
};
use tidemill_broker_topics::{admin::Admin, control::Control, groups::Groups, produce::Writes};

use super::{
    base::Base, calls::QueueCalls, catalog::Catalog, configs::GroupConfigs, sends::Sends,
    temporary::TemporaryQueues,
};

/// Creates, describes, changes, purges, redrives and deletes queues.
pub struct QueueAdmin {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    groups: Arc<Groups>,
    writes: Arc<Writes>,
    admin: Arc<Admin>,
    control: Arc<Control>,
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    sends: Arc<Sends>,
    temporary: Arc<TemporaryQueues>,
    configs: Arc<GroupConfigs>,
}

impl QueueAdmin {
    pub(super) fn new(
        base: &Base,
        sends: Arc<Sends>,
        temporary: Arc<TemporaryQueues>,
        configs: Arc<GroupConfigs>,
    ) -> Self {
        Self {
            node: base.node.clone(),
            metadata: base.metadata.clone(),
            groups: base.groups.clone(),
            writes: base.writes.clone(),
            admin: base.admin.clone(),
            control: base.control.clone(),
            catalog: base.catalog.clone(),
            calls: base.calls.clone(),
            sends,
            temporary,
            configs,
        }
    }

    async fn admit_queue_admin(&self, ctx: &RequestContext, name: &str) -> Result<(), RequestError> {
        let admitted = self.metadata.admit_admin(ctx, Permission::Manage, Resource::Group(name)).await;
        admitted.map_err(|error| ctx.queue_denial(Permission::Manage, name, error))
    }
}
