//! Assembles the parts of queues.

use std::sync::Arc;

use tidemill_runtime::Opaque;

use super::{
    admin::QueueAdmin, base::Base, bodies::Bodies, calls::QueueCalls, catalog::Catalog,
    configs::GroupConfigs, consume::Consumers, coordinator::Coordinator, machines::Machines, mover::Mover,
    sends::Sends, share::ShareGroups, streams::Streams, temporary::TemporaryQueues,
};

/// Queues and share groups. It only holds their parts, whose methods are the operations that fronts call.
pub struct Queues(Opaque<QueueParts>);

struct QueueParts {
    base: Base,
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
    /// Creates each part from the parts below it.
    pub fn assemble(base: Base) -> Arc<Self> {
        let machines = Arc::new(Machines::new(&base));
        let bodies = Arc::new(Bodies::new(&base, machines.clone()));
        let sends = Arc::new(Sends::new(&base));
        base.ownership.logs().connect_queues(Arc::<Sends>::downgrade(&sends));
        base.messages.set_content_writer(Arc::<Sends>::downgrade(&sends));
        let mover = Arc::new(Mover::new(&base, machines.clone(), bodies.clone(), sends.clone()));
        let temporary = Arc::new(TemporaryQueues::new(&base, machines.clone()));
        let configs = Arc::new(GroupConfigs::new(&base, sends.clone()));
        let admin = Arc::new(QueueAdmin::new(&base, sends.clone(), temporary.clone(), configs.clone()));
        let parts = QueueParts {
            coordinator: Arc::new(Coordinator::new(&base, machines.clone(), bodies, mover.clone())),
            consumers: Arc::new(Consumers::new(&base)),
            streams: Streams::new(&base, admin.clone()),
            share_groups: Arc::new(ShareGroups::new(&base, configs.clone())),
            base,
            machines,
            sends,
            mover,
            temporary,
            configs,
            admin,
        };
        let queues = Arc::new(Self(Opaque::new(parts)));
        queues.calls().connect(Arc::<Self>::downgrade(&queues));
        queues
    }

    /// The parts that queues are built on.
    pub(super) fn base(&self) -> &Base {
        &self.0.base
    }

    /// The definitions of stored and temporary queues, and the commands that change them in the metadata.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.0.base.catalog
    }

    /// Sends each request about queues to the broker that is responsible for it, which may be this one.
    #[must_use]
    pub fn calls(&self) -> &Arc<QueueCalls> {
        &self.0.base.calls
    }

    /// The state machines of the queues that this broker coordinates.
    pub fn machines(&self) -> &Arc<Machines> {
        &self.0.machines
    }

    /// Stores messages in queues, and frees the records that no queue needs any more.
    #[must_use]
    pub fn sends(&self) -> &Arc<Sends> {
        &self.0.sends
    }

    /// Moves dead letters and redriven messages out of the queues that this broker coordinates.
    pub fn mover(&self) -> &Arc<Mover> {
        &self.0.mover
    }

    /// Serves the requests for the queues that this broker coordinates, and feeds them with new records.
    pub fn coordinator(&self) -> &Arc<Coordinator> {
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
