//! Queues on mirror topics. They deliver nothing and read nothing until promotion, and start where the source's queue does.

use tidemill_broker_base::error::RequestError;
use tidemill_types::{GroupName, TopicId, mirror};

use super::Catalog;

impl Catalog {
    /// Whether it is a mirror topic that is not promoted.
    pub(crate) fn is_mirrored(&self, topic: TopicId) -> bool {
        self.metadata.mirror().table().topic(topic).is_some_and(|topic| mirror::is_mirrored(&topic.config))
    }

    /// Whether a stored queue reads such a topic.
    pub(crate) fn reads_mirror(&self, name: &GroupName) -> bool {
        let table = self.metadata.mirror().table();
        let Some(queue) = table.group(name) else { return false };
        tidemill_broker_base::metadata::listed_topics(queue).any(|topic| {
            let topic =
                tidemill_types::TopicName::new(topic).ok().and_then(|name| table.topic_by_name(&name));
            topic.is_some_and(|topic| mirror::is_mirrored(&topic.config))
        })
    }

    /// Fails with `TOPIC_READ_ONLY` if the queue reads such a topic. Its source decides which messages the queue has.
    pub(crate) fn check_not_mirrored(&self, name: &GroupName, command: &str) -> Result<(), RequestError> {
        if !self.reads_mirror(name) {
            return Ok(());
        }
        Err(RequestError::read_only(
            &format!("{command} queue {name}"),
            "it reads a mirror topic that is not promoted",
        ))
    }
}
