//! Finds the combinations of a queue and its topics that lose messages or hold them up. `plan` and `apply` warn of them.

use tidemill_crd::ConsumerGroup;
use tidemill_runtime::defaults;
use tidemill_types::{
    TopicConfig,
    units::{format_millis, format_size},
};

/// What is wrong with a queue.
#[derive(Debug, PartialEq, Eq)]
pub enum Problem {
    /// It needs a topic that is not there.
    Missing(String),
    /// The settings of a topic do not suit it.
    Unsuitable(String),
}

/// The topics that a queue reads, and then its dead-letter topic.
pub(super) fn topics(queue: &ConsumerGroup) -> impl Iterator<Item = &str> {
    read(queue).chain(queue.dead_letter_topic())
}

fn read(queue: &ConsumerGroup) -> impl Iterator<Item = &str> {
    queue.spec.topics.iter().map(String::as_str).chain(queue.own_topic())
}

/// `find` returns the settings of a topic, without the default retention, which waits for the queue. `absence` ends
/// the sentence about one that it lacks.
pub fn problems(
    queue: &ConsumerGroup,
    find: &dyn Fn(&str) -> Option<TopicConfig>,
    absence: &str,
) -> Vec<Problem> {
    let size_limit = |config: &TopicConfig| config.max_message_bytes.unwrap_or(defaults::MAX_MESSAGE_BYTES);
    let (mut all, mut largest) = (Vec::new(), 0);
    for name in read(queue) {
        let Some(config) = find(name) else {
            let remedy = if queue.own_topic().is_some() { "; set spec.storage to create it" } else { "" };
            all.push(Problem::Missing(format!("it reads topic {name}, which {absence}{remedy}")));
            continue;
        };
        largest = largest.max(size_limit(&config));
        if let Some(limit) = deleting_limit(queue, &config) {
            all.push(Problem::Unsuitable(format!(
                "the retention of topic {name} deletes waiting messages {limit}"
            )));
        }
    }
    let Some(name) = queue.dead_letter_topic() else { return all };
    match find(name).as_ref().map(size_limit) {
        None => all.push(Problem::Missing(format!("its dead letters go to topic {name}, which {absence}"))),
        Some(limit) if limit < largest => all.push(Problem::Unsuitable(format!(
            "topic {name} has a size limit of {}, but its readers get dead letters of up to {}",
            format_size(limit.into()),
            format_size(largest.into())
        ))),
        Some(_) => {}
    }
    all
}

/// The limit at which a topic deletes messages that the queue would keep.
fn deleting_limit(queue: &ConsumerGroup, config: &TopicConfig) -> Option<String> {
    if !config.cleanup.policy.deletes() {
        return None;
    }
    let ttl_ms = queue.spec.delivery.as_ref().and_then(|delivery| delivery.ttl.as_ref()?.millis().ok());
    if let Some(ms) = config.retention_ms.filter(|ms| *ms != i64::MAX).map(i64::unsigned_abs)
        && ttl_ms.is_none_or(|ttl_ms| ttl_ms >= ms)
    {
        return Some(format!("after {}", format_millis(ms)));
    }
    let bytes = config.retention_bytes?;
    let is_refusing = tidemill_partition_log::refusing_size(config).is_some();
    (!is_refusing).then(|| format!("above {} in a partition", format_size(bytes)))
}
