//! Finds temporary queues. One has a [`Definition`] with a stand-in for a topic, so requests to its coordinator reach the broker
//! that holds it, and run the same code as for a stored queue.
//!
//! Other brokers find that broker by the session in a generated name, or else by the record of the queue in the metadata.

use std::{num::NonZeroU32, sync::Arc};

use tidemill_broker_base::{
    access::RequestContext,
    error::{RequestError, quoted},
    limits,
    metadata::Topic,
};
use tidemill_queue::{GeneratedName, Options, keys};
use tidemill_types::{ErrorCode, GroupName, GroupRecord, SessionId, Settings, Subcode};

use super::{Catalog, definition::Definition, storage::Storage};
use crate::hosted::table::{Hosted, generated_id, record, topic_id};

pub(crate) fn locked(name: &GroupName, why: &str) -> RequestError {
    let message = format!("queue {} {why}", quoted(name.as_str()));
    RequestError::new(ErrorCode::WrongState, message).with_subcode(Subcode::QUEUE_LOCKED)
}

impl Definition {
    fn temporary(
        record: Arc<GroupRecord>,
        options: Arc<Options>,
        hosted: Option<Arc<Hosted>>,
        revision: u64,
    ) -> Self {
        let topic = Topic {
            id: topic_id(options.id),
            name: record.name.as_str().into(),
            count: NonZeroU32::MIN,
            max_batch: limits::MAX_PRODUCE_BYTES,
            compacted: false,
            stamps: false,
            merges_batches: false,
            schemas: None,
            deletes: false,
            retention_ms: None,
            has_default_retention: false,
        };
        Self { record, options, topics: vec![topic], revision, storage: Storage::Memory(hosted) }
    }

    pub(crate) fn is_temporary(&self) -> bool {
        matches!(self.storage, Storage::Memory(_))
    }

    pub(crate) fn is_exclusive(&self) -> bool {
        self.is_temporary() && self.record.config.settings.get(keys::EXCLUSIVE).is_some()
    }

    /// Fails for a temporary queue. `action` is the verb for what is refused.
    pub(crate) fn check_stored(&self, action: &str) -> Result<(), RequestError> {
        if !self.is_temporary() {
            return Ok(());
        }
        let why = format!("cannot {action} queue {}: it is temporary", quoted(self.name().as_str()));
        Err(RequestError::new(ErrorCode::Unsupported, why))
    }

    /// Fails if the queue is exclusive to another connection than that of `ctx`.
    pub(crate) fn check_owner(&self, ctx: &RequestContext) -> Result<(), RequestError> {
        let owner = self.storage.hosted().and_then(|hosted| hosted.owner);
        if !self.is_exclusive() || (owner.is_some() && owner == ctx.connection) {
            return Ok(());
        }
        Err(locked(self.name(), "is exclusive to another connection"))
    }
}

impl Catalog {
    /// The session that holds the queue, if the name is that of a temporary one. The session may have ended.
    pub(crate) fn host_session(&self, name: &GroupName) -> Option<SessionId> {
        match GeneratedName::parse(name.as_str()) {
            Some(generated) => Some(generated.session),
            None => self.metadata.mirror().table().temporary_queue(name)?.config.host_session(),
        }
    }

    /// A temporary queue, as far as this broker knows. Of one with a generated name on another broker, it usually knows
    /// neither the settings nor whether it still exists.
    pub(crate) fn temporary_definition(&self, name: &GroupName) -> Option<Definition> {
        let generated = GeneratedName::parse(name.as_str());
        let table = self.metadata.mirror().table();
        let (stored, revision) = (table.temporary_queue(name).cloned(), table.revision().0);
        drop(table);
        let (session, id) = match (generated, &stored) {
            (Some(generated), _) => (generated.session, generated_id(name)),
            (None, Some(stored)) => (stored.config.host_session()?, stored.queue_id()),
            (None, None) => return None,
        };
        if let Some(hosted) = self.hosted.get(name).filter(|hosted| hosted.id == id) {
            let (record, options) = hosted.definition.lock().clone();
            return Some(Definition::temporary(record, options, Some(hosted), revision));
        }
        if !self.router.is_remote_session(session) {
            return None;
        }
        let record = match stored {
            Some(stored) => stored,
            None => Arc::new(record(name, id, session, generated?.sharing, Settings::default())),
        };
        let options = Arc::new(Options::stored(&record.config.settings));
        Some(Definition::temporary(record, options, None, revision))
    }
}
