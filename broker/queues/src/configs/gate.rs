//! Asks the gate about the queues that come to a topic which deletes on acknowledgement, or leave it. Such a topic keeps everything
//! while it has no queue, and otherwise only what its queues need.

use tidemill_broker_base::{
    access::RequestContext,
    error::RequestError,
    metadata::{
        gate::{self, Extent},
        is_read_only,
    },
};
use tidemill_partition_log::OffsetSpec;
use tidemill_queue::{Options, deleting_settings};
use tidemill_types::{
    GroupConfig, GroupName, TopicName,
    gate::{Guard, Permit},
    protection::Protector,
    setting::Deletion,
};

use super::GroupConfigs;
use crate::{
    calls::requests::Describe,
    catalog::{
        definition::{is_queue, topic_names},
        start::is_relative,
    },
};

impl GroupConfigs {
    /// Asks the gate whether the queue `name` may get `config`, as the first queue of the topics that it adds.
    pub(super) async fn permit_first_reader(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
        config: &GroupConfig,
    ) -> Result<Permit, RequestError> {
        let mut deletions = deleting_settings(name.as_str(), &config.settings, &[]);
        if is_relative(config.start_at) {
            let reason = "permanently deletes the earlier records".to_owned();
            deletions.push(Deletion { key: "the start", reason });
        }
        let options = Options::stored(&config.settings);
        let mut topics: Vec<TopicName> =
            topic_names(name, &options).filter_map(|t| TopicName::new(t).ok()).collect();
        let old = self.metadata.mirror().table().group(name).filter(|old| is_queue(old)).cloned();
        // A queue that is read-only on a topic is not among its readers, and has no effect on it.
        topics.retain(|topic| old.as_ref().is_none_or(|old| !is_read_only(old, topic.as_str())));
        let mut guard = Guard::default();
        for topic in topics {
            let is_first =
                self.metadata.protects_queues(&topic) && self.metadata.readers(topic.as_str()).is_none();
            if is_first && !deletions.is_empty() && self.has_records(ctx, &topic).await? {
                guard = Guard::of_requests(Some(Protector::Topic(topic)));
                break;
            }
        }
        gate::permit_change(&format!("make queue {name} the first reader of its topic"), &guard, &deletions)
    }

    async fn has_records(&self, ctx: &RequestContext, topic: &TopicName) -> Result<bool, RequestError> {
        let topic = self.metadata.topic(topic.as_str())?;
        let queries: Vec<_> = topic
            .partitions()
            .flat_map(|id| [(id, OffsetSpec::Earliest), (id, OffsetSpec::Latest)])
            .collect();
        let found = self.reads.partition_offsets(&ctx.elevated(), &queries).await;
        let offsets = found.into_iter().collect::<Result<Vec<_>, _>>()?;
        Ok(offsets.as_chunks::<2>().0.iter().any(|[first, end]| first < end))
    }

    /// What goes with the queue `name` if its topics stay. It counts the messages only if they matter to the gate.
    pub(crate) async fn extent_of(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<Extent, RequestError> {
        let queue = self.metadata.mirror().table().group(name).cloned();
        if queue.is_none_or(|queue| self.metadata.shared_protected_topic(&queue).is_none()) {
            return Ok(Extent::WithMessages);
        }
        let stats = Box::pin(self.calls.call_queue(ctx, name, Describe)).await?;
        let messages = stats.available + stats.in_flight + stats.delayed + stats.moving + stats.unread;
        Ok(if messages == 0 { Extent::Empty } else { Extent::WithMessages })
    }

    /// Asks the gate about the removal of a group's configuration.
    pub(super) async fn permit_removal(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<Permit, RequestError> {
        let extent = self.extent_of(ctx, name).await?;
        self.metadata.permit_group_removal(ctx, name, extent).await
    }
}
