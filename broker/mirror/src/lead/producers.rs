//! Finds the topics that the source's producers write together. A finished transaction no longer lists its partitions, but each
//! partition remembers its producers for about a day.

use std::collections::{BTreeMap, BTreeSet};

use tidemill_broker_core::api::LedTopic;
use tidemill_kafka_wire::{
    Code,
    messages::{DescribeProducersRequest, MetadataResponse, TopicPartitions},
};
use tidemill_types::TopicName;

use crate::client::{Pool, code_name};

const PARTITIONS_PER_REQUEST: usize = 500;
/// The most pairs of a producer and a topic that are kept.
const MAX_PAIRS: usize = 200_000;

#[derive(Clone, Default)]
pub(super) struct Producers {
    /// The topics of each producer that has written several.
    pub(super) topics: BTreeSet<BTreeSet<TopicName>>,
    /// Why some may be missing.
    pub(super) error: Option<String>,
}

/// Asks for no producers if the promotion leaves no topic at the source.
pub(super) async fn read(pool: &Pool, led: &[LedTopic]) -> Producers {
    let mut by_producer = BTreeMap::new();
    let error = collect(pool, led, &mut by_producer).await.err();
    Producers { topics: by_producer.into_values().filter(|topics| topics.len() > 1).collect(), error }
}

async fn collect(
    pool: &Pool,
    led: &[LedTopic],
    by_producer: &mut BTreeMap<i64, BTreeSet<TopicName>>,
) -> Result<(), String> {
    let metadata = pool.metadata(None).await.map_err(|error| error.to_string())?;
    let (mut result, mut pairs) = (Ok(()), 0);
    for (leader, request) in requests(&metadata, led) {
        let response = pool.call(leader, &request).await.map_err(|error| error.to_string())?;
        for topic in response.topics {
            let Ok(name) = TopicName::new(&topic.name) else { continue };
            for partition in topic.partitions {
                if partition.error != Code::NONE {
                    result =
                        Err(format!("the source returns {} for topic {name}", code_name(partition.error)));
                }
                for producer in partition.producers {
                    pairs += usize::from(
                        by_producer.entry(producer.producer_id).or_default().insert(name.clone()),
                    );
                    if pairs > MAX_PAIRS {
                        return Err(format!("the source's topics have more than {MAX_PAIRS} producers"));
                    }
                }
            }
        }
    }
    result
}

/// The requests, each with the broker that it goes to.
fn requests(metadata: &MetadataResponse, led: &[LedTopic]) -> Vec<(i32, DescribeProducersRequest)> {
    let moving: BTreeSet<&str> =
        led.iter().filter(|t| t.needs_ends || !t.is_mirroring).map(|t| t.name.as_str()).collect();
    let (mut leaders, mut leaves_some) = (BTreeMap::<i32, Vec<(&str, i32)>>::new(), false);
    for topic in metadata.topics.iter().filter(|topic| !topic.internal) {
        let name = topic.name.as_deref().unwrap_or_default();
        leaves_some |= !moving.contains(name);
        for partition in topic.partitions.iter().filter(|partition| partition.leader >= 0) {
            leaders.entry(partition.leader).or_default().push((name, partition.index));
        }
    }
    let mut requests = Vec::new();
    for (leader, partitions) in leaders.into_iter().filter(|_| leaves_some) {
        for chunk in partitions.chunks(PARTITIONS_PER_REQUEST) {
            let topics = chunk.chunk_by(|a, b| a.0 == b.0).map(|same| TopicPartitions {
                name: same[0].0.to_owned(),
                partitions: same.iter().map(|(_, index)| *index).collect(),
            });
            requests.push((leader, DescribeProducersRequest { topics: topics.collect() }));
        }
    }
    requests
}
