//! Topics and their owners, from this broker's mirror of the metadata.

use std::collections::BTreeSet;

use tidemill_broker_base::{
    access::{RequestContext, Resource, may_describe, require_caller},
    api::{ClusterMetadata, PartitionInfo, TopicInfo},
    error::RequestError,
    limits,
    metadata::live_owner,
    names::address,
    topic_config,
};
use tidemill_meta_client::MetaTable;
use tidemill_types::{Member, MemberRole, PartitionRecord, TopicName, TopicRecord};

use super::Admin;

impl Admin {
    /// Describes the brokers and the named topics, or all user topics if `names` is empty.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for too many names.
    pub fn describe(
        &self,
        ctx: &RequestContext,
        names: Vec<String>,
    ) -> Result<ClusterMetadata, RequestError> {
        require_caller(ctx)?;
        let names: BTreeSet<String> = names.into_iter().collect();
        RequestError::check_count("topics", names.len(), 0, limits::MAX_DESCRIBE_TOPICS)?;
        let table = self.metadata.mirror().table();
        let (mut topics, mut unknown) = (Vec::new(), Vec::new());
        if names.is_empty() {
            let listed =
                table.topics().filter(|t| !t.deleting && !t.name.is_internal() && !table.is_tombstone(t.id));
            topics.extend(
                listed
                    .filter(|t| may_describe(ctx, Resource::Topic(t.name.as_str())))
                    .map(|t| self.topic_info(ctx, t, &table)),
            );
        }
        for name in names {
            let visible = TopicName::new(&name).ok().filter(|_| may_describe(ctx, Resource::Topic(&name)));
            match visible.and_then(|n| table.topic_by_name(&n)) {
                Some(t) => topics.push(self.topic_info(ctx, t, &table)),
                None => unknown.push(name),
            }
        }
        let brokers = table.members_of(MemberRole::Broker).map(|m| Member::clone(m)).collect();
        let zone = self.node.config().zone.clone();
        Ok(ClusterMetadata { zone, cluster: self.node.cluster_id(), brokers, topics, unknown })
    }

    pub(super) fn topic_info(
        &self,
        ctx: &RequestContext,
        topic: &TopicRecord,
        table: &MetaTable,
    ) -> TopicInfo {
        let hides_config = ctx.is_denied(
            tidemill_broker_base::access::Permission::Inspect,
            Resource::Topic(topic.name.as_str()),
        );
        TopicInfo {
            topic: topic.clone(),
            config: if hides_config {
                Default::default()
            } else {
                topic_config::effective(&topic.config, self.node.config())
            },
            partitions: table.partitions_of(topic.id).map(|p| partition_info(p, table)).collect(),
            deleted: table.is_tombstone(topic.id),
            growths: table.topic_control(topic.id).map(|c| c.growths.clone()).unwrap_or_default(),
        }
    }
}

pub(super) fn partition_info(p: &PartitionRecord, table: &MetaTable) -> PartitionInfo {
    let owner = live_owner(p, table).map(|m| (m.name.clone(), address(&m.endpoint)));
    PartitionInfo { index: p.id.index, epoch: p.epoch, owner }
}
