//! The table of the temporary queues on this broker.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicBool},
};

use parking_lot::Mutex;
use tidemill_broker_base::error::RequestError;
use tidemill_queue::{Options, Sharing, keys, stable_hash};
use tidemill_transaction::Connection;
use tidemill_types::{
    GroupConfig, GroupMode, GroupName, GroupRecord, PartitionId, SessionId, Settings, TopicId, Version,
};

use super::messages::Messages;

/// The temporary queues of this broker.
#[derive(Default)]
pub(crate) struct HostedQueues {
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    queues: BTreeMap<GroupName, Arc<Hosted>>,
    /// The exclusive queues of each connection that has a `QueueOwner`.
    owned: BTreeMap<Connection, BTreeSet<GroupName>>,
    /// The queues that have ended or changed since the coordinator last looked.
    ended: Vec<GroupName>,
}

impl HostedQueues {
    /// A queue on this broker, even if the quorum has not granted its name yet.
    pub(crate) fn get(&self, name: &GroupName) -> Option<Arc<Hosted>> {
        self.table.lock().queues.get(name).cloned()
    }

    /// Makes the coordinator read the queue's definition again.
    pub(crate) fn note_changed(&self, name: &GroupName) {
        self.table.lock().ended.push(name.clone());
    }

    pub(crate) fn take_ended(&self) -> Vec<GroupName> {
        std::mem::take(&mut self.table.lock().ended)
    }

    /// All queues on this broker in order of name.
    pub(crate) fn all(&self) -> Vec<Arc<Hosted>> {
        self.table.lock().queues.values().cloned().collect()
    }

    /// Returns false if a queue on this broker has the name.
    pub(crate) fn insert(&self, hosted: &Arc<Hosted>, sharing: Sharing) -> Result<bool, RequestError> {
        let mut table = self.table.lock();
        if table.queues.contains_key(hosted.name()) {
            return Ok(false);
        }
        if sharing != Sharing::Shared {
            let Some(owned) = hosted.owner.and_then(|owner| table.owned.get_mut(&owner)) else {
                let why = "the request belongs to no open connection";
                return Err(RequestError::invalid_because("exclusive", why, "false"));
            };
            owned.insert(hosted.name().clone());
        }
        table.queues.insert(hosted.name().clone(), hosted.clone());
        Ok(true)
    }

    /// Removes a queue, and returns whether it was still there.
    pub(crate) fn remove(&self, hosted: &Arc<Hosted>) -> bool {
        let (mut table, name) = (self.table.lock(), hosted.name().clone());
        if !table.queues.get(&name).is_some_and(|current| Arc::ptr_eq(current, hosted)) {
            return false;
        }
        table.queues.remove(&name);
        if let Some(owned) = hosted.owner.and_then(|owner| table.owned.get_mut(&owner)) {
            owned.remove(&name);
        }
        table.ended.push(name);
        true
    }

    /// Lets a connection have exclusive queues.
    pub(crate) fn add_owner(&self, connection: Connection) {
        self.table.lock().owned.insert(connection, BTreeSet::new());
    }

    /// The exclusive queues of a connection.
    pub(crate) fn owned_by(&self, connection: Connection) -> Vec<Arc<Hosted>> {
        let table = self.table.lock();
        let names = table.owned.get(&connection).into_iter().flatten();
        names.filter_map(|name| table.queues.get(name).cloned()).collect()
    }

    /// Returns the exclusive queues of a connection, which can get no further one.
    pub(crate) fn remove_owner(&self, connection: Connection) -> Vec<Arc<Hosted>> {
        let mut table = self.table.lock();
        let names = table.owned.remove(&connection).unwrap_or_default();
        names.iter().filter_map(|name| table.queues.get(name).cloned()).collect()
    }
}

/// A temporary queue on this broker. Its leases and counts are in the coordinator's store.
pub(crate) struct Hosted {
    pub(crate) name: GroupName,
    pub(crate) id: u64,
    /// Its record, and the options in that. Only policies change them.
    pub(crate) definition: Mutex<(Arc<GroupRecord>, Arc<Options>)>,
    pub(crate) session: SessionId,
    /// Set if the queue is exclusive.
    pub(crate) owner: Option<Connection>,
    /// Whether the metadata may have its record.
    pub(crate) is_recorded: AtomicBool,
    /// Counts a queue with a generated name for its tenants, until the queue ends.
    pub(crate) slot: Mutex<Option<tidemill_broker_base::tenants::QueueSlot>>,
    pub(crate) messages: Mutex<Messages>,
}

impl Hosted {
    pub(crate) fn name(&self) -> &GroupName {
        &self.name
    }

    pub(crate) fn record(&self) -> Arc<GroupRecord> {
        self.definition.lock().0.clone()
    }

    pub(crate) fn options(&self) -> Arc<Options> {
        self.definition.lock().1.clone()
    }

    /// Stands for its only partition.
    pub(crate) fn partition(&self) -> PartitionId {
        PartitionId { topic: topic_id(self.id), index: 0 }
    }
}

/// No real topic has an ID this high, and each queue gets its own, so that the IDs of their messages differ.
pub(crate) fn topic_id(queue_id: u64) -> TopicId {
    TopicId(queue_id | (1 << 63))
}

/// Every broker can derive the ID of a queue from its generated name.
pub(crate) fn generated_id(name: &GroupName) -> u64 {
    stable_hash(name.as_str().as_bytes()).max(1)
}

pub(crate) fn record(
    name: &GroupName,
    id: u64,
    session: SessionId,
    sharing: Sharing,
    mut settings: Settings,
) -> GroupRecord {
    settings.set(keys::ID, Some(id.to_string()));
    settings.set(keys::SESSION, Some(session.to_string()));
    settings.set(keys::EXCLUSIVE, (sharing != Sharing::Shared).then(|| true.to_string()));
    let config = GroupConfig { mode: GroupMode::Queue, settings, ..GroupConfig::default() };
    GroupRecord { name: name.clone(), version: Version(1), config }
}
