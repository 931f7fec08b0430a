//! Small queries about topics and partitions, for fronts whose protocols need them.

use std::{collections::HashMap, time::Duration};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Permission, RequestContext, Resource, authorize, may_describe, require_caller},
    error::RequestError,
    topic_config,
};
use tidemill_types::{
    GroupName, Offset, PartitionId, TopicConfig, TopicControl, TopicName, TopicRecord,
    meta::{ControlAnswer, ControlQuery, MAX_BATCH},
};

use super::Admin;

/// How long a lookup waits for this broker's mirror to have what the quorum returned.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(2);

/// A topic, with its claim and desired state if it has any.
type ControlledTopic = (TopicRecord, Option<TopicControl>);
/// A topic's name, the index of one of its partitions, and that partition's size in bytes.
type PartitionSize = (String, u32, u64);

impl Admin {
    /// The named topics that exist, with their claims and tombstones. The read is linearizable, and briefly waits until
    /// this broker knows the topics too.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn current_topics<'a>(
        &'a self,
        ctx: &'a RequestContext,
        names: &'a [TopicName],
    ) -> BoxFuture<'a, Result<Vec<ControlledTopic>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            let names: Vec<_> = names
                .iter()
                .filter(|name| may_describe(ctx, Resource::Topic(name.as_str())))
                .cloned()
                .collect();
            let (action, mut found) = ("look up topics", Vec::new());
            for chunk in names.chunks(MAX_BATCH) {
                match self
                    .metadata
                    .control_query(ctx, action, ControlQuery::TopicsNamed(chunk.to_vec()))
                    .await?
                {
                    (ControlAnswer::Topics(topics), _) => found.extend(topics),
                    _ => return Err(RequestError::unexpected_response(action)),
                }
            }
            let is_known =
                || found.iter().all(|(topic, _)| self.metadata.mirror().table().topic(topic.id).is_some());
            if self.metadata.wait_until(ctx.deadline.at_most(MIRROR_TIMEOUT), is_known).await {
                Ok(found)
            } else {
                Err(RequestError::not_ready("its view of the topics is behind the quorum"))
            }
        })
    }

    /// The id of a partition of a user topic.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, or the topic or the partition does not exist.
    pub fn partition_id(
        &self,
        ctx: &RequestContext,
        topic: &str,
        partition: u32,
    ) -> Result<PartitionId, RequestError> {
        if !ctx.is_authenticated() {
            require_caller(ctx)?;
        }
        self.metadata.client_topic(topic)?.partition(partition)
    }

    /// The first stored offset of a partition that this broker owns.
    #[must_use]
    pub fn log_start(&self, ctx: &RequestContext, topic: &str, partition: u32) -> Option<Offset> {
        let topic = self.metadata.topic(topic).ok().filter(|_| ctx.is_authenticated())?;
        Some(self.ownership.owned().log(topic.partition(partition).ok()?)?.log_start())
    }

    /// The value of every configuration key, with this broker's defaults filled in.
    #[must_use]
    pub fn effective_topic_config(&self, config: &TopicConfig) -> HashMap<String, String> {
        topic_config::effective(config, self.node.config())
    }

    /// This broker's defaults, as far as they decide which records are deleted.
    pub fn topic_defaults(&self) -> tidemill_topic_config::Defaults {
        tidemill_topic_config::Defaults::new(self.node.config().retention_ms)
    }

    /// The replicas that a topic's new records get. They are fewer than its replication factor if the cluster lacks bookies.
    #[must_use]
    pub fn available_replicas(&self, config: &TopicConfig) -> u8 {
        self.metadata.available_replicas(config.replication)
    }

    /// Validates changes to a topic's configuration without applying them, and returns the configuration that they would give.
    ///
    /// # Errors
    /// As [`Self::alter_topic`].
    pub fn validate_topic_changes(
        &self,
        config: TopicConfig,
        changes: &HashMap<String, String>,
    ) -> Result<TopicConfig, RequestError> {
        topic_config::apply(config, changes, self.node.config())
    }

    /// The groups that have a configuration and that the caller may describe, from this broker's mirror.
    #[must_use]
    pub fn configured_groups(&self, ctx: &RequestContext) -> Vec<GroupName> {
        let table = self.metadata.mirror().table();
        let names = table.groups().map(|group| &group.name);
        names.filter(|name| may_describe(ctx, Resource::Group(name.as_str()))).cloned().collect()
    }

    /// The topic, index and bytes on bookies of each user partition that this broker owns, counting one replica.
    ///
    /// # Errors
    /// The deadline passed.
    pub fn partition_sizes<'a>(
        &'a self,
        ctx: &'a RequestContext,
    ) -> BoxFuture<'a, Result<Vec<PartitionSize>, RequestError>> {
        Box::pin(async move {
            authorize(ctx, Permission::Describe, Resource::Cluster)?;
            let mut sizes = Vec::new();
            for log in self.ownership.owned().logs() {
                let id = log.id();
                let Some(topic) = self
                    .metadata
                    .live_topic_name(id.topic)
                    .filter(|name| self.metadata.client_topic(name).is_ok())
                else {
                    continue;
                };
                // A partition that is moving is left out.
                if let Ok(status) = ctx.deadline.bound(log.tier_status()).await? {
                    sizes.push((topic, id.index, status.local_bytes));
                }
            }
            sizes.sort();
            Ok(sizes)
        })
    }
}
