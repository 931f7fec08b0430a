//! A queue on a coordinator that a test runs one entry at a time.
//!
//! It is a temporary queue, because that needs no metadata and no partition. Its operations return the same records as those
//! of a stored queue.

use std::sync::{Arc, atomic::AtomicBool};

use bytes::Bytes;
use parking_lot::Mutex;
use tidemill_queue::{GeneratedName, Options, Sharing};
use tidemill_runtime::Opaque;
use tidemill_types::{SessionId, Settings};

use super::{Hosted, Temporary, generated_id, messages, record};
use crate::{
    admin::Admin,
    api::Record,
    control::Control,
    coordinator::test_support::{NOW, Stepped},
    fetch::Reads,
    groups::test_support::{Parts, parts},
    messages::Messages,
    names::group_name,
    produce::Writes,
    producer_ids::ProducerIds,
    queues::{
        Queues,
        activity::Activity,
        machine::{Opening, QueueMachine, queue_time},
    },
    tenants::Tenants,
    transactions::Transactions,
};

/// An empty queue whose partition is open.
pub(in crate::queues) struct SteppedQueue {
    pub(in crate::queues) queues: Arc<Queues>,
    pub(in crate::queues) activity: Arc<Activity>,
    pub(in crate::queues) hosted: Arc<Hosted>,
    pub(in crate::queues) coordinator: Stepped<QueueMachine>,
    pub(in crate::queues) machine: QueueMachine,
}

impl SteppedQueue {
    pub(in crate::queues) fn open() -> Self {
        let (coordinator, handle) = Stepped::<QueueMachine>::new();
        let temporary =
            Opaque::new(Temporary { handle, ..Temporary::new(crate::memory::Pool::fixed(64 << 20)) });
        let queues = Arc::new(Queues { temporary, ..queues() });

        let (session, sharing) = (SessionId(1), Sharing::Shared);
        let name = group_name(&GeneratedName { session, sharing }.format("q", 1)).unwrap();
        let queue_id = generated_id(&name);
        let record = Arc::new(record(&name, queue_id, session, sharing, Settings::default()));
        let hosted = Arc::new(Hosted {
            options: Arc::new(Options::stored(&record.config.settings)),
            record,
            session,
            owner: None,
            is_recorded: AtomicBool::new(false),
            slot: Mutex::new(None),
            messages: Mutex::new(messages::Messages::new(&queues.temporary.pool, 0).unwrap()),
        });
        queues.temporary.table.lock().queues.insert(name.clone(), hosted.clone());

        let mut machine = QueueMachine::for_temporary(queues.clone());
        let opening = Opening { queue_id, fifo: false, revision: 0 };
        machine.open(&name, (hosted.partition(), 0), opening, queue_time(NOW));
        assert!(!machine.store.drain(&name).is_empty());
        let activity = queues.temporary_activity(&name).unwrap();
        Self { queues, activity, hosted, coordinator, machine }
    }

    /// Stores a body at the next offset, without adding it to the queue's index.
    pub(in crate::queues) fn store_body(&self, body: &'static [u8]) {
        let record = Record { value: Some(Bytes::from_static(body)), ..Record::default() };
        assert!(self.hosted.messages.lock().push(messages::copy(record, NOW.wall_ms)));
    }
}

/// [`Queues`] on a broker that owns no partition and cannot reach the quorum.
fn queues() -> Queues {
    let Parts { node, metadata, ownership, router, groups } = parts();
    let producer_ids = Arc::new(ProducerIds::new(metadata.clone()));
    let tenants = Arc::new(Tenants::new(node.clone(), metadata.clone(), ownership.clone()));
    let reads = Arc::new(Reads::new(node.clone(), metadata.clone(), ownership.clone(), router.clone()));
    let transactions = Arc::new(Transactions::new(
        node.clone(),
        metadata.clone(),
        producer_ids.clone(),
        ownership.clone(),
        router.clone(),
        groups.clone(),
    ));
    let writes = Arc::new(Writes::new(
        node.clone(),
        metadata.clone(),
        producer_ids,
        ownership.clone(),
        router.clone(),
        transactions.clone(),
        tenants,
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
    let admin = Arc::new(Admin::new(node.clone(), metadata.clone(), ownership.clone(), router.clone()));
    let control = Arc::new(Control::new(node.clone(), metadata.clone(), admin.clone()));
    Queues::new(node, metadata, ownership, router, reads, groups, writes, messages, admin, control)
}
