//! [`Metadata`] while the quorum is unreachable.

use std::time::Duration;

use tidemill_types::{
    ErrorCode,
    meta::{Command, Query},
};

use super::Metadata;
use crate::{
    access::{Permission, RequestContext, Resource},
    config::BrokerConfig,
    deadline::Deadline,
    node::test_support::{QUORUM_TIMEOUT, node, system, unreachable_quorum, without_grants},
};

fn metadata() -> Metadata {
    Metadata::new(node(BrokerConfig::default()), unreachable_quorum())
}

#[tokio::test(start_paused = true)]
async fn only_the_quorum_can_confirm_that_a_topic_does_not_exist() {
    let metadata = metadata();
    assert_eq!(metadata.topic("orders").unwrap_err().code(), ErrorCode::UnknownTopic);
    let error = metadata.existing_topic(&system(), "topic", "orders").await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::QuorumUnavailable);
}

#[tokio::test(start_paused = true)]
async fn a_failed_request_to_the_quorum_names_its_cause() {
    let metadata = metadata();
    let error = metadata.read(&system(), Query::Cluster).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::QuorumUnavailable);

    let impatient = RequestContext::system(Deadline::within(QUORUM_TIMEOUT / 2));
    let error = metadata.read(&impatient, Query::Cluster).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::DeadlineExceeded);

    let command = Command::AllocateProducerIds { count: 1 };
    let error = metadata.propose(&system(), "allocate ids", command).await.unwrap_err();
    assert_eq!(error.code(), ErrorCode::SessionExpired);
    assert_eq!(error.to_string(), "allocate ids: the session with the metadata quorum is not live");
}

#[tokio::test(start_paused = true)]
async fn an_administrator_needs_a_grant_and_an_operator_also_a_confirmed_epoch() {
    let metadata = metadata();
    for (ctx, expected) in [
        (system(), Ok(())),
        (without_grants().await, Err(ErrorCode::PermissionDenied)),
        (RequestContext { operator_epoch: Some(3), ..system() }, Err(ErrorCode::QuorumUnavailable)),
    ] {
        let admitted = metadata.admit_admin(&ctx, Permission::Manage, Resource::Cluster).await;
        assert_eq!(admitted.map_err(|error| error.code()), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_the_mirror_ends_at_the_deadline_or_when_the_broker_stops() {
    let metadata = metadata();
    assert!(metadata.wait_until(Deadline::NONE, || true).await);

    let deadline = Deadline::within(Duration::from_secs(3));
    assert!(!metadata.wait_until(deadline, || false).await);
    assert!(deadline.passed());

    let deadline = Deadline::within(Duration::from_secs(3));
    metadata.node.stopping().cancel();
    assert!(!metadata.wait_until(deadline, || false).await);
    assert!(!deadline.passed());
}

#[tokio::test(start_paused = true)]
async fn large_lists_wait_for_each_other_but_small_and_forwarded_ones_do_not() {
    let metadata = metadata();
    let ctx = RequestContext::system(Deadline::within(Duration::from_secs(3)));
    let huge = metadata.reserve_listing(&ctx, usize::MAX).await.unwrap();
    assert_eq!(huge.bytes() as u64, metadata.node.pools().listings.capacity());
    assert!(metadata.reserve_listing(&ctx, 10_000).await.is_ok());
    assert!(metadata.reserve_listing(&RequestContext { forwarded: true, ..system() }, 1 << 20).await.is_ok());
    assert_eq!(metadata.reserve_listing(&ctx, 1 << 20).await.unwrap_err().code(), ErrorCode::Overloaded);
    drop(huge);
    assert_eq!(metadata.reserve_listing(&system(), 1 << 20).await.unwrap().bytes(), 1 << 20);
}
