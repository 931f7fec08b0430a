//! A queue on a coordinator that a test runs one entry at a time.
//!
//! It is a temporary queue, because that needs no metadata and no partition. Its operations return the same records as those
//! of a stored queue.

use std::sync::{Arc, atomic::AtomicBool};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_broker_base::{
    access::Access,
    api::Record,
    common::Common,
    coordinator::{
        handle::Handle,
        test_support::{NOW, Stepped},
    },
    names::group_name,
    producer_ids::ProducerIds,
    tenants::Tenants,
};
use tidemill_broker_topics::{
    admin::Admin,
    control::Control,
    fetch::Reads,
    groups::test_support::{Parts, parts},
    messages::Messages,
    produce::Writes,
    transactions::Transactions,
};
use tidemill_queue::{GeneratedName, Options, Sharing};
use tidemill_types::{SessionId, Settings};

use super::Coordinator;
use crate::{
    base::Base,
    bodies::Bodies,
    calls::QueueCalls,
    catalog::Catalog,
    hosted::{
        messages,
        table::{Hosted, generated_id, record},
    },
    machines::{
        Machines,
        activity::Activity,
        machine::{Opening, QueueMachine, queue_time},
    },
    mover::Mover,
    sends::Sends,
};

/// An empty queue whose partition is open.
pub(super) struct SteppedQueue {
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) activity: Arc<Activity>,
    pub(super) hosted: Arc<Hosted>,
    pub(super) runner: Stepped<QueueMachine>,
    pub(super) machine: QueueMachine,
}

impl SteppedQueue {
    pub(super) fn open() -> Self {
        let (runner, handle) = Stepped::<QueueMachine>::new();
        let coordinator = Arc::new(coordinator(handle));
        let Coordinator { catalog, machines, .. } = &*coordinator;

        let (session, sharing) = (SessionId(1), Sharing::Shared);
        let name = group_name(&GeneratedName { session, sharing }.format("q", 1)).unwrap();
        let queue_id = generated_id(&name);
        let record = Arc::new(record(&name, queue_id, session, sharing, Settings::default()));
        let hosted = Arc::new(Hosted {
            name: name.clone(),
            id: queue_id,
            definition: Mutex::new((record.clone(), Arc::new(Options::stored(&record.config.settings)))),
            session,
            owner: None,
            is_recorded: AtomicBool::new(false),
            slot: Mutex::new(None),
            messages: Mutex::new(messages::Messages::new(coordinator.node.pools(), None, 0).unwrap()),
        });
        assert!(catalog.hosted().insert(&hosted, sharing).unwrap());

        let mut machine = QueueMachine::for_temporary(machines);
        let opening = Opening { queue_id, fifo: false, revision: 0 };
        machine.open(&name, (hosted.partition(), 0), opening, queue_time(NOW));
        assert!(!machine.store.drain(&name).is_empty());
        let activity = machines.temporary_activity(&name).unwrap();
        Self { coordinator, activity, hosted, runner, machine }
    }

    /// Stores a body at the next offset, without adding it to the queue's index.
    pub(super) fn store_body(&self, body: &'static [u8]) {
        let record = Record { value: Some(Bytes::from_static(body)), ..Record::default() };
        self.hosted.messages.lock().push(vec![messages::copy(record, NOW.wall_ms)], NOW.mono).unwrap();
    }
}

/// A [`Coordinator`] on a broker that owns no partition and cannot reach the quorum.
fn coordinator(temporary: Handle<QueueMachine>) -> Coordinator {
    let Parts { common, groups } = parts();
    let Common { node, metadata, ownership, router } = common.clone();
    let producer_ids = Arc::new(ProducerIds::new(metadata.clone()));
    let tenants = Arc::new(Tenants::new(node.clone(), metadata.clone(), ownership.clone()));
    let reads = Arc::new(Reads::new(common.clone()));
    let transactions = Arc::new(Transactions::new(common.clone(), producer_ids.clone(), groups.clone()));
    let access = Arc::new(Access::new(node.config(), &node.metrics().access).unwrap());
    let catalog = Arc::new(Catalog::new(node.clone(), metadata.clone(), router.clone(), access));
    let calls = Arc::new(QueueCalls::new(
        node.clone(),
        metadata.clone(),
        router.clone(),
        groups.clone(),
        catalog.clone(),
    ));
    let writes = Arc::new(Writes::new(
        common.clone(),
        producer_ids,
        transactions.clone(),
        tenants.clone(),
        Arc::new(tidemill_broker_base::schemas::Schemas::without_parser(node.clone(), metadata.clone())),
        calls.clone(),
    ));
    let messages = Arc::new(Messages::new(
        node.clone(),
        metadata.clone(),
        router.clone(),
        reads.clone(),
        groups.clone(),
        transactions,
        writes.clone(),
    ));
    let admin = Arc::new(Admin::new(common));
    let control = Arc::new(Control::new(node.clone(), metadata.clone(), admin.clone()));
    let base = Base {
        node,
        metadata,
        ownership,
        tenants,
        router,
        reads,
        groups,
        writes,
        messages,
        admin,
        control,
        catalog,
        calls,
    };
    let machines = Arc::new(Machines::new(&base).with_temporary(temporary));
    let bodies = Arc::new(Bodies::new(&base, machines.clone()));
    let sends = Arc::new(Sends::new(&base));
    let mover = Arc::new(Mover::new(&base, machines.clone(), bodies.clone(), sends));
    Coordinator::new(&base, machines, bodies, mover)
}
