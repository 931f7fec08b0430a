//! `Metadata`, `DescribeCluster` and `FindCoordinator`.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use tidemill_broker_core::{
    ListenerAddress, RequestError,
    api::{TopicInfo, TransactionalId},
    limits,
};
use tidemill_kafka_wire::{Code, messages::*};
use tidemill_types::{
    ErrorCode, TopicName,
    user::{Permission, ResourceKind},
};

use super::topics::DEFAULT_PARTITIONS;
use crate::{
    acl,
    brokers::{Brokers, ReplicaLists},
    call::Call,
    codes::{self, Refusal},
    names,
    replicas::Replicas,
};

/// How long a request waits for the quorum about topics that this broker does not know. It then tells the client to retry.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// Kafka's internal topics.
const KAFKA_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
/// The endpoint type of Kafka's controllers.
const CONTROLLERS: i8 = 2;

pub(super) async fn brokers(call: &Call) -> Brokers {
    Brokers::new(call.broker.listeners().listener_brokers(&call.ctx).await)
}

fn rack(broker: &ListenerAddress) -> Option<String> {
    (!broker.zone.is_empty()).then(|| broker.zone.clone())
}

pub(crate) fn listed_broker(b: &ListenerAddress) -> MetadataBroker {
    MetadataBroker {
        id: b.id.cast_signed(),
        host: b.endpoint.host.clone(),
        port: b.endpoint.port.into(),
        rack: rack(b),
    }
}

/// Every broker serves administrative requests, so the controller is simply the first.
fn controller(brokers: &Brokers) -> i32 {
    brokers.live().first().map_or(-1, |b| b.id.cast_signed())
}

pub(crate) async fn metadata(call: Call, request: MetadataRequest) -> MetadataResponse {
    // Version 0 cannot say null, and asks for all topics with an empty list.
    let requested = request.topics.filter(|topics| call.header.version > 0 || !topics.is_empty());
    let mut topics = Vec::new();
    let found = match requested {
        None => call.broker.admin().describe(&call.ctx, Vec::new()).map(|all| all.topics).unwrap_or_default(),
        Some(requested) => {
            let mut wanted = BTreeSet::new();
            for MetadataTopicRef { id, name } in requested {
                let name = name.filter(|name| !name.is_empty() || id.0 == 0);
                match name.or_else(|| Some(names::topic_of(&call, id)?.0)) {
                    Some(name) => drop(wanted.insert(name)),
                    None => {
                        let name = (call.header.version < 12).then(String::new);
                        topics.push(MetadataTopic {
                            error: Code::UNKNOWN_TOPIC_ID,
                            name,
                            id,
                            ..Default::default()
                        });
                    }
                }
            }
            let create = request.allow_auto_topic_creation && call.settings.auto_create_topics;
            let (found, failed) = find_topics(&call, wanted, create).await;
            topics.extend(failed.into_iter().map(|(name, error)| MetadataTopic {
                error,
                name: Some(name),
                ..Default::default()
            }));
            found
        }
    };
    let brokers = brokers(&call).await;
    topics.extend(found.iter().map(|topic| MetadataTopic {
        operations: acl::authorized(
            request.include_topic_operations,
            &call.ctx,
            ResourceKind::Topic,
            topic.topic.name.as_str(),
        ),
        ..describe_topic(&call, topic, &brokers)
    }));
    MetadataResponse {
        brokers: brokers.live().iter().map(listed_broker).collect(),
        cluster_id: Some(call.broker.node().cluster_id().to_string()),
        controller: controller(&brokers),
        topics,
        cluster_operations: acl::authorized(
            request.include_cluster_operations,
            &call.ctx,
            ResourceKind::Cluster,
            "",
        ),
        ..Default::default()
    }
}

/// The topics that exist, and an error for each of the others.
pub(super) async fn find_topics(
    call: &Call,
    wanted: BTreeSet<String>,
    create: bool,
) -> (Vec<TopicInfo>, BTreeMap<String, Code>) {
    let ctx = call.ctx.with_deadline(call.ctx.deadline.at_most(LOOKUP_TIMEOUT));
    let (mut failed, mut valid, mut unseen) = (BTreeMap::new(), Vec::new(), Vec::new());
    for name in wanted {
        match TopicName::new(&name) {
            Err(_) => drop(failed.insert(name, Code::INVALID_TOPIC_EXCEPTION)),
            // A producer would wait for this topic until it times out. Tools ask for Kafka's own topics, and expect no such error.
            Ok(topic) if topic.is_internal() && create && !KAFKA_TOPICS.contains(&name.as_str()) => {
                failed.insert(name, Code::INVALID_TOPIC_EXCEPTION);
            }
            Ok(topic) if topic.is_internal() => drop(failed.insert(name, Code::UNKNOWN_TOPIC_OR_PARTITION)),
            Ok(topic) => {
                if let Err(refusal) = call.check_topic(Permission::Describe, &name) {
                    failed.insert(name, refusal.0);
                    continue;
                }
                unseen.extend(
                    call.broker.metadata().find_topic_id(&call.ctx, &name).is_none().then_some(topic),
                );
                valid.push(name);
            }
        }
    }
    // This broker's view may lag, so only the quorum can say that a topic does not exist.
    if call.broker.admin().current_topics(&ctx, &unseen).await.is_ok() {
        for name in unseen
            .iter()
            .map(TopicName::as_str)
            .filter(|name| call.broker.metadata().find_topic_id(&call.ctx, name).is_none())
        {
            if !create || !ctx.permits(Permission::Create, ResourceKind::Topic, name) {
                failed.insert(name.to_owned(), Code::UNKNOWN_TOPIC_OR_PARTITION);
            } else if let Err(error) =
                call.broker.admin().create_topic(&ctx, name, DEFAULT_PARTITIONS, &HashMap::new(), false).await
                && error.code() != ErrorCode::TopicExists
            {
                tracing::info!(topic = name, %error, "cannot create a topic for a Kafka client");
                if error.is_over_limit() {
                    failed.insert(name.to_owned(), Code::POLICY_VIOLATION);
                }
            }
        }
    }
    valid.retain(|name| !failed.contains_key(name));
    let mut found = Vec::new();
    for chunk in valid.chunks(limits::MAX_DESCRIBE_TOPICS) {
        let described = call.broker.admin().describe(&ctx, chunk.to_vec());
        let (topics, unknown) =
            described.map_or_else(|_| (Vec::new(), chunk.to_vec()), |d| (d.topics, d.unknown));
        failed.extend(unknown.into_iter().map(|name| (name, Code::LEADER_NOT_AVAILABLE)));
        let (deleted, live): (Vec<_>, Vec<_>) =
            topics.into_iter().partition(|t| t.deleted || t.topic.deleting);
        failed.extend(deleted.iter().map(|t| (t.topic.name.to_string(), Code::UNKNOWN_TOPIC_OR_PARTITION)));
        found.extend(live);
    }
    (found, failed)
}

pub(super) fn describe_topic(call: &Call, topic: &TopicInfo, brokers: &Brokers) -> MetadataTopic {
    let placed = Replicas::of(&topic.topic.config, brokers);
    let max_in_sync = call.broker.metadata().bookie_shortage(topic.topic.config.replication);
    let partitions = topic.partitions.iter().map(|p| {
        let (leader, ReplicaLists { replicas, in_sync, offline }) =
            (placed.leader(p), placed.lists(p, max_in_sync));
        MetadataPartition {
            error: if leader.is_some() { Code::NONE } else { Code::LEADER_NOT_AVAILABLE },
            index: p.index.cast_signed(),
            leader: leader.unwrap_or(-1),
            leader_epoch: names::leader_epoch(p.epoch),
            replicas,
            in_sync,
            offline,
        }
    });
    MetadataTopic {
        name: Some(topic.topic.name.to_string()),
        id: names::topic_uuid(&call.broker, topic.topic.id),
        partitions: partitions.collect(),
        ..Default::default()
    }
}

pub(crate) async fn describe_cluster(call: Call, request: DescribeClusterRequest) -> DescribeClusterResponse {
    let mut response = DescribeClusterResponse {
        cluster_id: call.broker.node().cluster_id().to_string(),
        ..Default::default()
    };
    if request.endpoint_type != response.endpoint_type {
        response.error = match request.endpoint_type {
            CONTROLLERS => Code::MISMATCHED_ENDPOINT_TYPE,
            _ => Code::UNSUPPORTED_ENDPOINT_TYPE,
        };
        return response;
    }
    let brokers = brokers(&call).await;
    response.operations = acl::authorized(request.include_operations, &call.ctx, ResourceKind::Cluster, "");
    response.controller = controller(&brokers);
    response.brokers.extend(brokers.live().iter().map(|b| ClusterBroker {
        id: b.id.cast_signed(),
        host: b.endpoint.host.clone(),
        port: b.endpoint.port.into(),
        rack: rack(b),
    }));
    response
}

pub(crate) async fn find_coordinator(call: Call, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let keys = if call.header.version < 4 { vec![request.key] } else { request.keys };
    let mut coordinators = Vec::with_capacity(keys.len());
    for key in keys {
        coordinators.push(match coordinator(&call, request.key_type, &key).await {
            Ok(ListenerAddress { id, endpoint, .. }) => FoundCoordinator {
                key,
                broker: id.cast_signed(),
                host: endpoint.host,
                port: endpoint.port.into(),
                ..Default::default()
            },
            Err(Refusal(error, why)) => {
                FoundCoordinator { key, error, message: Some(why), ..Default::default() }
            }
        });
    }
    let FoundCoordinator { error, message, broker, host, port, .. } =
        coordinators.first().cloned().unwrap_or_default();
    FindCoordinatorResponse { throttle_ms: 0, error, message, broker, host, port, coordinators }
}

async fn coordinator(call: &Call, key_type: i8, key: &str) -> Result<ListenerAddress, Refusal> {
    let found = match key_type {
        0 => {
            let group = names::group_or_unnamed(key)
                .map_err(|code| Refusal(code, "expected a group id of 1 to 249 bytes".into()))?;
            call.broker.groups().find_coordinator(&call.ctx, &group).await
        }
        1 => {
            let id = TransactionalId::new(key).map_err(|e| Refusal::invalid(e.to_string()))?;
            call.check(Permission::Describe, ResourceKind::Transaction, key)?;
            call.broker.transactions().find_transaction_coordinator(&call.ctx, &id).await
        }
        _ => return Err(Refusal::invalid(format!("key type {key_type} is not supported"))),
    };
    let found = found.map_err(|e: RequestError| Refusal(codes::coordinator(&e), e.to_string()))?;
    brokers(call).await.live().iter().find(|b| b.name == found.name).cloned().ok_or_else(|| {
        Refusal(Code::COORDINATOR_NOT_AVAILABLE, format!("{} has no address on this listener", found.name))
    })
}
