//! Fetch sessions. A connection has at most one, and it ends with the connection.
//!
//! A client that asks for no session but lists many partitions gets one without knowing it, so that its idle partitions are not
//! read for every request. A session that cannot be kept is dropped, and the client then sends a full request.

use tidemill_broker_core::{
    FetchSession, ReadPosition, Rotation, SessionKey, SessionTopic, limits::MAX_FETCH_PARTITIONS,
};
use tidemill_kafka_wire::{
    Code, Uuid,
    messages::{FetchRequest, FetchTopic},
};
use tidemill_types::{Offset, TopicId};

use crate::{call::Call, names};

/// The first version that names topics by id.
pub(crate) const TOPIC_IDS: i16 = 13;
/// The session epoch of a full request that opens a session, and of one that wants none.
const OPEN: i32 = 0;
const CLOSE: i32 = -1;
/// With fewer partitions, a session that the client does not know of saves nothing.
const MANY_PARTITIONS: usize = 16;

/// The name and, from [`TOPIC_IDS`] on, the id of a topic in a request.
pub(crate) type Resolved = Result<(String, Option<TopicId>), Code>;

pub(crate) struct Session {
    /// 0 if the client does not know of it.
    pub(crate) id: i32,
    pub(crate) partitions: FetchSession,
    next_epoch: i32,
    has_topic_ids: bool,
}

/// The session of one connection.
#[derive(Default)]
pub(crate) struct Sessions {
    current: Option<Box<Session>>,
    last_id: i32,
    /// It also serves the fetches without a session.
    pub(crate) rotation: Rotation,
}

/// Whether a request lists only what has changed in its session.
pub(crate) fn is_incremental(request: &FetchRequest) -> bool {
    request.session_id != 0 && !matches!(request.session_epoch, OPEN | CLOSE)
}

pub(crate) fn topic_key(call: &Call, name: &str, id: Uuid) -> SessionTopic {
    if call.header.version >= TOPIC_IDS {
        SessionTopic::Id(names::topic_id(id))
    } else {
        SessionTopic::Name(name.into())
    }
}

impl Sessions {
    /// Applies an incremental request to its session.
    pub(crate) fn advance(
        &mut self,
        call: &Call,
        request: &FetchRequest,
        resolved: &[Resolved],
    ) -> Result<&mut Session, Code> {
        let known = self.current.as_ref().filter(|session| session.id == request.session_id);
        if known.ok_or(Code::FETCH_SESSION_ID_NOT_FOUND)?.next_epoch != request.session_epoch {
            return Err(Code::INVALID_FETCH_SESSION_EPOCH);
        }
        let mut session = self.current.take().ok_or(Code::FETCH_SESSION_ID_NOT_FOUND)?;
        if session.has_topic_ids != (call.header.version >= TOPIC_IDS)
            || !session.set_all(call, request, resolved)
        {
            return Err(Code::FETCH_SESSION_ID_NOT_FOUND);
        }
        for topic in &request.forgotten {
            let key = topic_key(call, &topic.name, topic.id);
            for index in &topic.partitions {
                session.partitions.remove(&(key.clone(), names::index(*index)));
            }
        }
        if !session.partitions.reserve() {
            return Err(Code::FETCH_SESSION_ID_NOT_FOUND);
        }
        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        Ok(self.current.insert(session))
    }

    /// The session for a full request, if it gets one.
    pub(crate) fn open(
        &mut self,
        call: &Call,
        request: &FetchRequest,
        resolved: &[Resolved],
    ) -> Option<&mut Session> {
        let is_wanted = request.session_epoch == OPEN;
        if is_wanted || request.session_id != 0 {
            self.current.take_if(|session| is_wanted || session.id == request.session_id);
        }
        let count = partition_count(&request.topics);
        let is_taken = self.current.as_ref().is_some_and(|session| session.id != 0);
        if is_taken || count < if is_wanted { 1 } else { MANY_PARTITIONS } {
            return None;
        }
        let has_topic_ids = call.header.version >= TOPIC_IDS;
        let mut session = self.current.take().unwrap_or_else(|| {
            let partitions = call.broker.reads().new_session(&call.ctx);
            Box::new(Session { id: 0, partitions, next_epoch: 1, has_topic_ids })
        });
        if !session.set_all(call, request, resolved) {
            return None;
        }
        session.partitions.remove_unlisted();
        // A partition that is listed twice needs two results.
        if session.partitions.partition_count() != count || !session.partitions.reserve() {
            return None;
        }
        if is_wanted {
            self.last_id = self.last_id.checked_add(1).unwrap_or(1);
            session.id = self.last_id;
        }
        Some(self.current.insert(session))
    }
}

impl Session {
    /// Returns false if a topic is unknown or the request is too large. Only a request without a session reports that.
    fn set_all(&mut self, call: &Call, request: &FetchRequest, resolved: &[Resolved]) -> bool {
        if partition_count(&request.topics) > MAX_FETCH_PARTITIONS {
            return false;
        }
        for (topic, resolved) in request.topics.iter().zip(resolved) {
            let Ok((name, _)) = resolved else { return false };
            let topic_key = topic_key(call, &topic.name, topic.id);
            for partition in &topic.partitions {
                let position = ReadPosition {
                    epoch: names::epoch(partition.current_leader_epoch),
                    offset: Offset(partition.offset),
                    max_bytes: crate::handlers::fetch::size(partition.max_bytes),
                };
                let key: SessionKey = (topic_key.clone(), names::index(partition.index));
                self.partitions.set(key, name, position);
            }
        }
        true
    }
}

fn partition_count(topics: &[FetchTopic]) -> usize {
    topics.iter().map(|topic| topic.partitions.len()).sum()
}
