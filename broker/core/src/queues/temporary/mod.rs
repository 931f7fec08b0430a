//! Temporary queues. One has no topic and no stored state: it is in the memory of the broker that declared it, and ends
//! with that broker's session.
//!
//! The host runs all of them on one coordinator without a log. A temporary queue has a [`Definition`] with a stand-in for a
//! topic, so requests to "the queue's coordinator" reach the host and run the same code as for a stored queue.
//!
//! Other brokers find the host by the session in a generated name, or else by the queue's record in the metadata.

mod lifetime;
mod messages;
mod owner;
mod put;
#[cfg(test)]
pub(super) mod test_support;

use std::{
    collections::{BTreeMap, BTreeSet},
    num::NonZeroU32,
    sync::{Arc, atomic::AtomicBool},
};

use parking_lot::Mutex;
use tidemill_queue::{GeneratedName, Options, Sharing, keys, stable_hash};
use tidemill_transaction::Connection;
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, GroupRecord, PartitionId, SessionId, Settings, Subcode,
    TopicId, Version,
};
use tokio::sync::Notify;

pub(super) use self::lifetime::run;
use self::messages::Messages;
pub use self::owner::QueueOwner;
use super::{
    Queues,
    activity::Activity,
    definition::{Definition, unknown_queue},
    machine::QueueMachine,
};
use crate::{
    access::RequestContext,
    coordinator::{handle::Handle, volatile::Volatile},
    error::{RequestError, quoted},
    limits,
    memory::Pool,
    metadata::Topic,
};

/// The temporary queues of this broker.
pub(super) struct Temporary {
    handle: Handle<QueueMachine>,
    /// Taken by [`run`].
    coordinator: Mutex<Option<Volatile<QueueMachine>>>,
    table: Mutex<Table>,
    /// The memory of the queues and their messages.
    pub(super) pool: Pool,
    /// Signals that a queue has ended, and that its record is left in the metadata.
    orphaned: Notify,
}

#[derive(Default)]
struct Table {
    queues: BTreeMap<GroupName, Arc<Hosted>>,
    /// The exclusive queues of each connection that has a [`QueueOwner`].
    owned: BTreeMap<Connection, BTreeSet<GroupName>>,
    /// The queues that have ended since the coordinator last looked.
    ended: Vec<GroupName>,
}

impl Temporary {
    pub(super) fn new(pool: Pool) -> Self {
        let (coordinator, handle) = Volatile::new();
        Self {
            handle,
            coordinator: Mutex::new(Some(coordinator)),
            table: Mutex::default(),
            pool,
            orphaned: Notify::new(),
        }
    }

    /// A queue on this broker, even if the quorum has not granted its name yet.
    pub(super) fn get(&self, name: &GroupName) -> Option<Arc<Hosted>> {
        self.table.lock().queues.get(name).cloned()
    }

    pub(super) fn take_ended(&self) -> Vec<GroupName> {
        std::mem::take(&mut self.table.lock().ended)
    }

    /// All queues on this broker in order of name.
    pub(super) fn all(&self) -> Vec<Arc<Hosted>> {
        self.table.lock().queues.values().cloned().collect()
    }
}

/// A temporary queue on this broker. Its leases and counts are in the coordinator's store.
pub(super) struct Hosted {
    pub(super) record: Arc<GroupRecord>,
    pub(super) options: Arc<Options>,
    session: SessionId,
    /// Set if the queue is exclusive.
    owner: Option<Connection>,
    /// Whether the metadata may have its record.
    is_recorded: AtomicBool,
    /// Counts a queue with a generated name for its tenants, until the queue ends.
    slot: Mutex<Option<crate::tenants::QueueSlot>>,
    pub(super) messages: Mutex<Messages>,
}

impl Hosted {
    fn name(&self) -> &GroupName {
        &self.record.name
    }

    /// Stands for its only partition.
    pub(super) fn partition(&self) -> PartitionId {
        PartitionId { topic: topic_id(self.options.id), index: 0 }
    }
}

/// Where a temporary queue is.
pub(super) struct Host {
    /// Set on the broker that holds the queue.
    pub(super) hosted: Option<Arc<Hosted>>,
}

/// No real topic has an ID this high, and each queue gets its own, so that the IDs of their messages differ.
fn topic_id(queue_id: u64) -> TopicId {
    TopicId(queue_id | (1 << 63))
}

/// Every broker can derive the ID of a queue from its generated name.
fn generated_id(name: &GroupName) -> u64 {
    stable_hash(name.as_str().as_bytes()).max(1)
}

fn record(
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

pub(super) fn locked(name: &GroupName, why: &str) -> RequestError {
    let message = format!("queue {} {why}", quoted(name.as_str()));
    RequestError::new(ErrorCode::WrongState, message).with_subcode(Subcode::QUEUE_LOCKED)
}

impl Definition {
    fn temporary(record: Arc<GroupRecord>, options: Arc<Options>, host: Host, revision: u64) -> Self {
        let topic = Topic {
            id: topic_id(options.id),
            name: record.name.as_str().into(),
            count: NonZeroU32::MIN,
            max_batch: limits::MAX_PRODUCE_BYTES,
            compacted: false,
            stamps: false,
            deletes: false,
            retention_ms: None,
        };
        Self { record, options, topics: vec![topic], revision, host: Some(host) }
    }

    pub(super) fn is_temporary(&self) -> bool {
        self.host.is_some()
    }

    /// Set for a temporary queue on the broker that holds it.
    pub(super) fn hosted(&self) -> Option<&Arc<Hosted>> {
        self.host.as_ref()?.hosted.as_ref()
    }

    pub(super) fn is_exclusive(&self) -> bool {
        self.is_temporary() && self.record.config.settings.get(keys::EXCLUSIVE).is_some()
    }

    /// Fails for a temporary queue. `action` is the verb for what is refused.
    pub(super) fn check_stored(&self, action: &str) -> Result<(), RequestError> {
        if !self.is_temporary() {
            return Ok(());
        }
        let why = format!("cannot {action} queue {}: it is temporary", quoted(self.name().as_str()));
        Err(RequestError::new(ErrorCode::Unsupported, why))
    }

    /// Fails if the queue is exclusive to another connection than that of `ctx`.
    pub(super) fn check_owner(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        let owner = self.hosted().and_then(|hosted| hosted.owner);
        if !self.is_exclusive() || (owner.is_some() && owner == ctx.connection) {
            return Ok(());
        }
        Err(locked(self.name(), "is exclusive to another connection"))
    }
}

impl Queues {
    /// The session that holds the queue, if the name is that of a temporary one. The session may have ended.
    pub(super) fn host_session(&self, name: &GroupName) -> Option<SessionId> {
        match GeneratedName::parse(name.as_str()) {
            Some(generated) => Some(generated.session),
            None => self.metadata.mirror().table().temporary_queue(name)?.config.host_session(),
        }
    }

    /// A temporary queue, as far as this broker knows. Of one with a generated name on another broker, it usually knows
    /// neither the settings nor whether it still exists.
    pub(super) fn temporary_definition(&self, name: &GroupName) -> Option<Definition> {
        let generated = GeneratedName::parse(name.as_str());
        let table = self.metadata.mirror().table();
        let (stored, revision) = (table.temporary_queue(name).cloned(), table.revision().0);
        drop(table);
        let (session, id) = match (generated, &stored) {
            (Some(generated), _) => (generated.session, generated_id(name)),
            (None, Some(stored)) => (stored.config.host_session()?, stored.queue_id()),
            (None, None) => return None,
        };
        if let Some(hosted) = self.temporary.get(name).filter(|hosted| hosted.options.id == id) {
            let (record, options) = (hosted.record.clone(), hosted.options.clone());
            return Some(Definition::temporary(record, options, Host { hosted: Some(hosted) }, revision));
        }
        if !self.router.is_remote_session(session) {
            return None;
        }
        let record = match stored {
            Some(stored) => stored,
            None => Arc::new(record(name, id, session, generated?.sharing, Settings::default())),
        };
        let options = Arc::new(Options::stored(&record.config.settings));
        Some(Definition::temporary(record, options, Host { hosted: None }, revision))
    }

    /// The activity of a temporary queue that this broker holds.
    pub(super) fn temporary_activity(&self, name: &GroupName) -> Result<Arc<Activity>, RequestError> {
        let hosted = self.temporary_definition(name).and_then(|queue| queue.host?.hosted);
        let hosted = hosted.ok_or_else(|| unknown_queue(name))?;
        Ok(self.activity_of(&self.temporary.handle, name, hosted.options.id, Some(hosted)))
    }
}
