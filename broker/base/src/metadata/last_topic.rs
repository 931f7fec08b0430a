//! Lets the partitions of one request share the lookup of their topic and the check of its grant.

use super::Topic;
use crate::error::RequestError;

/// The topic of a request's previous partition. Replace it after a wait, because the topic or the grant may have changed.
#[derive(Default)]
pub struct LastTopic(Option<Topic>);

impl LastTopic {
    /// The topic called `name`. Unless it is the previous one, `resolve` must check the grant and look it up. A failure is not
    /// remembered, so each refusal is audited.
    pub fn get(
        &mut self,
        name: &str,
        resolve: impl FnOnce() -> Result<Topic, RequestError>,
    ) -> Result<Topic, RequestError> {
        match &self.0 {
            Some(topic) if *topic.name == *name => Ok(topic.clone()),
            _ => Ok(self.0.insert(resolve()?).clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use tidemill_types::TopicId;

    use super::*;

    fn topic(name: &str) -> Topic {
        Topic {
            id: TopicId(1),
            name: name.into(),
            count: NonZeroU32::MIN,
            max_batch: 1,
            compacted: false,
            stamps: false,
            merges_batches: false,
            deletes: false,
            retention_ms: None,
            has_default_retention: false,
            schemas: None,
        }
    }

    #[test]
    fn a_topic_is_resolved_once_and_never_stands_in_for_another() {
        let mut last = LastTopic::default();
        let mut resolved = Vec::new();
        for name in ["a", "a", "a", "denied", "denied", "b", "b", "a"] {
            let found = last.get(name, || {
                resolved.push(name);
                if name == "denied" { Err(RequestError::unknown_topic(name)) } else { Ok(topic(name)) }
            });
            assert_eq!(found.ok().map(|topic| topic.name), (name != "denied").then(|| name.into()));
        }
        assert_eq!(resolved, ["a", "denied", "denied", "b", "a"]);
    }
}
