//! Meters for the messages that a client receives from a queue.

use std::collections::BTreeMap;

use tidemill_broker_base::{
    access::RequestContext,
    metadata::UsagePath,
    metrics::usage::{Direction, Place, UsageMeter},
};
use tidemill_types::{GroupName, PartitionId};

use super::Catalog;
use crate::state_topic;

/// The meters of one response, so that each partition is looked up once.
pub(crate) struct DeliveryMeters<'a> {
    catalog: &'a Catalog,
    ctx: &'a RequestContext,
    queue: &'a GroupName,
    /// Whether this broker's zone stands for the client's.
    is_nearby: bool,
    meters: BTreeMap<PartitionId, UsageMeter>,
}

impl<'a> DeliveryMeters<'a> {
    pub(crate) fn new(catalog: &'a Catalog, ctx: &'a RequestContext, queue: &'a GroupName) -> Self {
        Self { catalog, ctx, queue, is_nearby: true, meters: BTreeMap::new() }
    }

    pub(crate) fn in_unknown_zone(self) -> Self {
        Self { is_nearby: false, ..self }
    }

    /// The meter for messages from this partition. Those of a stored queue count for their topic.
    pub(crate) fn of(&mut self, id: PartitionId) -> &UsageMeter {
        let (catalog, ctx, queue, is_nearby) = (self.catalog, self.ctx, self.queue, self.is_nearby);
        self.meters.entry(id).or_insert_with(|| {
            let metadata = &catalog.metadata;
            if let Some(session) = catalog.host_session(queue) {
                let place = Place::TemporaryQueue(queue.as_str());
                return metadata.usage_meter(ctx, place, Direction::Read, UsagePath::Host(session));
            }
            let Some(topic) = metadata.topic_name_of(id.topic) else { return UsageMeter::default() };
            let path = match metadata.topic(state_topic::NAME) {
                _ if !is_nearby => UsagePath::Direct,
                Ok(state) => UsagePath::Queue(id, state_topic::partition_of(&state, queue)),
                Err(_) => UsagePath::Owner(id),
            };
            metadata.usage_meter(ctx, Place::Topic(&topic), Direction::Read, path)
        })
    }
}
