//! Reads the source's high watermarks, for planned promotions and to notice writes after them.

use std::collections::BTreeMap;

use futures::future::join_all;
use tidemill_kafka_wire::{
    Code,
    messages::{ListOffsetsRequest, MetadataResponse, MetadataTopic},
};
use tidemill_types::{Offset, TopicName};

use crate::client::{Bound, Pool, code_name, listed_offsets, offsets_request};

/// Tidemill accepts 10,000.
const PARTITIONS_PER_REQUEST: usize = 5_000;

/// The ends of all partitions of each of `topics`, which `metadata` describes.
pub(super) async fn read(
    pool: &Pool,
    metadata: &MetadataResponse,
    topics: Vec<TopicName>,
) -> Vec<(TopicName, Result<Vec<Offset>, String>)> {
    let requests = requests(metadata);
    let calls: Vec<_> = requests.iter().map(|(leader, request)| pool.call(*leader, request)).collect();
    let responses = join_all(calls).await;
    let mut ends: BTreeMap<(&str, i32), Result<Offset, String>> = BTreeMap::new();
    for ((_, request), response) in requests.iter().zip(&responses) {
        let listed = response.as_ref().map(listed_offsets).map_err(ToString::to_string);
        for topic in &request.topics {
            for key in topic.partitions.iter().map(|p| (topic.name.as_str(), p.index)) {
                let end = match listed.as_ref().map(|listed| listed.get(&key).copied()) {
                    Ok(Some(Ok(end))) if end.0 >= 0 => Ok(end),
                    Ok(Some(Err(code))) => Err(format!("the source returns {}", code_name(code))),
                    Ok(_) => Err("the source returns no offset".to_owned()),
                    Err(why) => Err(why.clone()),
                };
                ends.insert(key, end);
            }
        }
    }
    let described: BTreeMap<&str, &MetadataTopic> =
        metadata.topics.iter().filter_map(|topic| Some((topic.name.as_deref()?, topic))).collect();
    let with_ends = |name: TopicName| {
        let found = of_topic(described.get(name.as_str()).copied(), &ends);
        (name, found)
    };
    topics.into_iter().map(with_ends).collect()
}

/// The requests, each with the broker that it goes to.
fn requests(metadata: &MetadataResponse) -> Vec<(i32, ListOffsetsRequest)> {
    let mut leaders: BTreeMap<i32, Vec<(&str, i32, i32)>> = BTreeMap::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        for partition in topic.partitions.iter().filter(|partition| partition.leader >= 0) {
            leaders.entry(partition.leader).or_default().push((
                name,
                partition.index,
                partition.leader_epoch,
            ));
        }
    }
    let mut requests = Vec::new();
    for (leader, partitions) in leaders {
        let chunks = partitions.chunks(PARTITIONS_PER_REQUEST);
        requests.extend(chunks.map(|chunk| (leader, offsets_request(chunk, Bound::HighWatermark))));
    }
    requests
}

fn of_topic(
    topic: Option<&MetadataTopic>,
    ends: &BTreeMap<(&str, i32), Result<Offset, String>>,
) -> Result<Vec<Offset>, String> {
    let topic = topic.ok_or("the source does not describe the topic")?;
    if topic.error != Code::NONE {
        return Err(format!("the source returns {}", code_name(topic.error)));
    }
    let name = topic.name.as_deref().unwrap_or_default();
    let end = |index: i32| match ends.get(&(name, index)) {
        Some(Ok(end)) => Ok(*end),
        Some(Err(why)) => Err(format!("partition {index}: {why}")),
        None => Err(format!("partition {index} has no leader in the source")),
    };
    (0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)).map(end).collect()
}
