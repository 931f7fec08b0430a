//! Copies the marks of a Tidemill source's topics before the records that follow them (docs/protocol/growth.md).

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use tidemill_kafka_wire::messages::{FetchRequest, FetchResponse, MarkedGrowth};
use tidemill_types::{Offset, TopicId, growth::MAX_MARKS};
use tokio::time::timeout;

use super::{Context, partition::is_tidemill, requests::Item};

/// How long the quorum may keep the other topics of a fetch waiting.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// One item of each topic, by the topic's ID at the source.
fn by_source_id(items: &[Item]) -> BTreeMap<u128, &Item> {
    items.iter().filter_map(|item| Some((item.partition.source_id?.as_u128(), item))).collect()
}

/// Asks for the growths that this cluster lacks, if it can store them.
pub(super) fn ask(context: &Context, items: &[Item], request: &mut FetchRequest) {
    if !is_tidemill(&context.cluster) {
        return;
    }
    let items = by_source_id(items);
    for topic in &mut request.topics {
        let known =
            items.get(&topic.id.0).and_then(|item| context.mirrors.grown_to(item.partition.log.id().topic));
        if let Some(count) = known {
            topic.grown_to = count.cast_signed();
        }
    }
}

/// Stores the growths in a response. Returns the topics for which that failed, and why. Their records must not be appended.
pub(super) async fn store(
    context: &Context,
    items: &[Item],
    response: &FetchResponse,
) -> BTreeMap<TopicId, String> {
    let mut grown = BTreeMap::new();
    for topic in response.topics.iter().filter(|topic| !topic.growths.is_empty()) {
        grown.insert(topic.id.0, &topic.growths);
    }
    if grown.is_empty() {
        return BTreeMap::new();
    }
    let mut storing = Vec::new();
    for (id, item) in by_source_id(items) {
        if let Some(&growths) = grown.get(&id) {
            let topic = item.partition.log.id().topic;
            storing
                .push(async move { store_topic(context, item, growths).await.err().map(|why| (topic, why)) });
        }
    }
    join_all(storing).await.into_iter().flatten().collect()
}

async fn store_topic(context: &Context, item: &Item, growths: &[MarkedGrowth]) -> Result<(), String> {
    if growths.iter().map(|growth| growth.marks.len().max(1)).sum::<usize>() > MAX_MARKS {
        return Err(format!("the source returns more than {MAX_MARKS} marks"));
    }
    let growths: Vec<(u32, Vec<Offset>)> = growths
        .iter()
        .map(|g| (g.to.cast_unsigned(), g.marks.iter().copied().map(Offset).collect()))
        .collect();
    let local = item.partition.state().local.clone();
    match timeout(STORE_TIMEOUT, context.mirrors.copy_growths(&local, growths)).await {
        Ok(stored) => stored.map_err(|error| error.to_string()),
        Err(_) => Err("the quorum does not store the topic's growths in time".to_owned()),
    }
}
