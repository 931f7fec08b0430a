//! A queue as the metadata defines it.

use std::sync::Arc;

use tidemill_broker_base::{
    access::RequestContext,
    api::{QueueInfo, QueueTopic},
    error::{RequestError, quoted},
    metadata::Topic,
    names::group_name,
};
use tidemill_meta_client::MetaTable;
use tidemill_queue::{GeneratedName, OptionError, Options, keys, visible_settings};
use tidemill_types::{
    ErrorCode, GroupConfig, GroupMode, GroupName, GroupRecord, PartitionId, Settings, TopicId, TopicName,
};

use super::{Catalog, storage::Storage};

/// A queue as of one moment.
pub(crate) struct Definition {
    pub(crate) record: Arc<GroupRecord>,
    pub(crate) options: Arc<Options>,
    /// Those of its topics that exist. A temporary queue has a stand-in, which is not in the metadata.
    pub(crate) topics: Vec<Topic>,
    /// No earlier than the revision of the metadata that it was read from.
    pub(crate) revision: u64,
    pub(crate) storage: Storage,
}

pub(crate) fn is_queue(record: &GroupRecord) -> bool {
    record.config.mode != GroupMode::Stream
}

/// Whether the protection of one of the queue's topics covers its messages.
pub(crate) fn has_protected_topic(table: &MetaTable, queue: &GroupRecord) -> bool {
    let mut names = queue.managed_topics().filter_map(|name| TopicName::new(name).ok());
    names.any(|name| table.topic_by_name(&name).is_some_and(|topic| topic.config.protects_queues()))
}

/// The names of the topics that a queue reads.
pub(crate) fn topic_names<'a>(queue: &'a GroupName, options: &'a Options) -> impl Iterator<Item = &'a str> {
    let own = options.topics.is_empty().then(|| queue.as_str());
    options.topics.iter().map(TopicName::as_str).chain(own)
}

/// The queue that the default exchange gives a dead letter with this routing key.
pub(crate) fn dead_letter_queue(options: &Options, key: &str) -> String {
    match &options.dead_letter_namespace {
        Some(namespace) if GeneratedName::parse(key).is_none() => {
            tidemill_routing::scoped_name(namespace, key)
        }
        _ => key.to_owned(),
    }
}

pub(crate) fn unknown_queue(name: &GroupName) -> RequestError {
    RequestError::new(ErrorCode::UnknownQueue, format!("queue {} does not exist", quoted(name.as_str())))
}

pub(crate) fn parse_options(settings: &Settings) -> Result<Options, RequestError> {
    Options::parse(settings).map_err(|e| match &e {
        OptionError::UnknownKey(_) => RequestError::field(
            ErrorCode::UnknownConfigKey,
            "settings",
            &e.to_string(),
            &tidemill_queue::TABLE.iter().map(|row| row.setting.key).collect::<Vec<_>>().join(", "),
        ),
        OptionError::Invalid { key, allowed, .. } => {
            RequestError::new(ErrorCode::InvalidArgument, e.to_string()).with_field(key, allowed)
        }
    })
}

/// Validates the settings of a group, whichever its mode.
pub(crate) fn validate(name: &GroupName, config: &GroupConfig) -> Result<Options, RequestError> {
    tidemill_broker_base::names::check_not_generated(name)?;
    if config.mode == GroupMode::Stream {
        let Some((key, _)) = config.settings.iter().find(|(key, _)| key.starts_with("queue.")) else {
            return Ok(Options::default());
        };
        let why = format!("{} is a setting of queues", quoted(key));
        return Err(RequestError::invalid_because("settings", &why, "mode queue or fifo-queue"));
    }
    let options = parse_options(&config.settings)?;
    if options.topics.is_empty() {
        tidemill_broker_base::names::user_topic_name("name", name.as_str())?;
    }
    match &options.dead_letter_topic {
        Some(dead) if topic_names(name, &options).any(|topic| topic == dead.as_str()) => {
            let field = tidemill_queue::keys::DEAD_LETTER_TOPIC;
            Err(RequestError::invalid(field, quoted(dead.as_str()), "a topic that the queue does not read"))
        }
        _ => Ok(options),
    }
}

impl Definition {
    pub(crate) fn of(catalog: &Catalog, record: Arc<GroupRecord>) -> Self {
        let has_protected_topic = has_protected_topic(&catalog.metadata.mirror().table(), &record);
        let options = Arc::new(Options { has_protected_topic, ..Options::stored(&record.config.settings) });
        let topics = topic_names(&record.name, &options)
            .filter_map(|name| catalog.metadata.topic(name).ok())
            .collect();
        Self {
            record,
            options,
            topics,
            revision: catalog.metadata.mirror().table().revision().0,
            storage: Storage::Log,
        }
    }

    pub(crate) fn name(&self) -> &GroupName {
        &self.record.name
    }

    pub(crate) fn is_fifo(&self) -> bool {
        self.record.config.mode == GroupMode::FifoQueue
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.topics.iter().flat_map(Topic::partitions)
    }

    pub(crate) fn topic(&self, id: TopicId) -> Option<&Topic> {
        self.topics.iter().find(|topic| topic.id == id)
    }

    pub(super) fn info(&self, catalog: &Catalog) -> QueueInfo {
        let topic = |t: &Topic| QueueTopic { name: t.name.to_string(), id: t.id, partitions: t.count.get() };
        let created_ms =
            self.topics.first().and_then(|t| Some(catalog.metadata.mirror().table().topic(t.id)?.created_ms));
        QueueInfo {
            name: self.name().to_string(),
            fifo: self.is_fifo(),
            topics: self.log_topics().iter().map(topic).collect(),
            settings: visible_settings(&self.record.config.settings),
            options: self.options.clone(),
            version: self.record.version,
            created_ms: created_ms.unwrap_or(0),
            paused: is_paused(&self.record),
            owner: None,
            policies: super::policy::resolve(
                &catalog.virtual_hosts(),
                self.name(),
                &self.record.config.settings,
            )
            .applied(),
            overrides: tidemill_queue::policy::stored_overrides(&self.record.config.settings).collect(),
        }
    }
}

pub(crate) fn is_paused(queue: &GroupRecord) -> bool {
    queue.config.settings.get(keys::PAUSED).is_some()
}

impl Catalog {
    /// A stored or temporary queue, as far as this broker knows.
    pub(crate) fn definition(&self, name: &GroupName) -> Result<Definition, RequestError> {
        // A generated name needs no grant, so it must never lead to a stored queue.
        if GeneratedName::parse(name.as_str()).is_some() {
            return self.temporary_definition(name).ok_or_else(|| unknown_queue(name));
        }
        self.stored_definition(name).or_else(|unknown| self.temporary_definition(name).ok_or(unknown))
    }

    /// A stored queue as this broker's mirror has it.
    pub(crate) fn stored_definition(&self, name: &GroupName) -> Result<Definition, RequestError> {
        Ok(Definition::of(self, self.stored_record(name).ok_or_else(|| unknown_queue(name))?))
    }

    pub(crate) fn stored_record(&self, name: &GroupName) -> Option<Arc<GroupRecord>> {
        self.metadata.mirror().table().group(name).filter(|record| is_queue(record)).cloned()
    }

    /// A queue, even if it or its topic was created through another broker a moment ago.
    pub(crate) async fn find_queue(
        &self,
        ctx: &RequestContext,
        name: &str,
    ) -> Result<Definition, RequestError> {
        let name = group_name(name)?;
        match self.definition(&name) {
            Ok(queue) if !queue.topics.is_empty() => return Ok(queue),
            _ => self.metadata.refresh_metadata(ctx).await?,
        }
        self.definition(&name)
    }

    /// All queues in the mirror, in order of name.
    pub(crate) fn queue_records(&self) -> Vec<Arc<GroupRecord>> {
        self.metadata.mirror().table().groups().filter(|g| is_queue(g)).cloned().collect()
    }

    /// The queues in the mirror that read a topic, except those that are read-only on it.
    pub(crate) fn queues_of_topic(&self, topic: &str) -> Vec<GroupName> {
        let Some(readers) = self.metadata.readers(topic) else { return Vec::new() };
        readers.queues().map(|(queue, _)| queue.name.clone()).collect()
    }

    /// A temporary queue, or else the queue as the quorum has it now.
    pub(crate) async fn current_definition(
        &self,
        ctx: &RequestContext,
        name: &GroupName,
    ) -> Result<Definition, RequestError> {
        if let Some(queue) = self.temporary_definition(name) {
            return Ok(queue);
        }
        self.metadata.refresh_metadata(ctx).await?;
        self.definition(name)
    }

    /// Whether this broker's mirror shows the queue as paused.
    pub(crate) fn is_paused(&self, name: &GroupName) -> bool {
        self.metadata.mirror().table().group(name).is_some_and(|queue| is_paused(queue))
    }
}
