//! Reads the configuration of the source's topics.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use tidemill_kafka_wire::{
    Code,
    messages::{ConfigQuery, DescribeConfigsRequest, DescribedConfig},
};

use super::{Pool, SourceError, code_name};

/// Kafka's number for this kind of resource.
const TOPIC: i8 = 2;
/// All keys of so many topics take about 1 MiB.
const TOPICS_PER_REQUEST: usize = 500;

/// The keys of each topic, or why they cannot be read.
pub type TopicConfigs = BTreeMap<String, Result<Vec<DescribedConfig>, String>>;

/// Returns an entry for each of `topics`, with `keys` or with all keys.
pub fn read_configs<'a>(
    pool: &'a Pool,
    topics: &'a [String],
    keys: Option<&'a [&'a str]>,
) -> BoxFuture<'a, Result<TopicConfigs, SourceError>> {
    Box::pin(async move {
        let keys: Option<Vec<String>> = keys.map(|keys| keys.iter().map(|&key| key.to_owned()).collect());
        let unread = |why: &str| format!("cannot read the topic's configuration: the source returns {why}");
        let mut found: TopicConfigs =
            topics.iter().map(|name| (name.clone(), Err(unread("nothing")))).collect();
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let resources: Vec<_> = chunk
                .iter()
                .map(|name| ConfigQuery { kind: TOPIC, name: name.clone(), keys: keys.clone() })
                .collect();
            let response = pool.call_any(&DescribeConfigsRequest { resources, ..Default::default() }).await?;
            for resource in response.resources {
                if let Some(entry) = found.get_mut(&resource.name) {
                    *entry = match resource.error {
                        Code::NONE => Ok(resource.configs),
                        code => Err(unread(&code_name(code))),
                    };
                }
            }
        }
        Ok(found)
    })
}
