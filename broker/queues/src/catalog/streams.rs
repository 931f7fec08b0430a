//! Looks up streams in this broker's view of the metadata.

use std::sync::Arc;

use tidemill_broker_base::{error::RequestError, metadata::streams::is_stream};
use tidemill_types::{GroupName, TopicName, TopicRecord};

use super::{Catalog, definition::unknown_queue};

impl Catalog {
    /// The topic of a stream. If a queue has the same name, the name means that queue.
    pub(crate) fn stream(&self, name: &GroupName) -> Result<Arc<TopicRecord>, RequestError> {
        let topic = TopicName::new(name.as_str()).ok().and_then(|name| {
            let table = self.metadata.mirror().table();
            table.topic_by_name(&name).filter(|t| !t.deleting && !table.is_tombstone(t.id)).cloned()
        });
        topic
            .filter(|t| is_stream(&t.config) && t.partitions == 1 && self.definition(name).is_err())
            .ok_or_else(|| unknown_queue(name))
    }
}
