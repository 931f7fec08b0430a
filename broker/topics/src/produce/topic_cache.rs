//! The topics of one produce stream. They are looked up again only after the metadata has changed.

use std::collections::HashMap;

use tidemill_broker_base::{error::RequestError, metadata::Topic};
use tidemill_types::Revision;

use super::Writes;

/// The cache is cleared when it grows beyond this many topics.
const MAX_TOPICS: usize = 1_024;

#[derive(Default)]
pub(super) struct TopicCache {
    known: HashMap<String, Topic>,
    revision: Option<Revision>,
}

impl TopicCache {
    /// Like `Metadata::client_topic`.
    pub(super) fn get(&mut self, writes: &Writes, name: &str) -> Result<Topic, RequestError> {
        let now = writes.metadata.mirror().revision();
        if self.revision != now || self.known.len() > MAX_TOPICS {
            self.known.clear();
            self.revision = now;
        }
        if let Some(t) = self.known.get(name) {
            return Ok(t.clone());
        }
        let t = writes.metadata.client_topic(name)?;
        self.known.insert(name.to_owned(), t.clone());
        Ok(t)
    }
}
