//! One topic of the source, as a job sees it.

use std::{collections::BTreeMap, time::Duration};

use tidemill_broker_core::{ResponseCharge, api::JobTopic};
use tidemill_kafka_wire::messages::FetchedPartition;
use tidemill_types::Offset;

use super::run::{Result, Run, refused, source_failed, wire_index};
use crate::client::{Bound, Gone, Isolation, Origin, TopicReader, read_configs};

const MAX_WAIT: Duration = Duration::from_millis(500);

pub(super) struct Remote<'a> {
    pub(super) run: &'a Run<'a>,
    pub(super) topic: &'a JobTopic,
    /// The source's partition count.
    pub(super) partitions: u32,
    pub(super) reader: TopicReader<'a>,
    settings: BTreeMap<String, String>,
}

const SETTINGS: [&str; 9] = [
    "cleanup.policy",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
    "message.timestamp.type",
    "segment.bytes",
    "read.only",
    "mirror.state",
];

impl<'a> Remote<'a> {
    pub(super) async fn open(run: &'a Run<'a>, topic: &'a JobTopic) -> Result<Result<Self, Gone>> {
        let origin = Origin { cluster: &topic.copy.source_cluster, topic: topic.copy.source_topic };
        let reader = TopicReader::new(&run.pool, topic.record.name.as_str(), Some(origin));
        let partitions =
            match run.retry(|| async { reader.find_leaders().await.map_err(source_failed) }).await? {
                Ok(partitions) => partitions,
                Err(gone) => return Ok(Err(gone)),
            };
        let (names, mut settings) = ([topic.record.name.to_string()], BTreeMap::new());
        let read = run.retry(|| async {
            read_configs(&run.pool, &names, Some(&SETTINGS)).await.map_err(source_failed)
        });
        for (name, configs) in read.await? {
            let configs = configs.map_err(|why| refused(format!("topic {name}: {why}")))?;
            let asked = configs.into_iter().filter(|config| SETTINGS.contains(&config.name.as_str()));
            settings.extend(asked.filter_map(|config| Some((config.name, config.value?))));
        }
        Ok(Ok(Self { run, topic, partitions, reader, settings }))
    }

    pub(super) fn name(&self) -> &'a str {
        self.topic.record.name.as_str()
    }

    pub(super) fn setting(&self, key: &str) -> Option<&str> {
        self.settings.get(key).map(String::as_str)
    }

    pub(super) fn compacts(&self) -> bool {
        self.setting("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }

    /// Reports a difference or an obstacle in this topic.
    pub(super) async fn error(&self, reason: &'static str, why: impl Into<String>) {
        self.run.error(reason, Some(&self.topic.record.name), why).await;
    }

    pub(super) async fn warn(&self, reason: &'static str, why: impl Into<String>) {
        self.run.warn(reason, Some(&self.topic.record.name), why).await;
    }

    pub(super) async fn offset(&self, index: u32, bound: Bound) -> Result<Offset> {
        let ask = || async {
            self.reader.offset(wire_index(index), bound, Isolation::Uncommitted).await.map_err(source_failed)
        };
        self.run.retry(ask).await
    }

    /// Returns `None` if the offset is out of range. Drop the charge before the next request.
    pub(super) async fn fetch(
        &self,
        index: u32,
        offset: Offset,
        isolation: Isolation,
    ) -> Result<Option<(FetchedPartition, ResponseCharge)>> {
        self.reader.fetch(wire_index(index), offset, isolation, MAX_WAIT).await.map_err(source_failed)
    }
}
