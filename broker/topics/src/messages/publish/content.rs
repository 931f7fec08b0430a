//! Hands a publish to the queues if one of them deduplicates its topic by content.

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::RequestContext,
    api::{Published, Record, RequestSequence},
    error::RequestError,
};

use crate::messages::Messages;

/// Writes the records that a queue compares by content.
pub trait ContentWriter: Send + Sync {
    /// As [`Messages::publish_to`], including its authorization and validation.
    fn publish<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a str,
        records: Vec<Record>,
        partition: Option<u32>,
        request: Option<RequestSequence>,
    ) -> BoxFuture<'a, Result<Vec<Published>, RequestError>>;
}

impl Messages {
    /// The queues are built on this service, so they register afterwards. Only the first call counts.
    pub fn set_content_writer(&self, writer: Weak<dyn ContentWriter>) {
        self.content_writer.get_or_init(|| writer);
    }

    /// The writer for `topic`, if a queue deduplicates it by content.
    pub(super) fn content_writer(&self, topic: &str) -> Option<Arc<dyn ContentWriter>> {
        if !self.metadata.readers(topic)?.queues().any(|(_, options)| options.dedup_content) {
            return None;
        }
        self.content_writer.get()?.upgrade()
    }
}
