//! Pauses the writes to a topic while one of its queues is deleted on the condition that it is empty.
//!
//! The deletion counts the messages after every owner has seen the pause. A write that is durable before its owner sees it is
//! therefore counted, and no other is acknowledged.

use tidemill_broker_base::{
    error::RequestError,
    metadata::{Readers, Topic},
};
use tidemill_types::ErrorCode;

use super::Writes;

/// Call it before a write is submitted.
pub(super) fn check_open(topic: &Topic, readers: &Readers) -> Result<(), RequestError> {
    if !readers.pause_writes() {
        return Ok(());
    }
    let why = format!("a queue of topic {} is being deleted if it is empty; nothing was written", topic.name);
    Err(RequestError::new(ErrorCode::NotReady, why))
}

impl Writes {
    /// Call it before a write that bypasses [`Writes`] is submitted.
    pub fn check_not_paused(&self, topic: &Topic) -> Result<(), RequestError> {
        self.metadata.readers(&topic.name).map_or(Ok(()), |readers| check_open(topic, &readers))
    }

    /// Call it once a write to a topic with queues is durable, and before that is reported.
    pub fn check_still_wanted(&self, topic: &Topic) -> Result<(), RequestError> {
        // In this order, because the deletion ends the pause.
        let is_paused = self.check_not_paused(topic).is_err();
        if !is_paused && self.metadata.mirror().table().topic(topic.id).is_some_and(|now| !now.deleting) {
            return Ok(());
        }
        let why = format!(
            "the records were written while topic {} or one of its queues was being deleted",
            topic.name
        );
        Err(RequestError::outcome_unknown(why))
    }
}
