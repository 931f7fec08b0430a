//! `ElectLeaders`. The quorum gives every partition an owner, and returns it to the broker that it is pinned to, without being
//! asked. An election therefore only waits for that.

use std::{collections::BTreeSet, time::Duration};

use tidemill_broker_core::api::TopicInfo;
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::user::{Permission, ResourceKind};

use super::{
    metadata::brokers,
    reassignments::{Selection, partition_of, selection},
    topic_pages::lookup,
};
use crate::{brokers::Brokers, call::Call, codes, replicas::Replicas};

/// Types of elections.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// How long a request waits for leaders. It is below the shortest timeout of a request.
const WAIT: Duration = Duration::from_secs(4);

/// The partitions of a topic that do not have the leader which this type of election gives them.
fn pending(topic: &TopicInfo, brokers: &Brokers, election: i8) -> BTreeSet<u32> {
    let placed = Replicas::of(&topic.topic.config, brokers);
    let pending = topic
        .partitions
        .iter()
        .filter(|p| placed.leader(p).is_none() || (election == PREFERRED && placed.moving_to(p).is_some()));
    pending.map(|p| p.index).collect()
}

fn placed(index: i32, error: Code) -> PlacedPartition {
    PlacedPartition { index, error, message: None }
}

pub(crate) async fn elect(call: Call, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let (call, wanted) = (call.with_timeout(request.timeout_ms), request.topics.map(selection));
    match try_elect(&call, wanted.as_ref(), request.election_type).await {
        Ok(topics) => ElectLeadersResponse { topics, ..Default::default() },
        // Version 0 has only the errors of partitions.
        Err(error) => {
            let failed = |(name, indexes): (String, BTreeSet<i32>)| PlacedTopic {
                name,
                partitions: indexes.into_iter().map(|index| placed(index, error)).collect(),
            };
            ElectLeadersResponse {
                throttle_ms: 0,
                error,
                topics: wanted.into_iter().flatten().map(failed).collect(),
            }
        }
    }
}

/// Without a selection, it returns only the partitions that needed an election.
async fn try_elect(call: &Call, wanted: Option<&Selection>, election: i8) -> Result<Vec<PlacedTopic>, Code> {
    call.check(Permission::Alter, ResourceKind::Cluster, "")?;
    let unavailable = match election {
        PREFERRED => Code::PREFERRED_LEADER_NOT_AVAILABLE,
        UNCLEAN => Code::ELIGIBLE_LEADERS_NOT_AVAILABLE,
        _ => return Err(Code::INVALID_REQUEST),
    };
    let names = wanted.map(|wanted| wanted.keys().cloned().collect());
    let found = lookup(call, names).await?;
    let brokers = brokers(call).await;
    let (admin, ctx) = (call.broker.admin(), call.ctx.with_deadline(call.ctx.deadline.at_most(WAIT)));
    let mut topics = Vec::new();
    for (name, topic) in found {
        let named = wanted.and_then(|wanted| wanted.get(&name));
        let topic = match topic {
            Ok(topic) => topic,
            Err(error) => {
                let partitions = named.into_iter().flatten().map(|index| placed(*index, error)).collect();
                topics.push(PlacedTopic { name, partitions });
                continue;
            }
        };
        let mut before = pending(&topic, &brokers, election);
        before.retain(|index| named.is_none_or(|named| named.contains(&index.cast_signed())));
        let mut after = BTreeSet::new();
        if !before.is_empty() {
            admin.await_placement(&ctx, topic.topic.id, &before).await.map_err(|e| codes::admin(&e))?;
            let now = admin.describe(&ctx, vec![name.clone()]).map_err(|e| codes::admin(&e))?.topics.pop();
            after = now.map_or_else(|| before.clone(), |now| pending(&now, &brokers, election));
        }
        let result = |index: i32| match partition_of(&topic, index) {
            None => placed(index, Code::UNKNOWN_TOPIC_OR_PARTITION),
            Some(p) if !before.contains(&p.index) => placed(index, Code::ELECTION_NOT_NEEDED),
            Some(p) if after.contains(&p.index) => placed(index, unavailable),
            Some(_) => placed(index, Code::NONE),
        };
        let partitions: Vec<_> = match named {
            Some(named) => named.iter().map(|index| result(*index)).collect(),
            None => before.iter().map(|index| result(index.cast_signed())).collect(),
        };
        if named.is_some() || !partitions.is_empty() {
            topics.push(PlacedTopic { name, partitions });
        }
    }
    Ok(topics)
}
