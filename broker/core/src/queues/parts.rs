//! Assembles the parts of queues.

use std::sync::Arc;

use tidemill_runtime::Opaque;

use super::{
    admin::QueueAdmin, bodies::Bodies, calls::QueueCalls, catalog::Catalog, configs::GroupConfigs,
    consume::Consumers, coordinator::Coordinator, machines::Machines, mover::Mover, sends::Sends,
    share::ShareGroups, streams::Streams, temporary::TemporaryQueues,
};
use crate::{
    admin::Admin, control::Control, fetch::Reads, groups::Groups, messages::Messages, metadata::Metadata,
    node::Node, ownership::Ownership, produce::Writes, routing::Router, tenants::Tenants,
};

/// Queues and share groups. It only holds their parts, whose methods are the operations that fronts call.
pub struct Queues(Opaque<QueueParts>);

struct QueueParts {
    catalog: Arc<Catalog>,
    calls: Arc<QueueCalls>,
    machines: Arc<Machines>,
    sends: Arc<Sends>,
    mover: Arc<Mover>,
    coordinator: Arc<Coordinator>,
    temporary: Arc<TemporaryQueues>,
    consumers: Arc<Consumers>,
    configs: Arc<GroupConfigs>,
    admin: Arc<QueueAdmin>,
    streams: Streams,
    share_groups: Arc<ShareGroups>,
}

impl Queues {
    /// Creates each part from the parts below it. `catalog` and `calls` exist already, because `writes` needs them.
    #[expect(clippy::too_many_arguments, reason = "the parameters list the parts that this one uses")]
    pub(crate) fn assemble(
        node: &Arc<Node>,
        metadata: &Arc<Metadata>,
        ownership: &Arc<Ownership>,
        tenants: &Arc<Tenants>,
        router: &Arc<Router>,
        reads: &Arc<Reads>,
        groups: &Arc<Groups>,
        writes: &Arc<Writes>,
        messages: &Arc<Messages>,
        admin: &Arc<Admin>,
        control: &Arc<Control>,
        catalog: Arc<Catalog>,
        calls: Arc<QueueCalls>,
    ) -> Arc<Self> {
        let machines = Arc::new(Machines::new(
            node.clone(),
            metadata.clone(),
            ownership.clone(),
            groups.clone(),
            catalog.clone(),
        ));
        let bodies = Arc::new(Bodies::new(
            node.pools().body_cache.clone(),
            ownership.clone(),
            router.clone(),
            reads.clone(),
            machines.clone(),
        ));
        let sends = Arc::new(Sends::new(
            node.clone(),
            metadata.clone(),
            ownership.clone(),
            writes.clone(),
            messages.clone(),
            catalog.clone(),
            calls.clone(),
        ));
        let mover = Arc::new(Mover::new(
            node.clone(),
            metadata.clone(),
            writes.clone(),
            catalog.clone(),
            machines.clone(),
            bodies.clone(),
            sends.clone(),
        ));
        let coordinator = Arc::new(Coordinator::new(
            node.clone(),
            metadata.clone(),
            ownership.clone(),
            reads.clone(),
            groups.clone(),
            admin.clone(),
            catalog.clone(),
            calls.clone(),
            machines.clone(),
            bodies.clone(),
            mover.clone(),
        ));
        let temporary = Arc::new(TemporaryQueues::new(
            node.clone(),
            metadata.clone(),
            tenants.clone(),
            catalog.clone(),
            calls.clone(),
            machines.clone(),
        ));
        let consumers = Arc::new(Consumers::new(
            node.clone(),
            metadata.clone(),
            messages.clone(),
            catalog.clone(),
            calls.clone(),
        ));
        let configs = Arc::new(GroupConfigs::new(
            node.clone(),
            metadata.clone(),
            reads.clone(),
            groups.clone(),
            writes.clone(),
            admin.clone(),
            catalog.clone(),
            calls.clone(),
            sends.clone(),
        ));
        let queue_admin = Arc::new(QueueAdmin::new(
            node.clone(),
            metadata.clone(),
            groups.clone(),
            writes.clone(),
            admin.clone(),
            control.clone(),
            catalog.clone(),
            calls.clone(),
            sends.clone(),
            temporary.clone(),
            configs.clone(),
        ));
        let share_groups = Arc::new(ShareGroups::new(
            node.clone(),
            metadata.clone(),
            ownership.clone(),
            groups.clone(),
            catalog.clone(),
            calls.clone(),
            configs.clone(),
        ));
        let streams = Streams::new(
            metadata.clone(),
            reads.clone(),
            admin.clone(),
            catalog.clone(),
            queue_admin.clone(),
        );
        let parts = QueueParts {
            catalog,
            calls,
            machines,
            sends,
            mover,
            coordinator,
            temporary,
            consumers,
            configs,
            admin: queue_admin,
            streams,
            share_groups,
        };
        let queues = Arc::new(Self(Opaque::new(parts)));
        queues.calls().connect(Arc::<Self>::downgrade(&queues));
        queues
    }

    /// The definitions of stored and temporary queues, and the commands that change them in the metadata.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.0.catalog
    }

    /// Sends each request about queues to the broker that is responsible for it, which may be this one.
    #[must_use]
    pub fn calls(&self) -> &Arc<QueueCalls> {
        &self.0.calls
    }

    /// The state machines of the queues that this broker coordinates.
    pub(crate) fn machines(&self) -> &Arc<Machines> {
        &self.0.machines
    }

    /// Stores messages in queues, and frees the records that no queue needs any more.
    #[must_use]
    pub fn sends(&self) -> &Arc<Sends> {
        &self.0.sends
    }

    /// Moves dead letters and redriven messages out of the queues that this broker coordinates.
    pub(crate) fn mover(&self) -> &Arc<Mover> {
        &self.0.mover
    }

    /// Serves the requests for the queues that this broker coordinates, and feeds them with new records.
    pub(crate) fn coordinator(&self) -> &Arc<Coordinator> {
        &self.0.coordinator
    }

    /// Creates, fills and ends the temporary queues of this broker.
    #[must_use]
    pub fn temporary(&self) -> &Arc<TemporaryQueues> {
        &self.0.temporary
    }

    /// Creates, describes and deletes streams.
    #[must_use]
    pub fn streams(&self) -> &Streams {
        &self.0.streams
    }

    /// Receives, consumes and settles messages for the clients of this broker.
    #[must_use]
    pub fn consumers(&self) -> &Arc<Consumers> {
        &self.0.consumers
    }

    /// Validates and stores the configurations of groups, which may define queues.
    #[must_use]
    pub fn configs(&self) -> &Arc<GroupConfigs> {
        &self.0.configs
    }

    /// Creates, describes, changes, purges, redrives and deletes queues.
    #[must_use]
    pub fn admin(&self) -> &Arc<QueueAdmin> {
        &self.0.admin
    }

    /// Share groups: their members, settings, offsets and leased records.
    #[must_use]
    pub fn share_groups(&self) -> &Arc<ShareGroups> {
        &self.0.share_groups
    }
}
