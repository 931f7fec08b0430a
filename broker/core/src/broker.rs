//! Assembles the parts of a broker.

use std::sync::{Arc, OnceLock};

use tidemill_broker_base::{
    access::Access, api::schemas::SchemaParser, availability::Availability, common::Common,
    error::RequestError, listeners::Directory, memory::Memory, metadata::Metadata, node::Node,
    ownership::Ownership, peers::Peers, producer_ids::ProducerIds, routing::Router, schemas::Schemas,
    tenants::Tenants, users::Users,
};
use tidemill_broker_queues::{Catalog, QueueCalls, Queues};
use tidemill_broker_topics::{
    admin::Admin, control::Control, fetch::Reads, groups::Groups, messages::Messages, produce::Writes,
    transactions::Transactions,
};
use tidemill_meta_client::MetaClient;
use tidemill_partition_log::LogContext;
use tidemill_runtime::Opaque;
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    bucket::{Bucket, Offload, recovery::Recovery},
    exchanges::Exchanges,
    health::Diagnostics,
    mirrors::Mirrors,
    policies::Policies,
    statistics::Statistics,
};

/// A broker that has found its metadata quorum. It only holds its parts, whose methods are the operations that fronts call.
pub struct Broker(Opaque<Parts>);

struct Parts {
    node: Arc<Node>,
    metadata: Arc<Metadata>,
    users: Arc<Users>,
    schemas: Arc<Schemas>,
    listeners: Arc<Directory>,
    ownership: Arc<Ownership>,
    availability: Arc<Availability>,
    tenants: Arc<Tenants>,
    reads: Arc<Reads>,
    groups: Arc<Groups>,
    transactions: Arc<Transactions>,
    writes: Arc<Writes>,
    messages: Arc<Messages>,
    admin: Arc<Admin>,
    control: Arc<Control>,
    queues: Arc<Queues>,
    exchanges: Arc<Exchanges>,
    policies: Arc<Policies>,
    mirrors: Arc<Mirrors>,
    offload: Arc<Offload>,
    recovery: Arc<Recovery>,
    diagnostics: Arc<Diagnostics>,
    statistics: Arc<Statistics>,
}

impl Broker {
    /// Creates each part from the parts below it.
    pub(crate) fn assemble(
        node: Node,
        access: Arc<Access>,
        client: MetaClient,
        logs: Arc<LogContext>,
        peers: Arc<dyn Peers>,
        parser: &'static dyn SchemaParser,
        bucket: Option<Bucket>,
    ) -> Self {
        let restoring = bucket.as_ref().map(|bucket| bucket.pending_groups.clone()).unwrap_or_default();
        let node = Arc::new(node);
        let metadata = Arc::new(Metadata::new(node.clone(), client));
        let users = Arc::new(Users::new(node.clone(), metadata.clone(), access.clone()));
        let schemas = Arc::new(Schemas::new(
            node.clone(),
            metadata.clone(),
            parser,
            tidemill_broker_queues::dead_letter_topics,
        ));
        let listeners = Arc::new(Directory::new(node.clone(), metadata.clone()));
        let producer_ids = Arc::new(ProducerIds::new(metadata.clone()));
        let ownership = Arc::new(Ownership::new(node.clone(), metadata.clone(), logs));
        let tenants = Arc::new(Tenants::new(node.clone(), metadata.clone(), ownership.clone()));
        let router = Arc::new(Router::new(node.clone(), metadata.clone(), peers));
        let common = Common {
            node: node.clone(),
            metadata: metadata.clone(),
            ownership: ownership.clone(),
            router: router.clone(),
        };
        let availability = Arc::new(Availability::new(common.clone()));
        let reads = Arc::new(Reads::new(common.clone()));
        let groups = Arc::new(Groups::new(common.clone(), reads.clone(), restoring));
        let transactions = Arc::new(Transactions::new(common.clone(), producer_ids.clone(), groups.clone()));
        let catalog = Arc::new(Catalog::new(node.clone(), metadata.clone(), router.clone(), access.clone()));
        let queue_calls = Arc::new(QueueCalls::new(
            node.clone(),
            metadata.clone(),
            router.clone(),
            groups.clone(),
            catalog.clone(),
        ));
        let writes = Arc::new(Writes::new(
            common.clone(),
            producer_ids.clone(),
            transactions.clone(),
            tenants.clone(),
            schemas.clone(),
            queue_calls.clone(),
        ));
        let messages = Arc::new(Messages::new(
            node.clone(),
            metadata.clone(),
            router.clone(),
            reads.clone(),
            groups.clone(),
            transactions.clone(),
            writes.clone(),
        ));
        let admin = Arc::new(Admin::new(common.clone()));
        let control = Arc::new(Control::new(node.clone(), metadata.clone(), admin.clone()));
        let queues = Queues::assemble(tidemill_broker_queues::Base {
            node: node.clone(),
            metadata: metadata.clone(),
            ownership: ownership.clone(),
            tenants: tenants.clone(),
            router: router.clone(),
            reads: reads.clone(),
            groups: groups.clone(),
            writes: writes.clone(),
            messages: messages.clone(),
            admin: admin.clone(),
            control: control.clone(),
            catalog: catalog.clone(),
            calls: queue_calls.clone(),
        });
        let exchanges =
            Arc::new(Exchanges::new(common.clone(), catalog.clone(), queue_calls, queues.sends().clone()));
        let policies =
            Arc::new(Policies::new(node.clone(), metadata.clone(), queues.clone(), exchanges.clone()));
        let mirrors = Arc::new(Mirrors::new(
            common.clone(),
            tenants.clone(),
            reads.clone(),
            groups.clone(),
            queues.admin().clone(),
            schemas.clone(),
        ));
        schemas.register_upstream(Arc::<Mirrors>::downgrade(&mirrors));
        let offload = Arc::new(Offload::new(common.clone(), groups.clone(), bucket));
        let recovery =
            Arc::new(Recovery::new(offload.clone(), transactions.clone(), queues.machines().clone()));
        let diagnostics = Arc::new(Diagnostics::new(
            common.clone(),
            access.clone(),
            listeners.clone(),
            groups.clone(),
            transactions.clone(),
            queues.machines().clone(),
            queues.mover().clone(),
            queues.sends().clone(),
            exchanges.clone(),
            mirrors.clone(),
            offload.clone(),
            availability.clone(),
        ));
        let statistics = Arc::new(Statistics::new(
            common,
            access,
            groups.clone(),
            catalog,
            queues.coordinator().clone(),
            availability.clone(),
            diagnostics.clone(),
        ));
        Self(Opaque::new(Parts {
            node,
            metadata,
            users,
            schemas,
            listeners,
            ownership,
            availability,
            tenants,
            reads,
            groups,
            transactions,
            writes,
            messages,
            admin,
            control,
            queues,
            exchanges,
            policies,
            mirrors,
            offload,
            recovery,
            diagnostics,
            statistics,
        }))
    }

    /// The broker's identity, configuration, clock and metrics.
    #[must_use]
    pub fn node(&self) -> &Arc<Node> {
        &self.0.node
    }

    /// The pools that share the broker's memory.
    #[must_use]
    pub fn memory(&self) -> &Arc<Memory> {
        self.0.node.memory()
    }

    /// Looks up topics and brokers, and sends queries and commands to the metadata quorum.
    #[must_use]
    pub fn metadata(&self) -> &Arc<Metadata> {
        &self.0.metadata
    }

    /// Manages users, and starts their password authentication.
    #[must_use]
    pub fn users(&self) -> &Arc<Users> {
        &self.0.users
    }

    /// The schema registry.
    #[must_use]
    pub fn schemas(&self) -> &Arc<Schemas> {
        &self.0.schemas
    }

    /// The addresses of all brokers' named listeners.
    #[must_use]
    pub fn listeners(&self) -> &Arc<Directory> {
        &self.0.listeners
    }

    pub(crate) fn ownership(&self) -> &Arc<Ownership> {
        &self.0.ownership
    }

    pub(crate) fn availability(&self) -> &Arc<Availability> {
        &self.0.availability
    }

    /// Manages tenants, and enforces their limit on stored bytes.
    #[must_use]
    pub fn tenants(&self) -> &Arc<Tenants> {
        &self.0.tenants
    }

    /// Reads records and looks up offsets.
    #[must_use]
    pub fn reads(&self) -> &Arc<Reads> {
        &self.0.reads
    }

    /// Consumer groups: their members, their committed offsets and their coordinators on this broker.
    #[must_use]
    pub fn groups(&self) -> &Arc<Groups> {
        &self.0.groups
    }

    /// Transactions, and their coordinators on this broker.
    #[must_use]
    pub fn transactions(&self) -> &Arc<Transactions> {
        &self.0.transactions
    }

    /// Writes records to partitions.
    #[must_use]
    pub fn writes(&self) -> &Arc<Writes> {
        &self.0.writes
    }

    /// The Messages service: publishes and consumes on behalf of a client.
    #[must_use]
    pub fn messages(&self) -> &Arc<Messages> {
        &self.0.messages
    }

    /// Inspects and changes topics, bookies, ledgers and the quorum.
    #[must_use]
    pub fn admin(&self) -> &Arc<Admin> {
        &self.0.admin
    }

    /// Applies desired state, and tells the operator what it may do.
    #[must_use]
    pub fn control(&self) -> &Arc<Control> {
        &self.0.control
    }

    /// Queues and share groups, and their coordinators on this broker.
    #[must_use]
    pub fn queues(&self) -> &Arc<Queues> {
        &self.0.queues
    }

    /// Exchanges and bindings, and publishing through them.
    #[must_use]
    pub fn exchanges(&self) -> &Arc<Exchanges> {
        &self.0.exchanges
    }

    /// Virtual hosts and their policies.
    #[must_use]
    pub fn policies(&self) -> &Arc<Policies> {
        &self.0.policies
    }

    /// Mirrors, their topics and their promotion.
    #[must_use]
    pub fn mirrors(&self) -> &Arc<Mirrors> {
        &self.0.mirrors
    }

    /// Watches the cluster's bucket, writes its catalog and reports where records are stored.
    #[must_use]
    pub fn offload(&self) -> &Arc<Offload> {
        &self.0.offload
    }

    /// Takes the consistent points that a restore returns to.
    #[must_use]
    pub fn recovery(&self) -> &Arc<Recovery> {
        &self.0.recovery
    }

    /// Finds out why requests keep failing.
    #[must_use]
    pub fn diagnostics(&self) -> &Arc<Diagnostics> {
        &self.0.diagnostics
    }

    /// Sizes, rates, lag, connections and recent traffic of the whole cluster.
    #[must_use]
    pub fn statistics(&self) -> &Arc<Statistics> {
        &self.0.statistics
    }
}

/// Holds the [`Broker`] once there is one, so that a front can listen from the start.
#[derive(Clone)]
pub struct BrokerSlot {
    broker: Arc<OnceLock<Arc<Broker>>>,
    access: Arc<Access>,
    memory: Arc<Memory>,
    stopping: CancellationToken,
    /// Signals each time that the broker becomes isolated.
    isolations: watch::Sender<()>,
    changes: watch::Sender<()>,
    /// When the newest of the other live brokers became live, if that was after this one started.
    newest_broker: watch::Sender<Option<Instant>>,
}

impl BrokerSlot {
    pub(crate) fn new(access: Access, memory: Memory, stopping: CancellationToken) -> Self {
        Self {
            broker: Arc::default(),
            access: Arc::new(access),
            memory: Arc::new(memory),
            stopping,
            isolations: watch::Sender::new(()),
            changes: watch::Sender::new(()),
            newest_broker: watch::Sender::new(None),
        }
    }

    /// Authenticates callers. It is there before the broker is.
    #[must_use]
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    pub(crate) fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    pub(crate) fn set(&self, broker: Arc<Broker>) {
        self.broker.get_or_init(|| broker);
        self.note_change();
    }

    pub(crate) fn note_change(&self) {
        self.changes.send_replace(());
    }

    /// Changes when the broker is created, opens a session, or becomes available or unavailable.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(crate) fn peek(&self) -> Option<&Arc<Broker>> {
        self.broker.get()
    }

    pub(crate) fn newest_broker(&self) -> &watch::Sender<Option<Instant>> {
        &self.newest_broker
    }

    pub(crate) fn isolations(&self) -> &watch::Sender<()> {
        &self.isolations
    }

    /// The broker.
    ///
    /// # Errors
    /// `NOT_READY` until the quorum is reachable, while the broker is cut off from the cluster, and while it stops.
    pub fn get(&self) -> Result<&Arc<Broker>, RequestError> {
        let broker = self.get_even_if_isolated()?;
        broker.availability().check()?;
        Ok(broker)
    }

    /// The broker, for requests that name no owners, such as those about its health.
    ///
    /// # Errors
    /// `NOT_READY` until the quorum is reachable, and while the broker stops.
    pub fn get_even_if_isolated(&self) -> Result<&Arc<Broker>, RequestError> {
        if self.stopping.is_cancelled() {
            return Err(RequestError::stopping());
        }
        let waits = || RequestError::not_ready("it is waiting for the metadata quorum");
        self.broker.get().ok_or_else(|| self.access.refusal().unwrap_or_else(waits))
    }
}
