//! Reads the source's topics and their settings.

use std::{collections::BTreeSet, time::Duration};

use futures::future::BoxFuture;
use tidemill_kafka_wire::{
    Code,
    messages::{DescribedConfig, MetadataResponse},
};
use tidemill_types::{TopicName, mirror::MirrorSpec};
use tokio::time::Instant;
use uuid::Uuid;

use super::{SkippedTopic, SourceTopic, SourceTopics, absences::UnknownTopics};
use crate::{
    client::{Pool, SourceError, cluster_id, code_name, read_configs},
    settings::SourceSetting,
};

/// Kafka's number for a value that the topic itself sets.
const TOPIC_SOURCE: i8 = 1;
/// Kafka has about 40 keys for a topic.
const MAX_SETTINGS: usize = 200;
/// A key or a value is cut off here. Only lists of replicas are longer, and they are not copied.
const MAX_SETTING_BYTES: usize = 256;
/// The most skipped topics that are reported.
const MAX_SKIPPED: usize = 1_000;

/// The topics that `spec` selects, and those of `led` that the source has not known for `patience`.
pub fn read<'a>(
    pool: &'a Pool,
    spec: &'a MirrorSpec,
    led: &'a [TopicName],
    unknown: &'a mut UnknownTopics,
    patience: Duration,
) -> BoxFuture<'a, Result<SourceTopics, SourceError>> {
    Box::pin(async move {
        let all = pool.metadata(None).await?;
        let (cluster, mut topics, unlisted) = (cluster_id(&all), selected(&all, spec), unlisted(&all, led));
        let skipped = skipped(&all, spec);
        drop(all);
        let mut absent = Vec::new();
        if !unlisted.is_empty() {
            // The list also lacks the topics that the mirror's user may not see.
            absent = unknown_topics(&pool.metadata(Some(unlisted)).await?);
        }
        let names: Vec<String> = topics.iter().map(|topic| topic.name.to_string()).collect();
        let mut configs = read_configs(pool, &names, None).await?;
        for topic in &mut topics {
            if let Some(found) = configs.remove(topic.name.as_str()) {
                topic.settings = found.map(settings);
            }
        }
        let doubted = absent.len();
        let deleted = unknown.confirm(absent, patience, Instant::now());
        if deleted.len() < doubted {
            pool.change_seed();
        }
        Ok(SourceTopics { cluster, topics, deleted, skipped })
    })
}

/// The topics that `spec` selects, without their settings.
fn selected(metadata: &MetadataResponse, spec: &MirrorSpec) -> Vec<SourceTopic> {
    let complete =
        metadata.topics.iter().filter(|t| t.error == Code::NONE && !t.internal && !t.partitions.is_empty());
    let topics = complete.filter_map(|topic| {
        Some(SourceTopic {
            name: TopicName::new(topic.name.as_deref()?).ok().filter(|name| spec.selects(name))?,
            id: (topic.id.0 != 0).then(|| Uuid::from_u128(topic.id.0)),
            partitions: u32::try_from(topic.partitions.len()).ok()?,
            settings: Ok(Vec::new()),
        })
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    topics.dedup_by(|a, b| a.name == b.name);
    topics
}

/// The topics that match the patterns of `spec` and are not [`selected`], except those that the source marks as internal.
fn skipped(metadata: &MetadataResponse, spec: &MirrorSpec) -> Vec<SkippedTopic> {
    let skipped = metadata.topics.iter().filter(|topic| !topic.internal).filter_map(|topic| {
        let name = topic.name.as_deref().filter(|name| spec.topics.matches(name))?;
        let why = match TopicName::new(name) {
            Err(_) => "its name is not valid here".to_owned(),
            Ok(name) if name.is_internal() => {
                "names that begin with two underscores are reserved here".to_owned()
            }
            Ok(_) if topic.error != Code::NONE => format!("the source returns {}", code_name(topic.error)),
            Ok(_) if topic.partitions.is_empty() => "the source lists no partitions".to_owned(),
            Ok(_) => return None,
        };
        Some(SkippedTopic { name: name.to_owned(), why })
    });
    let mut skipped: Vec<_> = skipped.collect();
    skipped.sort_by(|a, b| a.name.cmp(&b.name));
    skipped.truncate(MAX_SKIPPED);
    skipped
}

fn unlisted(metadata: &MetadataResponse, led: &[TopicName]) -> Vec<String> {
    let known = metadata.topics.iter().filter(|topic| topic.error != Code::UNKNOWN_TOPIC_OR_PARTITION);
    let listed: BTreeSet<&str> = known.filter_map(|topic| topic.name.as_deref()).collect();
    led.iter().map(TopicName::as_str).filter(|name| !listed.contains(name)).map(str::to_owned).collect()
}

fn unknown_topics(metadata: &MetadataResponse) -> Vec<TopicName> {
    let unknown = metadata.topics.iter().filter(|topic| topic.error == Code::UNKNOWN_TOPIC_OR_PARTITION);
    unknown.filter_map(|topic| TopicName::new(topic.name.as_deref()?).ok()).collect()
}

fn settings(configs: Vec<DescribedConfig>) -> Vec<SourceSetting> {
    let cut = |mut text: String| {
        text.truncate(text.floor_char_boundary(MAX_SETTING_BYTES));
        text.shrink_to_fit();
        text
    };
    let setting = |config: DescribedConfig| {
        let is_explicit = config.source == TOPIC_SOURCE;
        Some(SourceSetting { key: cut(config.name), value: cut(config.value?), is_explicit })
    };
    configs.into_iter().filter_map(setting).take(MAX_SETTINGS).collect()
}

#[cfg(test)]
mod tests {
    use tidemill_kafka_wire::messages::{MetadataPartition, MetadataTopic};

    use super::*;

    fn metadata(topics: &[(&str, u128, Code)]) -> MetadataResponse {
        let topic = |&(name, id, error): &(&str, u128, Code)| MetadataTopic {
            error,
            name: Some(name.to_owned()),
            id: tidemill_kafka_wire::Uuid(id),
            internal: name == "internal",
            partitions: vec![MetadataPartition::default(); 2],
            ..Default::default()
        };
        MetadataResponse { topics: topics.iter().map(topic).collect(), ..Default::default() }
    }

    #[test]
    fn a_topic_is_passed_on_with_its_id_so_that_a_recreated_one_is_noticed() {
        let all = metadata(&[
            ("old", 0, Code::NONE),
            ("new", 7, Code::NONE),
            ("internal", 8, Code::NONE),
            ("__consumer_offsets", 9, Code::NONE),
            ("electing", 0, Code::LEADER_NOT_AVAILABLE),
        ]);
        let found = selected(&all, &MirrorSpec::of_everything("old"));
        let found: Vec<_> = found.iter().map(|t| (t.name.as_str(), t.id, t.partitions)).collect();
        assert_eq!(found, [("new", Some(Uuid::from_u128(7)), 2), ("old", None, 2)]);
    }

    #[test]
    fn a_topic_that_is_left_out_is_listed_unless_it_is_excluded_or_internal_at_the_source() {
        let mut all = ["copied", "internal", "__connect", "__excluded", "a b"]
            .map(|name| (name, 1, Code::NONE))
            .to_vec();
        all.push(("electing", 0, Code::LEADER_NOT_AVAILABLE));
        let mut spec = MirrorSpec::of_everything("old");
        spec.topics.exclude = vec![tidemill_types::user::NamePattern::parse("__ex*")];
        let names: Vec<_> = skipped(&metadata(&all), &spec).into_iter().map(|topic| topic.name).collect();
        assert_eq!(names, ["__connect", "a b", "electing"]);
    }

    #[test]
    fn only_a_topic_that_the_source_calls_unknown_can_be_deleted() {
        let led = ["electing", "gone", "secret"].map(|name| TopicName::new(name).unwrap());
        assert_eq!(
            unlisted(&metadata(&[("electing", 0, Code::LEADER_NOT_AVAILABLE)]), &led),
            ["gone", "secret"]
        );
        let named =
            [("gone", 0, Code::UNKNOWN_TOPIC_OR_PARTITION), ("secret", 0, Code::TOPIC_AUTHORIZATION_FAILED)];
        assert_eq!(unknown_topics(&metadata(&named)), [TopicName::new("gone").unwrap()]);
    }
}
