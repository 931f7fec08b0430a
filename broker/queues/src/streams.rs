//! Creates, describes and deletes streams. A stream is only a topic with annotations, and needs the grants of a queue.

mod policies;
mod restored;

use std::{collections::HashMap, sync::Arc};

use futures::future::BoxFuture;
use tidemill_broker_base::{
    access::{Declaration, Permission, RequestContext, Resource, authorize, may_describe, require_caller},
    api::{QueueAccounts, QueueInfo, QueueState, QueueTopic, StreamRetention},
    error::RequestError,
    limits,
    metadata::{
        Metadata,
        streams::{STREAM_KEY, STREAM_SETTING, is_stream},
    },
    names::group_name,
};
use tidemill_broker_topics::{admin::Admin, fetch::Reads};
use tidemill_queue::Options;
use tidemill_routing::policy::VirtualHosts;
use tidemill_types::{
    ErrorCode, GroupName, PartitionId, Settings, TopicName, TopicRecord,
    policy::{QueueType, Target},
};

use super::{admin::QueueAdmin, base::Base, catalog::Catalog};

/// Manages streams through any broker, and describes them as queues. A [`QueueChannel`](crate::QueueChannel) consumes them.
pub struct Streams {
    metadata: Arc<Metadata>,
    reads: Arc<Reads>,
    admin: Arc<Admin>,
    catalog: Arc<Catalog>,
    queue_admin: Arc<QueueAdmin>,
}

/// The topic keys for a retention, within their ranges. An empty value is the default.
fn retention_config(retention: StreamRetention) -> HashMap<String, String> {
    let text = |value: Option<u64>, none: &str| value.map_or_else(|| none.to_owned(), |n| n.to_string());
    let age = retention.max_age_ms.filter(|ms| *ms <= limits::MAX_MS).map(|ms| ms.max(1));
    let bytes = retention.max_bytes.map(|bytes| bytes.clamp(1, u64::MAX >> 1));
    let segment = retention.segment_bytes.map(|n| n.clamp(limits::MIN_ROLL_BYTES, limits::MAX_ROLL_BYTES));
    HashMap::from([
        ("retention.ms".to_owned(), text(age, "-1")),
        ("retention.bytes".to_owned(), text(bytes, "")),
        ("roll.bytes".to_owned(), text(segment, "")),
    ])
}

fn info(topic: &TopicRecord, hosts: &VirtualHosts) -> QueueInfo {
    let all = topic.config.settings.iter();
    let settings = all.filter_map(|(key, value)| Some((key.strip_prefix(STREAM_SETTING)?, value))).collect();
    QueueInfo {
        name: topic.name.to_string(),
        fifo: false,
        topics: vec![QueueTopic { name: topic.name.to_string(), id: topic.id, partitions: 1 }],
        policies: hosts.resolve(topic.name.as_str(), &settings, Target::Queue(QueueType::Stream)).applied(),
        settings,
        options: Arc::new(Options { id: topic.id.0, ..Options::default() }),
        version: topic.version,
        created_ms: topic.created_ms,
        paused: false,
        owner: None,
        overrides: Settings::default(),
    }
}

fn state(info: QueueInfo, accounts: &QueueAccounts, created: bool) -> QueueState {
    QueueState { info, created, temporary: false, exclusive: false, accounts: *accounts, consumers: 0 }
}

impl Streams {
    pub(super) fn new(base: &Base, queue_admin: Arc<QueueAdmin>) -> Self {
        Self {
            metadata: base.metadata.clone(),
            reads: base.reads.clone(),
            admin: base.admin.clone(),
            catalog: base.catalog.clone(),
            queue_admin,
        }
    }

    /// A stream as this broker knows it. `None` also if the caller may not describe it.
    #[must_use]
    pub fn known_stream(&self, ctx: &RequestContext, name: &str) -> Option<QueueInfo> {
        let topic = self.catalog.stream(&GroupName::new(name).ok()?).ok()?;
        let resources = [Resource::Group(name), Resource::Topic(name)];
        (require_caller(ctx).is_ok() && resources.into_iter().all(|r| may_describe(ctx, r)))
            .then(|| info(&topic, &self.catalog.virtual_hosts()))
    }

    /// As [`Self::known_stream`], but it asks the quorum unless this broker knows a queue with the name.
    ///
    /// # Errors
    /// The quorum is unavailable.
    pub fn find_stream<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<Option<QueueInfo>, RequestError>> {
        Box::pin(async move {
            require_caller(ctx)?;
            if TopicName::new(name).is_err() || self.catalog.definition(&group_name(name)?).is_ok() {
                return Ok(None);
            }
            self.metadata.refresh_metadata(ctx).await?;
            Ok(self.known_stream(ctx, name))
        })
    }

    /// The streams that this broker knows and the caller may describe.
    #[must_use]
    pub fn known_streams(&self, ctx: &RequestContext) -> Vec<QueueInfo> {
        let topics: Vec<_> =
            self.metadata.mirror().table().topics().filter(|t| is_stream(&t.config)).cloned().collect();
        topics.iter().filter_map(|topic| self.known_stream(ctx, topic.name.as_str())).collect()
    }

    /// Creates a stream that stores `settings`, unless it exists, and returns its state. One that exists does not change, and
    /// needs only `describe`. After a restore, the stream takes the settings and may be released, if the caller manages it.
    ///
    /// # Errors
    /// `QUEUE_EXISTS` if a queue or another topic has the name, or as for creating a topic.
    pub fn declare_stream<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
        settings: &'a Settings,
        retention: StreamRetention,
    ) -> BoxFuture<'a, Result<QueueState, RequestError>> {
        Box::pin(async move {
            let declaration = Declaration::queue(ctx, name);
            declaration.authorize_lookup()?;
            let group = &group_name(name)?;
            let taken = |by: &str| {
                RequestError::new(
                    ErrorCode::QueueExists,
                    format!("cannot create stream {name}: {by} has this name"),
                )
            };
            self.metadata.refresh_metadata(ctx).await?;
            if self.catalog.definition(group).is_ok() {
                return Err(taken("a queue"));
            }
            let mut config = retention_config(retention);
            config.insert("max.message.bytes".to_owned(), limits::MAX_MESSAGE_CEILING.to_string());
            config.insert(STREAM_KEY.to_owned(), true.to_string());
            config.extend(self.catalog.replica_config(group, settings));
            config.extend(
                settings.iter().map(|(key, value)| (format!("{STREAM_SETTING}{key}"), value.to_owned())),
            );
            self.redeclare_restored(ctx, group, settings, &config).await?;
            if self.catalog.stream(group).is_ok() {
                return self.stream_state(ctx, name).await;
            }
            declaration.authorize_change()?;
            let is_created = match self.admin.create_topic(ctx, name, 1, &config, false).await {
                Err(error) if error.code() == ErrorCode::TopicExists => false,
                result => result.map(|_| true)?,
            };
            self.metadata.refresh_metadata(ctx).await?;
            let topic = self.catalog.stream(group).map_err(|_| taken("a topic that is not a stream"))?;
            self.apply_policies(ctx, group).await?;
            Ok(state(info(&topic, &self.catalog.virtual_hosts()), &QueueAccounts::default(), is_created))
        })
    }

    /// Checks that [`Self::declare_stream`] could create a stream, as far as this broker knows. It changes nothing.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, or `QUEUE_EXISTS` if a queue or a topic has the name.
    pub fn check_new_stream(&self, ctx: &RequestContext, name: &str) -> Result<(), RequestError> {
        Declaration::queue(ctx, name).authorize_change()?;
        Declaration::topic(ctx, name).authorize_change()?;
        if self.catalog.definition(&group_name(name)?).is_ok() || self.metadata.topic_id_of(name).is_some() {
            let why = format!("cannot create stream {name}: a queue or a topic has this name");
            return Err(RequestError::new(ErrorCode::QueueExists, why));
        }
        Ok(())
    }

    /// The state of a stream that this broker knows. Its available messages are the offsets that it keeps, and its consumers
    /// are not counted.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or the partition did not respond in time.
    pub fn stream_state<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<QueueState, RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Describe, name)?;
            authorize(ctx, Permission::Describe, Resource::Topic(name))?;
            let name = &group_name(name)?;
            let (topic, mut accounts) = (self.catalog.stream(name)?, QueueAccounts::default());
            for range in self.reads.partition_ranges(ctx, &[PartitionId { topic: topic.id, index: 0 }]).await
            {
                let (start, end) = range.map_err(|error| self.catalog.stream(name).err().unwrap_or(error))?;
                accounts.stats.available = (end.0 - start.0).max(0).unsigned_abs();
                accounts.tally.accepted = end.0.unsigned_abs();
            }
            Ok(state(info(&topic, &self.catalog.virtual_hosts()), &accounts, false))
        })
    }

    /// Deletes a stream that this broker knows, with its records and bindings. Its consumers are cancelled.
    ///
    /// # Errors
    /// `UNKNOWN_QUEUE`, or as for deleting a topic.
    pub fn delete_stream<'a>(
        &'a self,
        ctx: &'a RequestContext,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            ctx.require_queue(Permission::Manage, name)?;
            self.catalog.stream(&group_name(name)?)?;
            self.queue_admin.delete_topic(ctx, name).await
        })
    }
}
