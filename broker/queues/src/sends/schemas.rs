//! Validates a routed message against the schemas of its destinations.

use std::slice;

use futures::future::BoxFuture;
use tidemill_broker_base::{access::RequestContext, api::Record, error::RequestError, metadata::Topic};
use tidemill_types::{TopicId, TopicName};
use tokio::time::Instant;

use super::{
    Sends,
    copies::{Sink, Target},
    routes::topic_of,
};

impl Sink {
    /// Its topic, if that validates records and is not among the `checked` ones.
    pub fn unchecked_topic(&self, checked: &[TopicId]) -> Option<&Topic> {
        (self.topic.schemas.is_some() && !checked.contains(&self.topic.id)).then_some(&self.topic)
    }
}

impl Sends {
    /// The topics that validate records, of the targets whose refusal fails a message.
    pub fn validating_topics(&self, targets: &[Target]) -> Vec<Topic> {
        let table = self.metadata.mirror().table();
        let required = targets.iter().filter(|target| !target.is_optional() && target.stop().is_none());
        let validating = |target: &Target| {
            let topic =
                table.topic_by_name(&TopicName::new(topic_of(&table, target.destination())?).ok()?)?;
            Topic::validated_parts(topic).map(|_| Topic::of(topic, &self.metadata))
        };
        required.filter_map(validating).collect()
    }

    /// Checks one copy, so that it does not take the rest of its batch with it.
    pub fn check_copy_schema<'a>(
        &'a self,
        ctx: &'a RequestContext,
        topic: &'a Topic,
        record: &'a Record,
        arrived: Instant,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        self.writes.check_record_schemas(ctx, topic, (None, slice::from_ref(record)), arrived)
    }
}
