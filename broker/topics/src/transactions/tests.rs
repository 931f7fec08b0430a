//! [`Transactions`] on a broker that owns no partition and cannot reach the quorum.

use std::sync::Arc;

use bytes::Bytes;
use tidemill_broker_base::{
    access::RequestContext,
    api::PartitionRef,
    node::test_support::{system, without_grants},
    producer_ids::ProducerIds,
    routing::test_support::{bytes, response, scoped_bytes},
};
use tidemill_transaction::{Marker, Participant, Producer, TRANSACTIONS_TOPIC, TransactionalId};
use tidemill_types::{ErrorCode, PartitionId, TopicId};

use super::{Transactions, calls::Markers, operations::Describe};
use crate::groups::test_support::{Parts, parts};

const PRODUCER: Producer = Producer { id: 9, epoch: 2 };
const PARTITION: PartitionId = PartitionId { topic: TopicId(7), index: 3 };

pub(super) fn transactions() -> Transactions {
    let Parts { common, groups } = parts();
    let producer_ids = Arc::new(ProducerIds::new(common.metadata.clone()));
    Transactions::new(common, producer_ids, groups)
}

fn id() -> TransactionalId {
    TransactionalId::new("payments").unwrap()
}

fn from_broker() -> RequestContext {
    RequestContext { forwarded: true, ..system() }
}

#[tokio::test(start_paused = true)]
async fn a_marker_is_not_confirmed_for_a_partition_that_this_broker_does_not_own() {
    let marker = Marker { producer: PRODUCER, number: 1, commit: true };
    let request = bytes(Markers(marker, vec![Participant::Partition(PARTITION)])).into();
    let encoded = transactions().serve_transaction_request(&from_broker(), request).await.unwrap();
    assert_eq!(response::<Markers>(&encoded), [false]);
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_request_needs_a_broker_a_known_format_and_current_metadata() {
    let transactions = transactions();
    let describe = Bytes::from(scoped_bytes(PARTITION, Describe(id())));
    for (ctx, request, expected) in [
        (system(), describe.clone(), ErrorCode::PermissionDenied),
        (from_broker(), Bytes::from_static(&[2, 1]), ErrorCode::InvalidArgument),
        (from_broker(), Bytes::from_static(&[1, 100]), ErrorCode::InvalidArgument),
        (from_broker(), Bytes::from_static(&[1, 0, 7, 3, 100]), ErrorCode::InvalidArgument),
        (from_broker(), [&describe[..], &[0]].concat().into(), ErrorCode::InvalidArgument),
        (from_broker(), describe, ErrorCode::NotReady),
    ] {
        let error = transactions.serve_transaction_request(&ctx, request).await.unwrap_err();
        assert_eq!(error.code(), expected, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn adding_partitions_needs_a_grant_and_at_least_one_partition_of_a_user_topic() {
    let (transactions, id) = (transactions(), id());
    let one = |topic: &str| vec![PartitionRef { topic: topic.to_owned(), topic_id: None, partition: 0 }];
    for (ctx, partitions, expected) in [
        (without_grants().await, one("orders"), ErrorCode::PermissionDenied),
        (system(), Vec::new(), ErrorCode::InvalidArgument),
        (system(), one(TRANSACTIONS_TOPIC), ErrorCode::InvalidTopicName),
    ] {
        let added = transactions.add_partitions_to_transaction(&ctx, &id, PRODUCER, &partitions).await;
        assert_eq!(added.unwrap_err().code(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_quorum_does_not_make_a_transaction_look_unknown() {
    let (transactions, ctx) = (transactions(), system());
    let error = transactions.transaction_outcome(&ctx, &id(), PRODUCER).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::QuorumUnavailable);
    let error = transactions.list_transactions(&ctx).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::QuorumUnavailable);
}
