//! The topics of one produce stream. They are looked up again only after the metadata has changed.

use std::collections::HashMap;

use tidemill_types::Revision;

use crate::{broker::Broker, error::RequestError, route::Topic};

/// The cache is cleared when it grows beyond this many topics.
const MAX_TOPICS: usize = 1_024;

#[derive(Default)]
pub(super) struct TopicCache {
    known: HashMap<String, Topic>,
    revision: Option<Revision>,
}

impl TopicCache {
    /// Like [`Broker::client_topic`].
    pub(super) fn get(&mut self, broker: &Broker, name: &str) -> Result<Topic, RequestError> {
        let now = broker.mirror.revision();
        if self.revision != now || self.known.len() > MAX_TOPICS {
            self.known.clear();
            self.revision = now;
        }
        if let Some(t) = self.known.get(name) {
            return Ok(t.clone());
        }
        let t = broker.client_topic(name)?;
        self.known.insert(name.to_owned(), t.clone());
        Ok(t)
    }
}
